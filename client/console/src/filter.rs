//! Filters: fields that offer the ids in the index, and the people that a typed text stands for.

use proofline_views::{clock::SECOND_NS, lineage};
use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use maud::{Html, html};
use proofline_client::{PseudonymKey, Redactor, Spellings};
use proofline_index::{IndexError, Name, TenantReader};
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::escape;
use proofline_views::{
    calls::{CallFilter, CallOutcome},
    lineage::principal_key,
    names::{self, MatchMode, ResolvedName},
};

use crate::{
    context::RequestContext,
    html::{self},
    params::QueryParams,
};

pub(crate) const CHOICES_MAX: usize = 100;
const CANDIDATES_MAX: usize = 5;

/// The fields that take a name. They are called like the options of `proofline log calls`.
pub(crate) const FIELDS: [(&str, Dimension); 5] = [
    ("person", Dimension::Principal),
    ("agent", Dimension::Agent),
    ("tool", Dimension::Tool),
    ("resource", Dimension::Resource),
    ("rule", Dimension::Rule),
];

/// The values and labels of the field `verdict`. Sessions have the first five.
pub(crate) const VERDICTS: [(&str, &str); 7] = [
    ("", "Any"),
    ("deny", "Denied"),
    ("require-approval", "Needs approval"),
    ("step-up", "Needs sign-in"),
    ("allow", "Allowed"),
    (CallFilter::HELD, "Held"),
    ("unasked", "Not asked"),
];

/// The ids that each field of a filter offers, by the field's name. An id is a subject, and only a
/// person's has an issuer.
#[derive(Default)]
pub(crate) struct Choices(Vec<(&'static str, Vec<v1::Principal>)>);

impl Choices {
    pub(crate) fn read(
        reader: &TenantReader,
        fields: &[(&'static str, Dimension)],
    ) -> Result<Self, IndexError> {
        let mut choices = Self::default();
        for (name, kind) in fields {
            let ids = reader.choices(*kind, CHOICES_MAX)?;
            if *kind == Dimension::Principal {
                choices.0.push((
                    name,
                    ids.iter()
                        .map(|key| reader.principal(key))
                        .collect::<Result<_, _>>()?,
                ));
            } else {
                choices.add(name, ids);
            }
        }
        Ok(choices)
    }

    pub(crate) fn add(&mut self, name: &'static str, ids: Vec<String>) {
        self.0.push((
            name,
            ids.into_iter()
                .map(|subject| v1::Principal {
                    subject,
                    ..Default::default()
                })
                .collect(),
        ));
    }

    /// Renders the lists. They belong outside the form, which updates leave alone.
    pub(crate) fn lists(&self, at: &RequestContext) -> Html {
        html! {
            @for (name, values) in &self.0 {
                datalist id={ (name) "-choices" } data-key=(name) {
                    // A browser shows a value as it is, so one with hidden characters is not
                    // offered.
                    @for v1::Principal {
                        issuer, subject, ..
                    } in values
                        .iter()
                        .filter(|choice| escape(&choice.subject) == choice.subject)
                    {
                        @let label = at
                            .display_name(issuer, subject)
                            .filter(|_| matches!(*name, "person" | "approver"));
                        option value=(subject) label=[label.as_deref().map(escape)] {}
                    }
                }
            }
        }
    }
}

impl RequestContext {
    pub(crate) fn matching(&self) -> MatchMode {
        MatchMode::exact_if(self.query.get("exact").is_some())
    }

    /// Resolves a name as the command line does. The index also knows people by their display
    /// names, and by the ids under which they were imported.
    pub(crate) async fn resolve(&self, kind: Dimension, typed: &str) -> Result<ResolvedName> {
        let mut people = Vec::new();
        let mut is_display_name = false;
        let mut is_indexed = false;
        if kind == Dimension::Principal {
            let person = TypedPerson::new(self, typed, |name, typed| name == typed)?;
            is_display_name = !person.named.is_empty();
            let found = self
                .read_index(move |reader| {
                    let names = person.find(reader)?.into_iter();
                    names
                        .map(|name| reader.principal(&name.value))
                        .collect::<Result<Vec<_>, _>>()
                })
                .await;

            is_indexed = found.get().is_some_and(|people| !people.is_empty());
            // An index that is behind may lack the exact name, or a second match.
            if is_display_name || found.coverage().is_some_and(|it| it.is_complete()) {
                people.extend(found.get().into_iter().flatten().cloned());
            }
        }

        // Only the nodes know whether a bare subject began a session.
        let has_bare = people
            .iter()
            .any(|it| it.issuer.is_empty() && it.subject == typed);
        if people.is_empty() || (has_bare && people.len() > 1 && !is_display_name) {
            // A query would put the display name into the log.
            ensure!(!is_display_name, "the index has no entry of {typed}");
            let name = names::resolve(
                &self.tenant,
                kind,
                typed,
                self.matching(),
                self.connection(),
            )
            .await?;
            if kind == Dimension::Principal && !is_indexed {
                self.refuse_unknown_name(&name).await?;
            }
            return Ok(name);
        }

        // Under one issuer, several subjects are the pseudonyms and ids of one person.
        let keys: BTreeSet<_> = people.iter().map(principal_key).collect();
        let issuers: BTreeSet<_> = people.iter().map(|it| &it.issuer).collect();
        let matching = if is_display_name {
            MatchMode::Completing
        } else {
            self.matching()
        };
        if keys.len() > 1
            && issuers.len() == 1
            && matching == MatchMode::Completing
            && !keys.contains(typed)
        {
            let values = Vec::from_iter(keys);
            let note = format!("\"{typed}\" is taken as all of {}", values.join(", "));
            return Ok(ResolvedName {
                dimension: kind,
                values,
                is_prefix: false,
                note: Some(note),
            });
        }

        let name = ResolvedName::choose(kind, typed, keys, matching)?;
        if let (true, [key]) = (is_display_name, name.values.as_slice()) {
            self.named_person.get_or_init(|| key.clone());
        }
        Ok(name)
    }

    /// Fails for a person who may have been typed by name, unless an entry has that text. A query or
    /// a command would put it into the log, and this console may not have the directory that knows it.
    pub(crate) async fn refuse_unknown_name(&self, person: &ResolvedName) -> Result<()> {
        let names = self.display_names()?;
        for key in &person.values {
            let (_, subject) = names::split_person(key);
            let lower = subject.to_lowercase();
            let is_id = subject.contains(|it: char| it.is_ascii_digit() || "@:".contains(it))
                && !subject.contains(char::is_whitespace)
                && names
                    .matching(|name| name.to_lowercase() == lower)
                    .is_empty();
            ensure!(
                is_id
                    || names::is_recorded(&self.tenant, person.dimension, key, self.connection())
                        .await,
                "no entry names the person \"{key}\". Give their id or e-mail address: the console finds \
                 people by name only in its --people file{}",
                candidates(
                    names
                        .names()
                        .filter(|name| name.to_lowercase().contains(&lower))
                )
            );
        }
        Ok(())
    }

    /// Reads the filter in an address. Also returns what its names were taken as.
    pub(crate) async fn filter(&self, params: &QueryParams) -> Result<(CallFilter, Vec<String>)> {
        let verdict = params.choice("verdict", &VERDICTS.map(|(name, _)| (name, name)))?;
        let mut filter = CallFilter {
            outline: params.get("outline").map(str::to_owned),
            verdicts: verdict.map_or_else(Vec::new, CallFilter::verdicts_named),
            outcome: params.choice("outcome", &CallOutcome::ALL.map(|it| (it.name(), it)))?,
            from_unix_ns: params.time("from")?,
            to_unix_ns: params.end_time()?,
            without_sub_agents: params.get("without-sub-agents").is_some(),
            ..CallFilter::default()
        };

        let mut notes = Vec::new();
        for (field, kind) in FIELDS.into_iter().chain([("session", Dimension::Session)]) {
            if let Some(typed) = params.get(field) {
                let typed = if kind == Dimension::Principal {
                    typed.trim()
                } else {
                    typed
                };
                let name = self.resolve(kind, typed).await?;
                filter.add(&self.tenant, &name, self.connection()).await?;
                notes.extend(name.note);
            }
        }
        Ok((filter, notes))
    }

    /// Says which names of a filter no entry has, with the known ones that contain them.
    pub(crate) async fn unknown_names(&self, filter: &CallFilter) -> Vec<String> {
        let mut notes = Vec::new();
        for (kind, values) in &filter.keys {
            let keys = Vec::from_iter(
                values
                    .iter()
                    .map(|it| lineage::key(&self.tenant, *kind, it)),
            );
            let Some(name) = values.last() else { continue };
            match lineage::count(&keys, 0, self.connection()).await {
                Ok(counts) if counts.iter().any(|it| it.entries > 0) => continue,
                Ok(_) => {}
                Err(_) => {
                    notes.push(format!(
                        "no node could say whether any entry names \"{name}\""
                    ));
                    continue;
                }
            }

            let (kind, part) = (*kind, name.clone());
            let similar = self
                .read_index(move |reader| reader.search(kind, &part, CANDIDATES_MAX))
                .await;
            let similar = similar.get().into_iter().flat_map(|it| &it.names);
            notes.push(match kind {
                Dimension::Rule => format!("the rule \"{name}\" has never matched"),
                _ => format!(
                    "no entry of this tenant names \"{name}\"{}",
                    candidates(similar.map(|it| it.value.as_str()))
                ),
            });
        }
        notes
    }

    /// The filter of calls and of sessions. `own` has the fields that only this page has.
    pub(crate) fn filter_form(&self, own: Html) -> Html {
        let kept =
            QueryParams::single("tenant", &self.tenant).and("exact", self.query.text("exact"));
        html! {
            form.fields.filter id="filter" action=(self.path) {
                (html::hidden(&kept))
                @for (name, _) in FIELDS {
                    (self.choice_field(html::sentence(name).trim_end_matches('.'), name))
                }
                (own)
                (self.time_field("From (UTC)", "from"))
                (self.time_field("To (UTC)", "to"))
                (self.filter_buttons(&QueryParams::default()))
                (self.recent_periods())
            }
        }
    }

    /// Links to the same filter over the periods that people ask for most.
    fn recent_periods(&self) -> Html {
        let filter = self
            .query
            .without(&["from", "to", "before", "page", "view", "flash"]);
        let periods = [
            ("Last 24 hours", "24h", ""),
            ("Today", "today", ""),
            ("Yesterday", "yesterday", "today"),
        ];
        html! {
            @for (label, from, to) in periods {
                @let query = filter.clone().and("from", from).and("to", to);
                a.button href=(self.address(&self.path, &query)) { (label) }
            }
        }
    }

    /// A field that takes any id, and offers those of [`Choices`].
    pub(crate) fn choice_field(&self, label: &str, name: &str) -> Html {
        html! {
            label {
                (label)
                input
                    name=(name)
                    value=(self.query.text(name))
                    list={ (name) "-choices" }
                    placeholder="Any"
                    autocomplete="off";
            }
        }
    }

    /// A field for a time. It shows what a relative time in the address, such as `24h`, stands for.
    pub(crate) fn time_field(&self, label: &str, name: &str) -> Html {
        let shown = |unix_ns: u64| {
            let at = jiff::Timestamp::from_nanosecond(unix_ns.into()).unwrap_or_default();
            let form = if unix_ns.is_multiple_of(60 * SECOND_NS) {
                "%Y-%m-%dT%H:%M"
            } else {
                "%Y-%m-%dT%H:%M:%S%.3f"
            };
            at.strftime(form).to_string()
        };
        let value = self.query.time(name).ok().flatten().map(shown);
        html! { label { (label) input type="datetime-local" step="any" name=(name) value=[value]; } }
    }

    /// The buttons of a filter. `kept` is what remains of the address without it.
    pub(crate) fn filter_buttons(&self, kept: &QueryParams) -> Html {
        let cleared = self.address(&self.path, kept);
        html! {
            button.primary { "Filter" }
            @if cleared != self.refresh_address() {
                a.button href=(cleared) { "Clear" }
            }
        }
    }
}

/// A person as somebody typed them: by id, by e-mail address, or by display name.
pub(crate) struct TypedPerson {
    typed: String,
    pub(crate) keys: Vec<PseudonymKey>,
    /// The issuers and subjects of the display names that match.
    pub(crate) named: Vec<(String, String)>,
}

impl TypedPerson {
    /// `is_named` gets each display name and the typed text, both in lower case.
    pub(crate) fn new(
        at: &RequestContext,
        typed: &str,
        is_named: fn(&str, &str) -> bool,
    ) -> Result<Self> {
        let names = at.display_names()?;
        let lower = typed.to_lowercase();
        let mut named = names.matching(|name| is_named(&name.to_lowercase(), &lower));
        let keys = at.connection().tenant_keys.pseudonym_keys(&at.tenant)?;

        // An address also stands for the other ids of its row.
        if proofline_client::has_address(typed) {
            named.extend(names.find_by_address(typed));
        }
        Ok(Self {
            typed: typed.to_owned(),
            keys,
            named,
        })
    }

    /// Returns the keys under which the index has the person: in clear, and as a pseudonym under
    /// each known key.
    pub(crate) fn find(&self, reader: &TenantReader) -> Result<Vec<Name>, IndexError> {
        let issuers = [reader.issuers()?, vec![String::new()]].concat();
        let key = |issuer: &str, subject: &str| {
            principal_key(&v1::Principal {
                issuer: issuer.to_owned(),
                subject: subject.to_owned(),
                ..Default::default()
            })
        };

        let mut keys = BTreeSet::new();
        let with_issuer = self.typed.split_once(' ');
        for (issuer, id) in issuers
            .iter()
            .map(|issuer| (issuer.as_str(), self.typed.as_str()))
            .chain(with_issuer)
        {
            let spellings = Spellings::for_id(&Redactor::default(), &self.keys, id)
                .with_imported(&self.keys, issuer);
            keys.extend(spellings.all().map(|subject| key(issuer, subject)));
        }

        for (named_issuer, subject) in &self.named {
            keys.extend(
                issuers
                    .iter()
                    .filter(|issuer| named_issuer.is_empty() || named_issuer == *issuer)
                    .map(|issuer| key(issuer, subject)),
            );
        }

        keys.iter()
            .filter_map(|key| reader.name(Dimension::Principal, key).transpose())
            .collect()
    }
}

fn candidates<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names = BTreeSet::from_iter(names).into_iter().take(CANDIDATES_MAX);
    match Vec::from_iter(names.map(|it| format!("\"{it}\""))).join(", ") {
        none if none.is_empty() => none,
        list => format!(". Similar: {list}"),
    }
}
