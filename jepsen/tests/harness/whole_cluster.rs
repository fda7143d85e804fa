//! Founds and restores three nodes with `access admit --nodes`, by the manual's commands.

use std::fs;

use serde_json::{Value, json};

use crate::{
    alone,
    machines::{Machines, section, wait_for},
};

type Nodes = [&'static str; 3];

const FIRST: Nodes = ["node-1", "node-2", "node-3"];
const SECOND: Nodes = ["node-4", "node-5", "node-6"];
const THIRD: Nodes = ["node-7", "node-8", "node-9"];

const FOUNDING: &str = "A new ledger on empty machines";
const ISSUER: &str = "https://idp.example";
/// What the manual says to keep.
const KEPT: [&str; 6] = [
    "backup",
    "backup-keys",
    "roots",
    "ledger.policy",
    "alice.signing-key.pem",
    "bob.signing-key.pem",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Readable,
    Erased,
    /// It was written after the last backup.
    Lost,
}

/// An acknowledged event. Its subject is also in its model's name, and is its payload.
struct Written {
    subject: &'static str,
    index: String,
    fate: Fate,
}

struct Site {
    machines: Machines,
    truth: Vec<Written>,
}

impl Site {
    fn new() -> Self {
        Self {
            machines: Machines::new(),
            truth: Vec::new(),
        }
    }

    fn alice(&mut self, typed: &str) -> String {
        self.machines.run("alice", typed)
    }

    fn refuses(&self, who: &str, typed: &str, reason: &str) {
        let (code, said) = self.machines.attempt(who, typed);
        assert!(
            code == 1 && said.contains(reason),
            "{typed}: {code}\n{said}"
        );
    }

    fn list_nodes(&self, nodes: Nodes, rest: &str) {
        let table = |name| {
            format!(
                "[[node]]\nname = '{name}'\nhost = '{}'\n",
                self.machines.host(name)
            )
        };
        fs::write(
            self.machines.file("nodes.toml"),
            nodes.map(table).concat() + rest,
        )
        .unwrap();
    }

    fn admit_gateway(&mut self, join: &str, admit: &str) {
        self.machines.run(
            "gateway",
            &format!("proofline access join collector gateway --tenant acme {join}"),
        );
        self.alice(&format!("proofline access admit gateway.request {admit}"));
        self.machines.run("gateway", "proofline access join answer");
    }

    fn write(&mut self, subject: &'static str, fate: Fate) {
        fs::write(self.machines.file("prompt.txt"), subject).unwrap();
        let commitment = self.gateway_json(&format!(
            "payload commit prompt.txt --name prompt --keep {subject}.jsonl"
        ));
        let event = json!({
            "session": { "session_id": subject },
            "attribution": {
                "initiator": { "kind": "human", "issuer": ISSUER, "subject": subject },
                "agent": { "agent_id": "billing" },
            },
            "model_call": { "provider": "example", "request_model": format!("mark-{subject}") },
            "payloads": [commitment],
        });
        fs::write(self.machines.file("event.json"), event.to_string()).unwrap();

        let receipt = self.gateway_json("event append event.json --output json");
        let index = receipt["receipts"][0]["index"]
            .as_str()
            .unwrap_or_else(|| panic!("{receipt}"))
            .to_owned();
        self.machines.run(
            "gateway",
            &format!("proofline payload put {subject}.jsonl --index {index} --collector gateway"),
        );
        self.truth.push(Written {
            subject,
            index,
            fate,
        });
    }

    /// Returns the first document that a command prints.
    fn gateway_json(&mut self, arguments: &str) -> Value {
        self.machines
            .run("gateway", &format!("proofline {arguments} > printed.json"));
        let printed = fs::read(self.machines.file("printed.json")).unwrap();
        serde_json::Deserializer::from_slice(&printed)
            .into_iter()
            .next()
            .unwrap()
            .unwrap()
    }

    fn erase(&mut self, subject: &str) {
        self.alice(&format!(
            "proofline payload erase --tenant acme --issuer {ISSUER} --person {subject} --ground \
             request --sign-to {subject}.command"
        ));
        self.machines.run(
            "bob",
            &format!("proofline access command sign {subject}.command --submit"),
        );

        let written = self.truth.iter_mut().find(|it| it.subject == subject);
        written.unwrap().fate = Fate::Erased;
    }

    fn back_up(&mut self) {
        self.alice("proofline cluster backup backup --payloads --keys backup-keys");
    }

    fn check_truth(&mut self) {
        let log = self.alice("proofline log tail --once --from 0 --output json");
        for Written {
            subject,
            index,
            fate,
        } in &self.truth
        {
            let mark = format!("mark-{subject}");
            let found = log.lines().filter(|line| line.contains(&mark)).count();
            assert_eq!(found, usize::from(*fate != Fate::Lost), "{subject}");

            let get = format!("proofline payload get {index} --out read.txt");
            match fate {
                Fate::Readable => {
                    self.machines.run("alice", &get);
                    let read = self.machines.file("read.txt");
                    assert_eq!(fs::read_to_string(&read).unwrap(), *subject);
                    fs::remove_file(read).unwrap();
                }
                Fate::Erased => self.refuses("alice", &get, "erased"),
                Fate::Lost => (),
            }
        }
    }

    /// Runs the command of the shipped timer, and checks that exactly these nodes are renewed.
    fn renew(&mut self, nodes: Nodes) {
        let mut files = vec![self.machines.keys("alice").join("alice.tls.pem")];
        for node in nodes {
            files.extend(
                ["tls", "peer-tls"]
                    .map(|kind| self.machines.keys(node).join(format!("{node}.{kind}.pem"))),
            );
        }
        let before: Vec<_> = files.iter().map(|file| fs::read(file).unwrap()).collect();

        let unit = include_str!("../../../cluster/deploy/package/proofline-renew.service");
        let command = unit
            .lines()
            .find_map(|line| line.strip_prefix("ExecStart=/usr/bin/"))
            .unwrap();
        let said = self.alice(&format!("{command} --ending-within 100 --days 91"));

        assert_eq!(said.matches("/node/").count(), nodes.len(), "{said}");
        for (file, before) in files.iter().zip(before) {
            assert!(
                fs::read(file).unwrap() != before,
                "{}: {said}",
                file.display()
            );
        }
    }

    /// Destroys the nodes, every home, and every other file but the kept ones.
    fn lose_everything(&mut self, nodes: Nodes) {
        for (who, name) in [
            ("alice", "ledger.policy"),
            ("alice", "alice.signing-key.pem"),
            ("bob", "bob.signing-key.pem"),
        ] {
            let file = self.machines.keys(who).join(name);
            if file.exists() {
                fs::copy(file, self.machines.file(name)).unwrap();
            }
        }
        nodes.iter().for_each(|node| self.machines.lose_disk(node));

        // The clock and the company's CA belong to the world outside.
        for entry in fs::read_dir(self.machines.file("")).unwrap() {
            let path = entry.unwrap().path();
            if KEPT
                .iter()
                .chain(&["clock", "company"])
                .any(|name| path.ends_with(name))
            {
                continue;
            }
            fs::remove_file(&path)
                .or_else(|_| fs::remove_dir_all(&path))
                .unwrap();
        }
    }

    fn restore(&mut self, nodes: Nodes, authority: &str) {
        let mut names: Vec<_> = SECOND.into_iter().zip(nodes).collect();
        names.push(("--roots roots", authority));
        let commands = section("back-up", "Restore", &names);
        assert!(commands.len() <= 8);

        self.machines.type_all(&commands[..5]);
        wait_for("the unconfirmed cluster", || {
            let (_, said) = self.machines.attempt("alice", "proofline cluster status");
            said.contains("1 of 3 nodes") && said.contains("every call is denied")
        });
        self.machines.type_all(&commands[5..]);

        self.machines.status_with("1 of 3 nodes");
        self.check_truth();
    }

    /// One registrar prepares a restore beside the living cluster.
    fn drill(&mut self) {
        let restore = "proofline access admit --nodes nodes.toml --roots roots --restores backup";
        self.refuses("alice", restore, "an earlier node had the name");

        self.list_nodes(SECOND, "");
        let report = self.alice(restore);
        assert!(report.contains("held-by-profile.checkpoint"), "{report}");
        self.refuses(
            "node-4",
            "proofline access join answer nodes/node-4",
            "two registrars must sign",
        );
    }

    fn issue(&mut self, who: &str, ca: &str, directory: &str, days: u32) {
        let (usages, names) = match (who, directory) {
            (_, "peer-tls") => (
                "serverAuth,clientAuth",
                format!("URI:spiffe://corp.example/node/{who}"),
            ),
            _ if who.starts_with("node") => {
                ("serverAuth", format!("IP:{}", self.machines.host(who)))
            }
            _ => (
                "clientAuth",
                format!("URI:spiffe://corp.example/person/{who}"),
            ),
        };
        fs::write(
            self.machines.file("company-ca.sh"),
            include_str!("company-ca.sh"),
        )
        .unwrap();
        self.machines.run(
            who,
            &format!("sh company-ca.sh {ca} ~/{directory} {days} {usages} {names}"),
        );
    }

    /// Has the company's CA issue everybody's certificates, and lists the nodes.
    fn issue_all(&mut self, nodes: Nodes, peer_ca: &str, days: u32) {
        for who in ["alice", "bob", "carol", "gateway"].iter().chain(&nodes) {
            self.issue(who, "clients", "tls", days);
        }
        for node in nodes {
            self.issue(node, peer_ca, "peer-tls", days);
        }

        let home = self.machines.file("homes/{name}").display().to_string();
        self.list_nodes(nodes, &format!("[own_ca]\ndomain = 'corp.example'\ntls = '{home}/tls'\npeer_tls = '{home}/peer-tls'"));
    }

    /// Returns the days left of both certificates that a node uses.
    fn days_left(&mut self, node: &str) -> Vec<u64> {
        let metrics = self.machines.run(
            node,
            "curl --silent --insecure https://127.0.0.1:7480/metrics",
        );
        metrics
            .lines()
            .filter(|line| line.starts_with("proofline_certificate_ends_seconds{"))
            .map(|line| {
                line.rsplit(' ')
                    .next()
                    .unwrap()
                    .parse::<u64>()
                    .unwrap()
                    .div_ceil(86_400)
            })
            .collect()
    }
}

mod acceptance {
    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn ledger_is_restored_twice_from_the_listed_files() {
        let _alone = alone();
        let mut site = Site::new();
        let founding = section("set-up-a-cluster", FOUNDING, &[]);
        let of_founder = founding
            .iter()
            .filter(|(who, _)| who != "bob" && who != "carol");
        assert!(of_founder.count() <= 5);

        site.list_nodes(FIRST, "");
        site.machines.type_all(&founding);
        site.machines.status_with("1 of 3 nodes");
        assert_eq!(
            fs::read_dir(site.machines.file("nodes")).unwrap().count(),
            0
        );
        assert!(
            site.machines
                .log("node-1")
                .contains("for one installation only")
        );

        site.admit_gateway("", "--roots roots");
        site.write("ann", Fate::Readable);
        site.write("ben", Fate::Readable);
        site.alice("proofline contain agent rogue --tenant other --reason inquiry");
        site.back_up();
        site.drill();
        site.renew(FIRST);
        site.write("cy", Fate::Lost);

        site.lose_everything(FIRST);
        site.list_nodes(SECOND, "");
        site.restore(SECOND, "--roots roots");

        // The next day.
        site.machines.run(
            "bob",
            "install -D -m 600 -t ~/.config/proofline bob.signing-key.pem",
        );
        site.machines
            .type_all(&section("rotate-keys", "Replace a lost profile", &[]));
        site.admit_gateway("", "--roots roots --rekey");
        site.write("di", Fate::Readable);
        site.write("ed", Fate::Readable);
        site.back_up();
        site.renew(SECOND);
        site.erase("ben");
        site.erase("ed");
        site.back_up();

        site.lose_everything(SECOND);
        for (new, old) in THIRD.into_iter().zip(FIRST) {
            site.machines.place(new, old);
        }
        site.list_nodes(THIRD, "");
        site.restore(THIRD, "--roots roots");
        assert!(
            site.alice("proofline contain list --tenant other")
                .contains("rogue")
        );
        site.renew(THIRD);

        site.alice("proofline ca remove node-8");
        site.refuses("alice", "proofline ca renew", "node-8 has no record");
    }

    #[test]
    #[ignore = "needs root"]
    fn company_ca_serves_from_founding_to_restore() {
        let _alone = alone();
        let mut site = Site::new();
        site.issue_all(FIRST, "peers", 20);
        site.machines
            .type_all(&section("set-up-a-cluster", "Use your own CA", &[]));
        site.machines
            .type_all(&section("set-up-a-cluster", FOUNDING, &[])[2..]);
        site.machines.status_with("1 of 3 nodes");
        site.admit_gateway("--tls ~/tls", "");
        site.write("ann", Fate::Readable);

        assert_eq!(site.days_left("node-2"), [20, 20]);
        site.issue_all(FIRST, "peers", 90);
        assert_eq!(site.days_left("node-2"), [90, 90]);

        // Node 3 is valid by its own roots, and its open connections still work.
        site.issue("node-3", "strangers", "peer-tls", 90);
        wait_for("the failure of new connections", || {
            let (_, said) = site.machines.attempt("alice", "proofline cluster status");
            said.contains("new connections fail") && said.contains("0 of 3 nodes")
        });
        site.issue("node-3", "peers", "peer-tls", 90);
        site.machines.status_with("1 of 3 nodes");

        site.write("ben", Fate::Readable);
        site.back_up();
        site.lose_everything(FIRST);
        site.issue_all(SECOND, "new-peers", 90);
        site.restore(SECOND, "--tls ~/tls");
        assert!(!site.machines.file("roots").exists());
    }
}
