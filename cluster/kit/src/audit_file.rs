//! An audit file, unpacked by another zip program, to be read and altered.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use proofline_proto::{logs, v1};
use proofline_verifier::{LogEntry, LogHash, TreeHash as _};
use prost::Message as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

const PACK: &str = "import sys, zipfile
with zipfile.ZipFile(sys.argv[1], 'w', zipfile.ZIP_DEFLATED) as file:
    for name in sys.argv[2:]:
        file.write(name)";

/// An audit file in memory.
#[derive(Clone)]
pub struct AuditFile {
    /// What `manifest.json` says.
    pub manifest: Value,
    /// The other files, by name.
    pub members: BTreeMap<String, Vec<u8>>,
}

impl AuditFile {
    /// Unpacks a file.
    pub fn read(path: &Path) -> Self {
        let directory = tempfile::tempdir().unwrap();
        assert!(
            Command::new("python3")
                .args(["-m", "zipfile", "-e"])
                .arg(path)
                .arg(directory.path())
                .status()
                .unwrap()
                .success()
        );
        let read = |name: &str| fs::read(directory.path().join(name)).unwrap();
        let manifest: Value = serde_json::from_slice(&read("manifest.json")).unwrap();
        let names = manifest["members"]
            .as_array()
            .unwrap()
            .iter()
            .map(|member| member["name"].as_str().unwrap());
        Self {
            members: names.map(|name| (name.to_owned(), read(name))).collect(),
            manifest,
        }
    }

    /// Writes the file, with a manifest that has the hashes of its members.
    pub fn write(&self, path: &Path) {
        let describe = |(name, bytes): (&String, &Vec<u8>)| json!({ "name": name, "sha256": hex::encode(Sha256::digest(bytes)), "bytes": bytes.len().to_string() });
        let mut manifest = self.manifest.clone();
        manifest["members"] = self.members.iter().map(describe).collect();
        manifest["pages"] = self.pages().len().to_string().into();
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("manifest.json"), manifest.to_string()).unwrap();
        for (name, bytes) in &self.members {
            let member = directory.path().join(name);
            fs::create_dir_all(member.parent().unwrap()).unwrap();
            fs::write(member, bytes).unwrap();
        }
        let mut python = Command::new("python3");
        python
            .current_dir(directory.path())
            .args(["-c", PACK])
            .arg(path)
            .arg("manifest.json")
            .args(self.members.keys());
        assert!(python.status().unwrap().success());
    }

    /// Returns a member as text.
    pub fn text(&self, name: &str) -> &str {
        std::str::from_utf8(&self.members[name]).unwrap()
    }

    /// Returns some columns of a table. Their names, and the cells of a row, are joined by `|`.
    pub fn table(&self, name: &str, columns: &str) -> Vec<String> {
        let lines = self
            .text(&format!("tables/{name}.csv"))
            .strip_prefix('\u{feff}')
            .unwrap()
            .lines();
        let rows: Vec<Vec<_>> = lines
            .map(|line| line[1..line.len() - 1].split("\",\"").collect())
            .collect();
        let places: Vec<_> = columns
            .split('|')
            .map(|column| rows[0].iter().position(|name| *name == column).unwrap())
            .collect();
        rows[1..]
            .iter()
            .map(|row| {
                places
                    .iter()
                    .map(|place| row[*place])
                    .collect::<Vec<_>>()
                    .join("|")
            })
            .collect()
    }

    /// Returns the pages of the tenant's record.
    pub fn pages(&self) -> Vec<v1::TenantRecordPage> {
        let pages = self
            .members
            .iter()
            .filter(|(name, _)| name.starts_with("pages/"));
        pages
            .map(|(_, bytes)| v1::TenantRecordPage::decode(bytes.as_slice()).unwrap())
            .collect()
    }

    /// Changes the pages.
    pub fn with_pages(mut self, change: impl FnOnce(&mut Vec<v1::TenantRecordPage>)) -> Self {
        let mut pages = self.pages();
        change(&mut pages);
        self.members.retain(|name, _| !name.starts_with("pages/"));
        self.members.extend(
            pages
                .iter()
                .enumerate()
                .map(|(number, page)| (format!("pages/{number:06}.binpb"), page.encode_to_vec())),
        );
        self
    }

    /// Changes the proof of each page.
    pub fn with_proofs(self, change: impl FnMut(&mut v1::LineagePage)) -> Self {
        self.with_pages(|pages| {
            pages
                .iter_mut()
                .filter_map(|page| page.proof.as_mut())
                .for_each(change)
        })
    }

    /// Changes what the file claims to be about.
    pub fn with_scope(mut self, change: impl FnOnce(&mut v1::AuditScope)) -> Self {
        let mut scope = v1::AuditScope::decode(self.members["scope.binpb"].as_slice()).unwrap();
        change(&mut scope);
        self.members
            .insert("scope.binpb".to_owned(), scope.encode_to_vec());
        self
    }

    /// Drops the tables, so that only the proofs can show an alteration.
    pub fn bare(mut self) -> Self {
        self.members.retain(|name, _| !name.starts_with("tables/"));
        self.with_scope(|scope| scope.layout = 0)
    }

    /// Leaves an entry out, as a dishonest node would: the others are still proven to be in the
    /// log. An event must be alone in its batch.
    pub fn without(self, index: u64) -> Self {
        let mut is_found = false;
        let file = self.with_proofs(|page| {
            let Some(place) = page.entries.iter().position(|one| one.index == index) else {
                return;
            };
            let first = logs::start(index);
            let size = std::str::from_utf8(&page.checkpoint)
                .unwrap()
                .lines()
                .nth(1)
                .unwrap()
                .parse::<u64>()
                .unwrap();
            let leaves: Vec<_> = page
                .entries
                .iter()
                .map(|one| (one.index, LogHash::leaf(&one.entry)))
                .collect();
            let mut path = page
                .log_path
                .iter()
                .map(|hash| LogHash::from_bytes(hash[..].try_into().unwrap()));
            page.log_path = prune(first, size, &leaves, &mut path, index)
                .1
                .iter()
                .map(|hash| hash.as_bytes().to_vec())
                .collect();
            if let v1::entry_core::Body::Event(event) =
                LogEntry::parse(&page.entries.remove(place).entry)
                    .unwrap()
                    .body
            {
                let at = event.at.unwrap();
                page.statements.retain(|part| {
                    part.statement
                        .as_ref()
                        .is_some_and(|it| (it.epoch, it.sequence) != (at.epoch, at.sequence))
                });
            }
            is_found = true;
        });
        assert!(is_found, "entry {index} is not in the file");
        file
    }
}

/// Returns the root of a subtree, and the set proof of its `leaves` without the one at `dropped`.
fn prune(
    low: u64,
    count: u64,
    leaves: &[(u64, LogHash)],
    path: &mut dyn Iterator<Item = LogHash>,
    dropped: u64,
) -> (LogHash, Vec<LogHash>) {
    let (root, proof) = match leaves {
        [] => (path.next().unwrap(), Vec::new()),
        [(_, leaf)] if count == 1 => (*leaf, Vec::new()),
        _ => {
            let half = count.next_power_of_two() / 2;
            let (left, right) =
                leaves.split_at(leaves.partition_point(|(index, _)| *index < low + half));
            let (left, right) = (
                prune(low, half, left, path, dropped),
                prune(low + half, count - half, right, path, dropped),
            );
            (LogHash::node(&left.0, &right.0), [left.1, right.1].concat())
        }
    };
    (
        root,
        if leaves.iter().all(|(index, _)| *index == dropped) {
            vec![root]
        } else {
            proof
        },
    )
}
