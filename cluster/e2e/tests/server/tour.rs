//! Runs the commands of docs/start/tour.md as typed.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
};

use proofline_kit::in_checkout;

use crate::{
    guides::{PRACTICE_HEADING, output_matches},
    program::Place,
};

/// What the reader sees, in this order.
const SEEN: [&str; 9] = [
    "3 nodes are ready",
    "\"go\":true",
    "\"go\":false",
    "built-in/contained",
    "succeeded  refund",
    "Somebody drops a table",
    "3 nodes stopped",
    "VERIFIED (evidence)",
    "PROVEN WRONG",
];

/// Returns the commands of the numbered steps, without the block that builds.
fn commands(page: &str) -> String {
    let (steps, _) = page.split_once(PRACTICE_HEADING).unwrap();
    let blocks: Vec<&str> = steps
        .split("```sh\n")
        .skip(1)
        .map(|rest| rest.split("```").next().unwrap())
        .collect();
    let (build, typed) = blocks.split_first().unwrap();
    assert!(
        build.contains("make build") && typed.len() == 8,
        "{blocks:?}"
    );
    // An interactive zsh takes no comments.
    assert!(!typed.iter().any(|block| block.contains('#')), "{typed:?}");
    typed.concat()
}

fn shown_output(page: &str) -> String {
    let (steps, _) = page.split_once(PRACTICE_HEADING).unwrap();
    let blocks = steps.split("```text\n").skip(1);
    let outputs = Vec::from_iter(blocks.map(|rest| rest.split("```").next().unwrap()));

    assert_eq!(outputs.len(), 8);
    outputs.join("...\n")
}

#[test]
fn the_tour_works_twice_and_in_two_shells() {
    let page = fs::read_to_string(in_checkout("docs/start/tour.md")).unwrap();
    let (commands, shown) = (commands(&page), shown_output(&page));
    let launcher = proofline_cluster::Binaries::beside_current()
        .unwrap()
        .path("proofline-cluster");
    let programs = launcher.parent().unwrap();
    let path = std::env::join_paths([programs, Path::new("/usr/bin"), Path::new("/bin")]).unwrap();
    for (shell, times) in [("bash", 2), ("zsh", 1)] {
        let place = Place::new();
        let mut pasted = Command::new(shell);
        pasted
            .arg("-c")
            .arg(format!("exec 2>&1\n{}", commands.repeat(times)))
            .current_dir(place.root.path())
            .stdin(Stdio::null());
        pasted
            .env("PATH", &path)
            .env("HOME", place.root.path())
            .env("TMPDIR", place.root.path());
        let output = pasted.output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(output_matches(&shown, &said), "{shell}:\n{said}");

        let mut rest = said.as_ref();
        for line in SEEN.repeat(times) {
            rest = rest
                .split_once(line)
                .unwrap_or_else(|| panic!("{shell}: {line:?} is missing, or out of order:\n{said}"))
                .1;
        }
        assert!(
            !said.contains("error:") && !said.contains("not found"),
            "{shell}: {said}"
        );
    }
}
