//! Audit files from which a dishonest exporter took something, or in which it swapped something.
//!
//! With `PROOFLINE_WRITE_VECTORS=1`, those of a ledger that `verifier/vectors/audit/` lacks are
//! added. Recorded ones are never replaced.

use std::fs;

use proofline_kit::{AuditFile, expect, in_checkout};
use proofline_proto::v1;
use proofline_verifier::AUDIT_LAYOUT;
use serde_json::{Value, json};

use super::{COMPLETE, NOT_PROVEN, quarter::Quarter, stage::Stage, verify};

const WRONG: i32 = 3;

/// A name, a file, its exit code, the check that fails or nothing, and what the file shows.
type Case<'a> = (&'a str, AuditFile, i32, &'a str, &'a str);

pub(super) fn are_noticed(quarter: &Quarter, pack: &AuditFile, sampled: &AuditFile) {
    let stage = &quarter.stage;
    let entry = |table: &str, column: &str, row: usize| {
        pack.table(table, column)[row].parse::<u64>().unwrap()
    };
    let (approval, finding) = (
        entry("approvals", "decision_entry", 0),
        entry("findings", "entry", 3),
    );
    let bare = || pack.clone().bare();
    let query = |change: &dyn Fn(&mut v1::TenantQuery)| {
        bare().with_scope(|scope| change(scope.query.as_mut().unwrap()))
    };
    let is_list = |range: &v1::KeyRange, id: &str| {
        range
            .key
            .as_ref()
            .is_some_and(|key| key.tenant_id == "acme" && key.value.contains(id))
    };
    let without_list = |id: &'static str| {
        bare().with_proofs(|page| page.ranges.retain(|range| !is_list(range, id)))
    };
    let edited = |name: &str, from: &str, to: &str| {
        let mut file = pack.clone();
        file.members.insert(
            name.to_owned(),
            pack.text(name).replace(from, to).into_bytes(),
        );
        file
    };
    let mut with_report = pack.clone();
    let report = b"<p>Nothing went wrong.</p>".to_vec();
    with_report.members.insert("report.html".to_owned(), report);
    let swapped = bare().with_proofs(|page| {
        if let Some(at) = page.entries.iter().position(|one| one.index == approval) {
            let (before, after) = page.entries.split_at_mut(at);
            std::mem::swap(&mut before[at - 1].entry, &mut after[0].entry);
        }
    });
    let shortened = bare().without(approval).with_proofs(|page| {
        page.ranges
            .iter_mut()
            .for_each(|it| it.indexes.retain(|at| *at != approval))
    });
    let exported = |identity: &str, line: &str| {
        expect(
            &stage.run(identity, &format!("{line} --out ./part.zip --force")),
            COMPLETE,
            "",
        );
        AuditFile::read(&stage.path("part.zip")).bare()
    };
    let scope = v1::AuditScope {
        layout: 0,
        ..prost::Message::decode(pack.members["scope.binpb"].as_slice()).unwrap()
    };
    let fortnight = exported(
        "acme-auditor",
        &format!(
            "audit --tenant acme --from {} --to {}",
            stage.date(0),
            stage.date(14)
        ),
    );
    let other = exported(
        "globex-auditor",
        &format!("audit --tenant globex --period {}", stage.quarter()),
    );
    let drawn = sampled
        .table("sample", "entry|verdict")
        .into_iter()
        .find_map(|row| row.strip_suffix("|allowed")?.parse().ok())
        .unwrap();
    let reseeded = sampled
        .clone()
        .bare()
        .with_scope(|scope| scope.sample.as_mut().unwrap().seed = "rose".to_owned());
    let mut backdated = bare().with_pages(|pages| drop(pages.split_off(1)));
    let last_log = bare()
        .pages()
        .pop()
        .unwrap()
        .proof
        .unwrap()
        .entries
        .into_iter()
        .skip(1)
        .map(|one| one.index);
    let genesis = last_log
        .fold(bare(), AuditFile::without)
        .pages()
        .pop()
        .unwrap()
        .proof
        .unwrap();
    let proof = Some(v1::LineagePage {
        commitment_index: 0,
        ranges: Vec::new(),
        ..genesis
    });
    backdated = backdated.with_pages(|pages| {
        pages.push(v1::TenantRecordPage {
            proof,
            ..Default::default()
        })
    });
    backdated.manifest["commitment_size"] = "0".into();
    backdated.manifest["exported_unix_ns"] = scope
        .query
        .as_ref()
        .unwrap()
        .from_unix_ns
        .to_string()
        .into();
    let cases = [
        (
            "backdated",
            backdated,
            NOT_PROVEN,
            "",
            "the second log is cut to its genesis, and the export claims to be older",
        ),
        (
            "pack",
            pack.clone(),
            COMPLETE,
            "",
            "a quarter of one of two tenants, over two logs",
        ),
        (
            "sample",
            sampled.clone(),
            COMPLETE,
            "",
            "the same with a sample of five actions",
        ),
        (
            "approval-dropped",
            bare().without(approval),
            WRONG,
            "page-entries",
            "an approval is left out, and the rest is proven anew",
        ),
        (
            "finding-dropped",
            bare().without(finding),
            WRONG,
            "page-entries",
            "a denied call is left out, and the rest is proven anew",
        ),
        (
            "list-shortened",
            shortened,
            WRONG,
            "key-ranges",
            "an approval is left out of its list too",
        ),
        (
            "list-dropped",
            without_list("APPROVAL"),
            WRONG,
            "key-ranges",
            "the list of approvals is left out",
        ),
        (
            "agent-dropped",
            without_list("shadow-bot"),
            NOT_PROVEN,
            "",
            "the lists of an agent are left out",
        ),
        (
            "entries-swapped",
            swapped,
            WRONG,
            "entries-inclusion",
            "an approval has changed places with another entry",
        ),
        (
            "period-widened",
            fortnight.with_scope(|it| it.clone_from(&scope)),
            WRONG,
            "key-ranges",
            "the proof of two weeks, called a quarter",
        ),
        (
            "tenant-swapped",
            other.with_scope(|it| it.clone_from(&scope)),
            WRONG,
            "page-entries",
            "the quarter of the other tenant",
        ),
        (
            "log-dropped",
            bare().with_pages(|pages| drop(pages.remove(0))),
            NOT_PROVEN,
            "",
            "the pages of the first log are left out",
        ),
        (
            "kind-dropped",
            kind_dropped(query(&|it| {
                it.kinds.retain(|kind| *kind != v1::EntryKind::Gap as i32)
            })),
            NOT_PROVEN,
            "",
            "a pack that does not ask for gaps",
        ),
        (
            "sampled-dropped",
            sampled.clone().bare().without(drawn),
            WRONG,
            "page-entries",
            "an action of the sample is left out",
        ),
        (
            "seed-swapped",
            reseeded,
            WRONG,
            "key-ranges",
            "the sample of another seed",
        ),
        (
            "table-edited",
            edited("tables/approvals.csv", "rita", "mona"),
            WRONG,
            "manifest",
            "a table names another approver",
        ),
        (
            "report-added",
            with_report,
            WRONG,
            "manifest",
            "the file has a report, which no verifier wrote",
        ),
    ];
    keep("quarter", stage, &cases);

    // An unknown layout must not turn an edited table into a verified one.
    edited("tables/approvals.csv", "rita", "mona")
        .with_scope(|scope| scope.layout = 99)
        .write(&stage.path("layout.zip"));
    let unknown = verify(stage, "layout.zip");
    expect(&unknown, NOT_PROVEN, "COULD NOT BE DECIDED");
    expect(&unknown, NOT_PROVEN, "layout 99");
}

fn kind_dropped(file: AuditFile) -> AuditFile {
    file.with_proofs(|page| {
        page.ranges
            .retain(|range| range.key.as_ref().is_some_and(|key| key.value != "GAP"))
    })
}

/// Checks what the verifier says of each file of one ledger.
pub(super) fn keep(ledger: &str, stage: &Stage, cases: &[Case<'_>]) {
    let (mut index, mut differences) = (Vec::new(), Vec::new());
    for (name, file, exit_code, check, why) in cases {
        let name = format!("{name}.audit.zip");
        file.write(&stage.path(&name));
        let output = verify(stage, &format!("{name} --output json"));
        let report = serde_json::from_slice::<Value>(&output.stdout).unwrap()["files"][0].take();
        let failed = report["checks"]
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["outcome"] == "fail");
        if (
            output.status.code(),
            failed.map_or("", |it| it["name"].as_str().unwrap()),
        ) != (Some(*exit_code), check)
        {
            differences.push(format!("{name}: {}, {failed:?}", output.status));
        }
        let mut vector = json!({ "file": name, "policy": format!("{ledger}.policy"), "exit_code": exit_code, "why": why });
        let (field, value) = if check.is_empty() {
            ("completeness", report["completeness"].clone())
        } else {
            ("failing_check", json!(check))
        };
        vector[field] = value;
        index.push(vector);
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));

    let directory =
        in_checkout("verifier/vectors/audit").join(format!("{ledger}-layout-{AUDIT_LAYOUT}"));
    if std::env::var_os("PROOFLINE_WRITE_VECTORS").is_some() && !directory.exists() {
        fs::create_dir_all(&directory).unwrap();
        fs::copy(
            stage.path("current.policy"),
            directory.join(format!("{ledger}.policy")),
        )
        .unwrap();
        for name in index.iter().map(|vector| vector["file"].as_str().unwrap()) {
            fs::copy(stage.path(name), directory.join(name)).unwrap();
        }
        fs::write(
            directory.join("index.json"),
            format!(
                "{:#}\n",
                json!({ "schema": "proofline.vectors/v1", "vectors": index })
            ),
        )
        .unwrap();
    }
}
