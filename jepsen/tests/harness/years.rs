//! Three years of a cluster, by the operator's manual alone. A relay writes throughout, and no
//! profile is edited.

use std::{
    collections::BTreeSet,
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    os::unix::fs::PermissionsExt as _,
    time::Duration,
};

use serde_json::{Value, json};

use crate::{
    alone,
    machines::{Machines, comes, section, wait_for},
};

const TOKEN: &str = "0123456789abcdef0123456789abcdef";
const RELAY: &str = r#"
data_dir = "relay"
listen.http = "127.0.0.1:7460"
tenant = [{ id = "acme", profile = "homes/relay/.config/proofline/profile.toml" }]
caller = [{ name = "billing", tenant = "acme", token_file = "relay.token", agents = ["billing-01"], subjects = ["00u1"] }]
"#;

struct Years {
    machines: Machines,
    /// Every event that the relay has accepted.
    written: Vec<String>,
    /// Those that only lost disks had.
    lost: BTreeSet<String>,
}

impl Years {
    fn http(&self, request: &str, body: &str) -> String {
        self.machines.inside("relay", || {
            let Ok(mut stream) = TcpStream::connect("127.0.0.1:7460") else {
                return String::new();
            };
            stream
                .set_read_timeout(Some(Duration::from_secs(90)))
                .unwrap();
            let headers = format!(
                "Host: 127.0.0.1:7460\r\n\
                 Authorization: Bearer {TOKEN}\r\n\
                 Content-Type: application/json\r\n\
                 Connection: close"
            );
            write!(
                stream,
                "{request} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            )
            .unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).unwrap();
            response
        })
    }

    /// Has the relay accept an event, whether the ledger is reachable or not, and returns its mark.
    fn write(&mut self) -> String {
        let mark = format!("mark-{}-end", self.written.len());
        let event = json!({ "events": [{ "session": "years", "annotation": { "key": mark, "value": "" } }] });
        let response = self.http("POST /v1/events", &event.to_string());
        assert!(response.starts_with("HTTP/1.1 20"), "{response}");
        self.written.push(mark.clone());
        mark
    }

    /// Writes one more event, and checks that the ledger has each exactly once, or lost it for a
    /// known reason.
    fn check(&mut self, step: &str) -> String {
        eprintln!("{step}");
        let (last, mut entries) = (self.write(), String::new());
        let has_come = comes(|| {
            entries = self
                .machines
                .attempt("alice", "proofline log tail --once --from 0 --output json")
                .1;
            entries.contains(&last)
        });
        assert!(
            has_come,
            "no event after {step}: {:?}\n{}",
            entries.lines().last(),
            self.http("GET /v1/health", "")
        );
        for mark in &self.written {
            assert_eq!(
                entries.lines().filter(|line| line.contains(mark)).count(),
                usize::from(!self.lost.contains(mark)),
                "{mark} after {step}"
            );
        }
        last
    }

    /// Types a section, and returns its number of commands. Each next step that they print is a
    /// later one of them.
    fn follow(&mut self, page: &str, heading: &str, names: &[(&str, &str)]) -> usize {
        let commands = section(page, heading, names);
        let printed = self.machines.type_all(&commands);
        for (position, said) in printed.iter().enumerate() {
            let Some(next) = said
                .lines()
                .find_map(|line| line.strip_prefix("next: proofline"))
            else {
                continue;
            };
            let (next, later) = (format!("proofline{next}"), &commands[position + 1..]);
            assert!(
                later.is_empty()
                    || later
                        .iter()
                        .any(|(_, typed)| next.starts_with(typed.as_str())),
                "{next} is not on the page"
            );
        }
        commands.len()
    }

    fn end_log(&mut self, second: &str) {
        self.write();
        self.follow("end-a-log", "A planned change", &[("bob", second)]);
        fs::remove_file(self.machines.file("end.command")).unwrap();
        self.check("the end of a log");
    }

    /// Lets a year pass without a renewal, and then renews by the page.
    fn let_certificates_expire(&mut self) {
        self.machines.pass_days(365);
        wait_for("the relay's warning", || {
            self.http("GET /v1/health", "").contains("has expired")
        });
        assert_eq!(
            self.machines
                .attempt("relay", "proofline-relay check --config relay.toml")
                .0,
            1
        );
        self.write();
        self.follow("rotate-keys", "When certificates have expired", &[]);
        for file in fs::read_dir(self.machines.file("renewed"))
            .unwrap()
            .map(|file| file.unwrap())
        {
            let name = file.file_name().into_string().unwrap();
            let own = self
                .machines
                .keys(name.split('.').next().unwrap())
                .join(&name);
            if own.exists() {
                fs::write(own, fs::read(file.path()).unwrap()).unwrap();
            }
        }
        self.check("the expiry of all certificates");
        for who in ["dave", "erin"] {
            self.machines.run(who, "proofline cluster logs list");
        }
        self.accept_time();
    }

    /// Ends the pause of retention that follows the days in which the nodes were down.
    fn accept_time(&self) {
        let accept = "proofline cluster clock accept";
        wait_for("the acceptance of the time", || {
            self.machines.attempt("alice", accept).0 == 0
        });
    }

    fn feed_has_everything(&mut self) {
        let folder = self.machines.file("feed");
        wait_for("the feed", || {
            let files = fs::read_dir(&folder)
                .unwrap()
                .map(|file| file.unwrap().path())
                .filter(|path| path.extension().is_some_and(|it| it == "jsonl"));
            let lines: String = files
                .map(|path| fs::read_to_string(path).unwrap())
                .collect();
            self.written
                .iter()
                .all(|mark| lines.lines().filter(|line| line.contains(mark)).count() == 1)
        });
    }

    /// Gives the reader the trust policy after a disaster, and checks that her evidence admits the
    /// loss.
    fn evidence_is_incomplete(&mut self, file: &str, reports: usize) {
        fs::copy(
            self.machines.keys("alice").join("ledger.policy"),
            self.machines.keys("ann").join("ledger.policy"),
        )
        .unwrap();
        wait_for("the relay's loss report", || {
            let status = self
                .machines
                .attempt("alice", "proofline cluster status --output json")
                .1;
            serde_json::from_str::<Value>(&status).is_ok_and(|status| {
                status["status"]["redundancy"]["loss_reports"] == json!(reports)
            })
        });
        let export = format!(
            "proofline evidence export --tenant acme --session years --reason review --out {file}"
        );
        let said = self.machines.attempt("ann", &export).1;
        assert!(
            said.contains("incomplete") && said.contains("collector \"relay\" reports"),
            "{said}"
        );
        let verified = self
            .machines
            .attempt("ann", &format!("proofline evidence verify {file}"))
            .1;
        assert!(
            verified.contains("incomplete") && verified.contains("collector \"relay\" reports"),
            "{verified}"
        );
    }
}

fn begin() -> Years {
    let mut machines = Machines::new();
    machines.found();
    for (who, place, request) in [
        ("relay", "gateway", "collector relay --tenant acme --relay"),
        ("siem", "ann", "person siem --tenant '*'"),
    ] {
        machines.place(who, place);
        machines.run(who, &format!("proofline access join {request}"));
        machines.run(
            "alice",
            &format!("proofline access admit {who}.request --roots roots"),
        );
        machines.run(who, "proofline access join answer");
    }
    fs::write(machines.file("relay.toml"), RELAY).unwrap();
    fs::write(machines.file("relay.token"), TOKEN).unwrap();
    fs::set_permissions(
        machines.file("relay.token"),
        fs::Permissions::from_mode(0o600),
    )
    .unwrap();
    machines.start("relay", "proofline-relay run --config relay.toml");
    machines.start("siem", "proofline log tail --out feed --format json");
    let mut years = Years {
        machines,
        written: Vec::new(),
        lost: BTreeSet::new(),
    };
    wait_for("the relay", || {
        years.http("GET /v1/health", "").starts_with("HTTP/1.1 200")
    });
    years.check("the founding");
    years
}

/// A registrar leaves, a key is lost, and certificates are renewed in time.
fn people_change(years: &mut Years) {
    years.follow("grant-access", "Remove somebody", &[]);
    assert_eq!(
        years
            .machines
            .attempt("bob", "proofline cluster backup stolen")
            .0,
        6
    );
    assert!(
        !years
            .machines
            .run("alice", "proofline access list")
            .contains("bob")
    );
    years.machines.status_with("warning: registrar keys: 2");
    years.follow("grant-access", "Another registrar", &[("bob", "carol")]);
    fs::remove_dir_all(years.machines.keys("carol")).unwrap();
    years.follow(
        "grant-access",
        "Remove somebody",
        &[("bob", "carol"), ("carol", "dave")],
    );
    years.follow(
        "grant-access",
        "Another registrar",
        &[("dave", "erin"), ("bob", "dave")],
    );
    assert!(
        !years
            .machines
            .status_with("3 registrars")
            .contains("registrar keys")
    );

    years.machines.pass_days(80);
    years.accept_time();
    wait_for("the relay's warning", || {
        years.http("GET /v1/health", "").contains("expires in")
    });
    let renewed = years
        .machines
        .type_all(&section("rotate-keys", "Renew for the same keys", &[]))
        .concat();
    assert!(
        renewed.contains("/dave") && !renewed.contains("/bob"),
        "{renewed}"
    );
    wait_for("the relay's renewal", || {
        !years.http("GET /v1/health", "").contains("expires in")
    });
    years.check("a renewal");
}

fn nodes_change(years: &mut Years) {
    for old in 1..=3 {
        years.write();
        years
            .machines
            .replace_node(old, &format!("node-{}", old + 3), "dave");
        years.machines.status_with("0: 3 copies");
        years.check("a replaced node");
        for who in ["ann", "dave", "erin"] {
            assert!(
                years
                    .machines
                    .run(who, "proofline session show run-42 --tenant acme")
                    .contains("refund")
            );
        }
    }
    years.machines.run(
        "ann",
        "proofline evidence export --tenant acme --session years --reason review --out \
         replaced.zip",
    );
    years
        .machines
        .run("ann", "proofline evidence verify replaced.zip");
}

fn two_disks_are_lost(years: &mut Years) {
    years.machines.stop("node-4");
    // The survivor lags, and no checkpoint that the plan sees shows that.
    let behind = years.check("the survivor's stop");
    years.lost.insert(behind);
    for (lost, new) in [("node-5", "node-7"), ("node-6", "node-8")] {
        years.machines.lose_disk(lost);
        years.machines.place(new, lost);
    }
    years.write();
    let commands = years.follow(
        "end-a-log",
        "A majority is lost",
        &[
            ("node-1", "node-4"),
            ("node-4", "node-7"),
            ("node-5", "node-8"),
            ("bob", "dave"),
        ],
    );
    assert!(commands + section("end-a-log", "Confirm the recovery", &[]).len() <= 10);
    years.machines.status_with("1 of 3 nodes");
    years
        .machines
        .run("alice", "proofline cluster trust-policy --install");
    years.check("the loss of two disks");
    years.evidence_is_incomplete("two-disks.zip", 1);
    years.machines.status_with("2: 3 copies");
}

fn all_disks_are_lost(years: &mut Years) {
    years.machines.run(
        "alice",
        "proofline cluster backup backup --without-payloads",
    );
    let status = years.machines.status_with("0 hours ago");
    assert!(!status.contains("warning"), "{status}");
    assert_eq!(
        fs::metadata(years.machines.file("backup/genesis.bin"))
            .unwrap()
            .permissions()
            .mode()
            & 0o077,
        0
    );
    years
        .machines
        .run("alice", "proofline-node recover rehearse --backup backup");
    let after_backup = years.check("the backup");
    years.lost.insert(after_backup);
    ["node-4", "node-7", "node-8"]
        .iter()
        .for_each(|node| years.machines.lose_disk(node));
    fs::remove_dir_all(years.machines.file("plan")).unwrap();
    years.machines.place("node-9", "node-4");
    years.write();
    let commands = years.follow(
        "back-up",
        "Restore on the node",
        &[("node-4", "node-9"), ("bob", "erin")],
    );
    assert!(commands + years.follow("end-a-log", "Confirm the recovery", &[("bob", "erin")]) <= 10);
    years.machines.status_with("node-9");
    years.check("the restore");
    years.evidence_is_incomplete("restored.zip", 2);
}

mod acceptance {
    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn cluster_runs_three_years_by_the_manual() {
        let _alone = alone();
        let years = &mut begin();
        people_change(years);
        years.let_certificates_expire();
        years.end_log("dave");
        nodes_change(years);
        years.let_certificates_expire();
        years.end_log("erin");
        years.feed_has_everything();
        years.let_certificates_expire();
        two_disks_are_lost(years);
        all_disks_are_lost(years);
        assert!(years.machines.is_running("relay"));
    }
}
