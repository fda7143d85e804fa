//! The fuzz targets over seeded input that is made of what the readers know.

#[path = "../../fuzz/readers.rs"]
mod readers;

use proofline_testing::quick_or_full;
use proptest::{prelude::*, test_runner::Config};

const PIECES: &[&str] = &[
    " ",
    " ",
    " ",
    "\n",
    ";",
    "|",
    "&&",
    "(",
    ")",
    "$(",
    "${",
    "{",
    "}",
    ",",
    "`",
    "'",
    "\"",
    "\\",
    "<<E\n",
    "\nE\n",
    ">",
    "<",
    "=",
    "%",
    "$",
    "$X",
    "X=",
    "~",
    "..",
    "/",
    "*",
    "é",
    "-",
    "--",
    "-c ",
    "-rf ",
    "-exec ",
    "-I",
    "{}",
    "rm ",
    "cd ",
    "git ",
    "sudo ",
    "bash ",
    "eval ",
    "xargs ",
    "find ",
    "env ",
    "for X in ",
    "python ",
    "psql ",
    "curl ",
    "ssh ",
    "cp ",
    "cmd /c ",
    "pwsh ",
    "Remove-Item ",
    "docker exec ",
    "echo ",
    ".env",
    "C:",
    "1",
    "e9",
    ".",
];

proptest! {
    #![proptest_config(Config { cases: quick_or_full(256, 2_000), failure_persistence: None, ..Config::default() })]

    #[test]
    fn no_reader_panics_or_overfills_an_event(pieces in prop::collection::vec(prop::sample::select(PIECES), 0..40)) {
        let text = pieces.concat();
        for reader in [readers::shell, readers::powershell, readers::path, readers::amount] {
            reader(&text);
        }
    }
}
