//! Runs the commands of the documentation on joining verbatim.

use std::fs;

use crate::{
    alone,
    machines::{Machines, wait_for},
};

#[test]
#[ignore = "needs root"]
fn documented_join_commands_work() {
    let _alone = alone();
    let mut machines = Machines::new();
    let first_event = machines.found();
    assert!(
        first_event <= 15,
        "{first_event} commands up to the first event"
    );
    machines.status_with("3 registrars, 3 responders");
}

#[test]
#[ignore = "needs root"]
fn node_takes_a_renewed_certificate_without_a_restart() {
    let _alone = alone();
    let mut machines = Machines::new();
    machines.found();

    let certificate = machines.keys("node-1").join("node-1.tls.pem");
    let before = fs::read_to_string(&certificate).unwrap();
    machines.run("alice", "proofline ca renew --ending-within 100");
    wait_for("the renewed certificate", || {
        fs::read_to_string(&certificate).unwrap() != before
    });
}

#[test]
#[ignore = "needs root"]
fn refused_admission_changes_nothing() {
    let _alone = alone();
    let mut machines = Machines::new();
    machines.found();

    machines.run("node-5", "proofline access join node");
    let state = |machines: &mut Machines| {
        (
            fs::read(machines.file("node-5.request")).unwrap(),
            machines.run("alice", "proofline ca list"),
            machines.run("alice", "proofline access list"),
        )
    };
    let before = state(&mut machines);
    for (options, reason) in [
        ("--node-id 2", "has had this id"),
        ("--in-place-of 9", "no node 9"),
        ("--in-place-of 2", "still answers"),
    ] {
        let (code, said) = machines.attempt(
            "alice",
            &format!("proofline access admit node-5.request --roots roots {options}"),
        );
        assert!(code == 1 && said.contains(reason), "{said}");
    }
    assert_eq!(state(&mut machines), before);
}

#[test]
#[ignore = "needs root"]
fn replaced_node_is_renewed_no_more() {
    let _alone = alone();
    let mut machines = Machines::new();
    machines.found();

    machines.replace_node(3, "node-4", "bob");
    let renewal = machines.run("alice", "proofline ca renew --ending-within 100 --days 91");
    assert!(renewal.contains("/node/node-3, removed"), "{renewal}");
    assert!(
        machines
            .run("ann", "proofline session list --tenant acme")
            .contains("run-42")
    );
}
