//! What the commands of a call do, and how that appears in its intent.

use std::collections::BTreeSet;

use proofline_privacy::{DIGEST_BYTES, with_digest};
use proofline_proto::risk::Risk;
use proofline_proto::v1::{self, CallEffect, Classification, Egress, RiskTier};

use crate::{
    condition::CallClassification,
    outline::OutlineBuilder,
    program::Effect,
    tags::{ASK, NO_SCOPE, OWN_WORK, ROUTINE, TOPIC_BRANCH, add_tags, has_tag, remove_tag},
    workspace::FilePath,
    writing_scope::WritingNeed,
};

/// How much of a URI the log shows. A longer one is cut, and ends with a digest of the whole.
const URI_BYTES_MAX: usize = 256;
/// The tags for which the shipped rules of any release deny a call, and those that qualify them.
const DENIAL_TAGS: [&str; 8] = [
    "credentials",
    "destroys",
    "disables-guard",
    "guards",
    "opens",
    "rewrites",
    "rewrites-shared",
    "runs-download",
];

#[derive(Debug, Default)]
pub(crate) struct LineEffects {
    /// Each effect with its URI, and whether it is in production.
    findings: BTreeSet<(Effect, String, bool)>,
    /// The URI of each finding that is a risk, with its name if it has one.
    pub(crate) risks: Vec<(String, Option<Risk>)>,
    /// The files whose content a command may show, by their one name.
    pub(crate) reads: BTreeSet<String>,
    /// The files that are written, moved or removed.
    pub(crate) writes: BTreeSet<String>,
    /// Those of them that are certain to change, and are not temporary.
    pub(crate) changes: BTreeSet<String>,
    /// The paths of `reads` and `writes`.
    pub(crate) files: BTreeSet<FilePath>,
    /// See [`crate::spec::ToolSpec::hides_names`].
    pub(crate) hides_names: bool,
    /// How often a file other than a device was changed.
    pub(super) change_count: usize,
    /// How many words of the call's commands have been read.
    pub(super) word_count: usize,
    /// The URIs of those whose name does not depend on an unknown directory or on a pattern.
    pub(super) changed_files: BTreeSet<String>,
    /// Something other than a read is among the commands.
    pub(super) has_other_commands: bool,
    pub(super) has_reads: bool,
    /// A page from the network may say anything, also to the agent that reads it.
    pub(super) reads_pages: bool,
    pub(super) uses_network: bool,
    /// The URIs of the commands that the table of programs calls the developer's own work.
    pub(super) own_commands: BTreeSet<String>,
    /// A command acts on another machine or on a shared branch, so nothing is own work for sure.
    pub(super) may_be_shared: bool,
    /// The effects of commands that may be only the operands of another program.
    pub(crate) guessed: Option<Box<Self>>,
    pub(crate) outline: OutlineBuilder,
    /// What its pushes send, as far as the hook has told.
    pub(crate) commits: BTreeSet<String>,
    /// One for each audience of shell tokens that has writing scopes.
    pub(crate) writing_needs: Vec<WritingNeed>,
}

impl LineEffects {
    /// Notes an effect that no exception can name.
    pub(super) fn add(&mut self, effect: Effect, uri: String, is_production: bool) {
        self.add_named(effect, uri, is_production, None);
    }

    /// A harmless command or a read is noted only in production.
    pub(super) fn add_named(
        &mut self,
        effect: Effect,
        mut uri: String,
        is_production: bool,
        risk: Option<Risk>,
    ) {
        self.has_other_commands |= effect != Effect::Read;
        self.has_reads |= effect == Effect::Read;
        self.outline.add_effect(effect.in_outline());
        uri = uri.replace(char::is_control, " ");
        // The cut removes an earlier digest whole.
        if uri.len() > URI_BYTES_MAX + DIGEST_BYTES {
            uri = with_digest(uri.split_at(uri.floor_char_boundary(URI_BYTES_MAX)).0, &uri);
        }

        let is_harmless = matches!(effect, Effect::Harmless | Effect::Read);
        if !is_harmless {
            self.risks.push((uri.clone(), risk));
        }
        if is_production || !is_harmless {
            self.findings.insert((effect, uri, is_production));
        }
    }

    /// Notes that the rest of the call is not read, so a second person must see it.
    pub(super) fn mark_too_long(&mut self) {
        const URI: &str = "command:not-understood/too-long";

        (self.outline.is_unparsed, self.may_be_shared) = (true, true);
        self.mark_unread_code();
        if self.risks.last().is_none_or(|(uri, _)| uri != URI) {
            self.add(Effect::NotUnderstood, URI.to_owned(), false);
        }
    }

    /// Notes that the line may run code other than that of its commands.
    pub(super) fn mark_unread_code(&mut self) {
        for need in &mut self.writing_needs {
            need.runs_unread_code = true;
        }
    }

    /// Returns whether there are commands, and all of them only read.
    pub(crate) fn only_reads(&self) -> bool {
        self.has_reads && !self.has_other_commands && self.change_count == 0
    }

    /// A line with a guess is never a mere read, and what the guess may fetch is untrusted.
    pub(super) fn set_guessed(&mut self, mut guessed: Self) {
        self.has_other_commands = true;
        self.reads_pages |= std::mem::take(&mut guessed.reads_pages);
        self.uses_network |= guessed.uses_network;
        self.may_be_shared |= guessed.may_be_shared;

        guessed.has_other_commands = true;
        self.guessed = Some(Box::new(guessed));
    }

    /// Takes over the files of guessed commands, once the conditions have judged the certain ones.
    pub(crate) fn add_files_of(&mut self, guessed: Self) {
        self.files.extend(guessed.files);
        self.risks.extend(guessed.risks);
        self.reads.extend(guessed.reads);
        self.writes.extend(guessed.writes);
        self.changed_files.extend(guessed.changed_files);
        self.outline.append(guessed.outline.only_risks());
    }

    /// Drops what a map has taken over. Release 0.2.0 shipped conditions of these names, and a
    /// map's own of the same name replaces each.
    pub(crate) fn leave_to(&mut self, has_condition: &impl Fn(&str) -> bool) {
        if let Some(guessed) = &mut self.guessed {
            guessed.leave_to(has_condition);
        }

        let condition = |effect: Effect, uri: &str| match (
            effect,
            uri.trim_start_matches("command:")
                .split(' ')
                .next()
                .unwrap_or(""),
        ) {
            (Effect::Destroy, _) => "destroys",
            (Effect::Rewrite | Effect::RewriteShared, _) => "rewrites",
            (Effect::Open, _) => "opens",
            (Effect::RunDownload, _) => "runs-download",
            (Effect::Credential, _) => "credentials",
            (Effect::Secret, _) => "secrets",
            (Effect::Guard | Effect::DisableGuard, _) => "guards",
            (Effect::Deploy, _) => "deploys",
            (Effect::Change | Effect::Routine, "git" | "gh" | "glab") => "pushes",
            (Effect::Change | Effect::Routine, _) => "installs",
            (Effect::Publish, "curl" | "wget") => "uploads",
            (Effect::Publish, "ssh" | "scp" | "sftp" | "rsync") | (Effect::RemoteRead, _) => {
                "reaches"
            }
            (
                Effect::Publish,
                "mail" | "mailx" | "msmtp" | "mutt" | "s-nail" | "sendmail" | "swaks" | "telnet"
                | "nc" | "ncat" | "netcat" | "socat",
            ) => "sends",
            (Effect::Publish, _) => "publishes",
            _ => "",
        };
        let keeps_production = !has_condition("production");
        let kept = std::mem::take(&mut self.findings)
            .into_iter()
            .filter(|(effect, uri, _)| !has_condition(condition(*effect, uri)));
        self.findings = kept
            .map(|(effect, uri, is_production)| (effect, uri, is_production && keeps_production))
            .collect();
        self.reads_pages &= !has_condition("pages");
    }

    /// Adds the effects to a call, before its conditions are matched.
    pub(crate) fn classify(&self, call: &mut CallClassification) {
        // Rules take code execution in production for a change, so a read names production only if
        // the whole call is one.
        let only_reads =
            !self.has_other_commands && self.changed_files.is_empty() && !self.findings.is_empty();
        if only_reads {
            (call.verb, call.tier) = (v1::ActionVerb::ResourceRead, RiskTier::Read);
        }
        for (effect, uri, is_production) in &self.findings {
            let (tags, tier, egress, classification) = effect.attributes();
            (call.tier, call.egress) = (call.tier.max(tier), call.egress.max(egress));
            let is_production = *is_production && (only_reads || *effect != Effect::Read);
            let environment = if is_production {
                v1::Environment::Production
            } else {
                v1::Environment::Development
            };
            let own_work = self.is_own_work(*effect, uri).then_some(OWN_WORK);
            let tags: Vec<_> = tags.iter().copied().chain(own_work).collect();
            call.update(uri, |resource| {
                resource.classification = resource.classification.max(classification.into());
                resource.environment = resource.environment.max(environment.into());
                add_tags(resource, &tags);
            });
        }
        if let Some(first) = call.resources.first_mut().filter(|_| self.reads_pages) {
            add_tags(first, &["untrusted"]);
        }
    }

    fn is_own_work(&self, effect: Effect, uri: &str) -> bool {
        let is_local = ["file:", "secret:environment", "secret:variable"]
            .iter()
            .any(|start| uri.starts_with(start));
        matches!(
            effect,
            Effect::Change
                | Effect::Deploy
                | Effect::Discard
                | Effect::Rewrite
                | Effect::Secret
                | Effect::Confirm
                | Effect::NotUnderstood
        ) && (is_local || self.own_commands.contains(uri))
    }

    /// Adds what depends on the conditions, and the files that are changed, which those on
    /// resources must not take for reads.
    pub(crate) fn finish(&self, call: &mut CallClassification) {
        for secret in call.resources.iter_mut().filter(|resource| {
            self.uses_network && resource.tags.iter().any(|tag| tag == "secrets")
        }) {
            add_tags(secret, &["confirm"]);
        }

        // A secret may leave with a request, a push or a comment.
        let sends = self.uses_network
            || self
                .findings
                .iter()
                .any(|(effect, ..)| *effect == Effect::Routine);
        let has_secret = call
            .resources
            .iter()
            .any(|resource| has_tag(resource, "secrets"));

        // What cannot be read may send a secret too, or run what the line has fetched.
        let has_doubt = self
            .findings
            .iter()
            .any(|(effect, ..)| matches!(effect, Effect::Confirm | Effect::NotUnderstood));
        if self.may_be_shared
            || (sends && has_secret)
            || (has_doubt && (has_secret || self.uses_network))
        {
            remove_tag(&mut call.resources, OWN_WORK);
        }

        // The name of a request or a remote command has its host, but not what it does there.
        for resource in call.resources.iter_mut().filter(|_| self.uses_network) {
            if has_tag(resource, ASK) && !has_tag(resource, ROUTINE) {
                add_tags(resource, &[NO_SCOPE]);
            }
        }

        for uri in &self.changed_files {
            call.update(uri, |file| {
                (file.kind, file.environment) = (
                    v1::ResourceKind::File.into(),
                    file.environment.max(v1::Environment::Development.into()),
                );
            });
        }
    }
}

impl CallClassification {
    /// Adds the classification of guessed commands. What rules would deny needs an approval
    /// instead, so the tier stays as it is too.
    pub(crate) fn add_guess(&mut self, guess: Self) {
        self.egress = self.egress.max(guess.egress);

        for mut guessed in guess.resources {
            let tag_count = guessed.tags.len();
            guessed
                .tags
                .retain(|tag| !DENIAL_TAGS.contains(&tag.as_str()));
            if guessed.tags.len() < tag_count
                || guessed.environment() == v1::Environment::Production
            {
                mark(&mut guessed, Effect::NotUnderstood);
            }

            self.update(&guessed.uri, |resource| {
                resource.classification = resource.classification.max(guessed.classification);
                resource.environment = resource
                    .environment
                    .max(guessed.environment.min(v1::Environment::Development.into()));
                add_tags(
                    resource,
                    &guessed.tags.iter().map(String::as_str).collect::<Vec<_>>(),
                );
            });
        }
    }
}

/// Gives a resource the tags of an effect.
pub(crate) fn mark(resource: &mut v1::Resource, effect: Effect) {
    let (tags, ..) = effect.attributes();
    add_tags(resource, tags);
}

impl Effect {
    pub(super) const fn in_outline(self) -> CallEffect {
        match self {
            Self::Read => CallEffect::Read,
            Self::Harmless | Self::Run | Self::RunRemote => CallEffect::Ordinary,
            Self::Routine | Self::RemoteRead => CallEffect::Routine,
            Self::Change | Self::Deploy => CallEffect::Change,
            Self::Publish => CallEffect::Publish,
            Self::Secret => CallEffect::Secret,
            Self::Confirm => CallEffect::Sensitive,
            Self::NotUnderstood => CallEffect::NotUnderstood,
            Self::Guard | Self::DisableGuard => CallEffect::Guard,
            Self::Discard => CallEffect::Discard,
            Self::Rewrite | Self::RewriteShared => CallEffect::Rewrite,
            Self::Credential => CallEffect::Credential,
            Self::Open => CallEffect::Open,
            Self::RunDownload => CallEffect::RunDownload,
            Self::Destroy => CallEffect::Destroy,
        }
    }

    /// Whatever needs approval also has a tag that the rules of release 0.2.0 stop.
    const fn attributes(self) -> (&'static [&'static str], RiskTier, Egress, Classification) {
        let (tags, tier): (&[&str], _) = match self {
            Self::Harmless | Self::Read | Self::Run | Self::RunRemote => {
                (&[], RiskTier::Unspecified)
            }
            Self::Destroy => (&["destroys"], RiskTier::Destructive),
            Self::RewriteShared => (
                &["ask-first", "rewrites", "rewrites-shared"],
                RiskTier::Destructive,
            ),
            Self::Rewrite => (&["rewrites", TOPIC_BRANCH], RiskTier::Destructive),
            Self::Open => (&["opens"], RiskTier::Unspecified),
            Self::RunDownload => (&["runs-download"], RiskTier::Unspecified),
            Self::DisableGuard => (&["guards", "disables-guard"], RiskTier::Unspecified),
            Self::Guard => (&["guards", "agent-settings"], RiskTier::Unspecified),
            Self::Credential => (&["credentials"], RiskTier::Unspecified),
            Self::Secret => (&["ask-first", "secrets"], RiskTier::Unspecified),
            Self::Discard => (&["ask-first", "confirm", "discards"], RiskTier::Destructive),
            Self::Confirm => (&["ask-first", "confirm"], RiskTier::Unspecified),
            Self::NotUnderstood => (
                &["ask-first", "confirm", "not-understood"],
                RiskTier::Unspecified,
            ),
            Self::Deploy => (&["ask-first"], RiskTier::Provision),
            Self::Routine | Self::RemoteRead => (&[ASK, ROUTINE], RiskTier::Unspecified),
            Self::Publish | Self::Change => (&["ask-first"], RiskTier::Unspecified),
        };
        let classification = match self {
            Self::Credential => Classification::Restricted,
            Self::Secret => Classification::Internal,
            _ => Classification::Unspecified,
        };
        (
            tags,
            tier,
            if matches!(self, Self::Publish | Self::RemoteRead) {
                Egress::External
            } else {
                Egress::Unspecified
            },
            classification,
        )
    }
}
