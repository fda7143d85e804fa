//! Display names from a directory file. They are only rendered: neither the log nor the index ever
//! gets one.

use std::{
    collections::{BTreeMap, HashMap},
    path::Path,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::{PseudonymKey, Redactor, Spellings, TenantKeys, read_text};

/// The headings of the columns, in lower case and without spaces or punctuation. The first that a
/// file has counts.
const NAME_HEADINGS: [&str; 3] = ["displayname", "fullname", "name"];
/// Each of these that a file has gives an id of the person.
const ID_HEADINGS: [&str; 7] = [
    "subject",
    "sub",
    "id",
    "userid",
    "email",
    "emailaddress",
    "mail",
];
const DELIMITERS: [u8; 3] = *b",;\t";
/// A pseudonym key that arrives later is used after this long.
const PSEUDONYMS_CACHE_TTL: Duration = Duration::from_mins(5);

/// The people of a directory file.
#[derive(Default)]
pub struct People {
    people: Vec<Person>,
    nameless_lines: Vec<u64>,
    by_tenant: Mutex<HashMap<String, (Instant, Arc<DisplayNames>)>>,
}

#[derive(Debug, PartialEq, Eq)]
struct Person {
    name: String,
    /// Empty for any.
    issuer: String,
    ids: Vec<String>,
}

/// The names of people as one tenant's entries have them, in clear or as pseudonyms.
#[derive(Default)]
pub(crate) struct DisplayNames {
    /// The issuer and the name of each row with a subject.
    rows: BTreeMap<String, Vec<(String, String)>>,
    /// The issuer and the subjects of the row with each e-mail address, in lower case.
    by_address: BTreeMap<String, Vec<(String, String)>>,
}

impl People {
    /// Reads a CSV file with a heading row.
    pub fn read(path: &Path) -> Result<Self> {
        let people = read_text(path)
            .map_err(anyhow::Error::from)
            .and_then(|text| parse(&text));
        people.with_context(|| format!("cannot use the people in {}", path.display()))
    }

    /// Says which rows were skipped, if any were. Directories list accounts without a name.
    pub fn warning(&self) -> Option<String> {
        let first = self.nameless_lines.first()?;
        let count = self.nameless_lines.len();
        Some(format!(
            "rows of people without a name are skipped: {count}, the first in line {first}"
        ))
    }

    pub(crate) fn for_tenant(&self, tenant: &str, keys: &TenantKeys) -> Result<Arc<DisplayNames>> {
        if self.people.is_empty() {
            return Ok(Arc::default());
        }

        let mut cache = self
            .by_tenant
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        cache.retain(|_, (at, _)| at.elapsed() < PSEUDONYMS_CACHE_TTL);
        if let Some((_, names)) = cache.get(tenant) {
            return Ok(Arc::clone(names));
        }

        let names = Arc::new(DisplayNames::new(
            &self.people,
            &keys.pseudonym_keys(tenant)?,
        ));
        cache.insert(tenant.to_owned(), (Instant::now(), Arc::clone(&names)));
        Ok(names)
    }
}

impl DisplayNames {
    fn new(people: &[Person], keys: &[PseudonymKey]) -> Self {
        let redactor = Redactor::default();
        let mut names = Self::default();
        for person in people {
            for id in &person.ids {
                for subject in Spellings::for_id(&redactor, keys, id)
                    .with_imported(keys, &person.issuer)
                    .all()
                {
                    for address in person.ids.iter().filter(|it| *it != id && it.contains('@')) {
                        names
                            .by_address
                            .entry(address.to_lowercase())
                            .or_default()
                            .push((person.issuer.clone(), subject.to_owned()));
                    }
                    names
                        .rows
                        .entry(subject.to_owned())
                        .or_default()
                        .push((person.issuer.clone(), person.name.clone()));
                }
            }
        }
        names
    }

    /// Prefers a row that names the issuer to one for any issuer.
    pub(crate) fn get(&self, issuer: &str, subject: &str) -> Option<&str> {
        let rows = self.rows.get(subject)?;
        [issuer, ""]
            .into_iter()
            .find_map(|wanted| rows.iter().find(|(row_issuer, _)| row_issuer == wanted))
            .map(|(_, name)| name.as_str())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.rows.values().flatten().map(|(_, name)| name.as_str())
    }

    /// Returns the other ids of the person with an address, as issuers and subjects.
    pub(crate) fn find_by_address(&self, address: &str) -> Vec<(String, String)> {
        self.by_address
            .get(&address.to_lowercase())
            .cloned()
            .unwrap_or_default()
    }

    /// Returns the issuers and subjects of the people with some names. An empty issuer stands for
    /// any.
    pub(crate) fn matching(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<(String, String)> {
        let rows = self.rows.iter().flat_map(|(subject, rows)| {
            rows.iter()
                .map(move |(issuer, name)| (issuer, subject, name))
        });
        rows.filter(|(.., name)| is_wanted(name))
            .map(|(issuer, subject, _)| (issuer.clone(), subject.clone()))
            .collect()
    }
}

fn parse(text: &str) -> Result<People> {
    // Excel understands a first line such as `sep=;`, and some exports write one.
    let (skipped, text) = text
        .split_once('\n')
        .filter(|(first, _)| first.starts_with("sep="))
        .map_or((0, text), |(_, rest)| (1, rest));

    let first = text.lines().next().unwrap_or_default();
    let delimiter = DELIMITERS
        .into_iter()
        .max_by_key(|delimiter| first.bytes().filter(|byte| byte == delimiter).count())
        .unwrap_or(b',');
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .flexible(true)
        .trim(csv::Trim::All)
        .from_reader(text.as_bytes());

    let plain = |heading: &str| {
        heading
            .to_lowercase()
            .chars()
            .filter(|character| character.is_alphanumeric())
            .collect::<String>()
    };
    let headings: Vec<_> = reader.headers()?.iter().map(plain).collect();
    let column = |wanted: &str| headings.iter().position(|heading| heading == wanted);
    let id_columns: Vec<_> = ID_HEADINGS.into_iter().filter_map(column).collect();
    let Some(name_column) = NAME_HEADINGS
        .into_iter()
        .find_map(column)
        .filter(|_| !id_columns.is_empty())
    else {
        bail!(
            "the first row must name the columns `subject` (or `id` or `email`) and `name`, but \
             it is {first:?}"
        );
    };

    let mut file = People::default();
    let mut seen = HashMap::new();
    for record in reader.records() {
        let record = record?;
        if record.iter().all(str::is_empty) {
            continue;
        }

        let line = record.position().map_or(0, csv::Position::line) + skipped;
        let cell = |column: usize| record.get(column).unwrap_or_default().to_owned();
        let ids: Vec<_> = id_columns
            .iter()
            .map(|position| cell(*position))
            .filter(|id| !id.is_empty())
            .collect();
        let person = Person {
            name: cell(name_column),
            issuer: column("issuer").map(cell).unwrap_or_default(),
            ids,
        };

        ensure!(
            record.iter().skip(headings.len()).all(str::is_empty),
            "line {line} has more cells than the first row: put quotes around a name with a comma"
        );
        ensure!(
            !person
                .ids
                .iter()
                .chain([&person.name])
                .any(|value| value.contains('\n')),
            "line {line} has a quote that is not closed"
        );
        if person.name.is_empty() {
            file.nameless_lines.push(line);
            continue;
        }
        ensure!(!person.ids.is_empty(), "line {line} has no id");

        for id in &person.ids {
            let (earlier, name) = seen
                .entry((person.issuer.clone(), id.clone()))
                .or_insert_with(|| (line, person.name.clone()));
            ensure!(
                *name == person.name,
                "lines {earlier} and {line} give {id:?} different names"
            );
        }
        file.people.push(person);
    }

    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spreadsheet_formats_give_the_same_person() {
        for text in [
            "subject,name\n00u7,\"Reyes, Dana\"\n",
            "sep=;\nDisplay Name;Team;User ID\nReyes, Dana;Care; 00u7 \n;;\n",
            "ID\tFull name\tE-mail\n\n00u7\tReyes, Dana",
        ] {
            assert_eq!(
                parse(text).unwrap().people,
                [Person {
                    name: "Reyes, Dana".to_owned(),
                    issuer: String::new(),
                    ids: vec!["00u7".to_owned()]
                }]
            );
        }
    }

    #[test]
    fn bad_file_is_refused_with_its_line() {
        for (text, says) in [
            ("", "must name the columns"),
            ("00u7,Dana\n", "but it is \"00u7,Dana\""),
            ("id,name\n1,Ada\n2,Reyes, Dana\n", "line 3 has more cells"),
            ("id,name\n,Ada\n", "line 2 has no id"),
            ("id,name\n1,\"Ada\n2,Dana\n", "line 2 has a quote"),
            (
                "id,name\n1,Ada\n1,Dana\n",
                "lines 2 and 3 give \"1\" different names",
            ),
        ] {
            let error = parse(text).err().unwrap().to_string();
            assert!(error.contains(says), "{error}");
        }
    }

    #[test]
    fn nameless_row_is_skipped_with_a_warning() {
        let file = parse("sep=,\nid,name\n1\n2,Ada\n3,\n").unwrap();
        assert_eq!(file.people.len(), 1);
        assert!(file.warning().unwrap().ends_with("2, the first in line 3"));
    }

    #[test]
    fn names_are_scoped_to_their_issuer() {
        let names = DisplayNames::new(
            &parse("id,name,issuer\n1,Ada,\n1,Dana,okta\n2,Omar,okta\n")
                .unwrap()
                .people,
            &[],
        );
        let found = [("okta", "1"), ("entra", "1"), ("entra", "2")]
            .map(|(issuer, subject)| names.get(issuer, subject));
        assert_eq!(found, [Some("Dana"), Some("Ada"), None]);
    }
}
