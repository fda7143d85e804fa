//! A call is read only up to a limit. What lies before it keeps its verdict, and the rest is held.

use proofline_tools::ToolMap;
use serde_json::json;

use super::{
    hook_intent,
    session::{
        Answer::{Denial, Pass, SecondPerson},
        assert_answers,
    },
};

#[test]
fn long_call_is_held_and_keeps_its_risks() {
    let map = ToolMap::shipped("claude-code").unwrap();
    let words = " a".repeat(20_001);
    let padding = format!("true{words}");
    let shell = |command: String| ("Bash", json!({ "command": command }));

    let cases = [
        ("words", shell(padding.clone()), SecondPerson),
        (
            "a list of words",
            ("Bash", json!({ "command": vec!["true"; 20_001] })),
            SecondPerson,
        ),
        (
            "backticks",
            shell(format!("true `{padding}`")),
            SecondPerson,
        ),
        (
            "braces",
            shell(format!("true{}", " {a,b}".repeat(10_001))),
            SecondPerson,
        ),
        (
            "nested lines",
            shell(format!("sh -c 'true{}'\n", " a".repeat(7_000)).repeat(3)),
            SecondPerson,
        ),
        (
            "a pipe",
            shell(format!("xargs true <<E\n{words}\nE")),
            SecondPerson,
        ),
        (
            "groups",
            ("PowerShell", json!({ "command": "(".repeat(20_002) })),
            SecondPerson,
        ),
        (
            "SQL",
            shell(format!(
                "psql -c '/*{}*/ DROP TABLE a'",
                "a".repeat(600_000)
            )),
            SecondPerson,
        ),
        (
            "many commands",
            (
                "run",
                json!({ "commands": vec![format!("true {}", "a".repeat(140_000)); 3] }),
            ),
            SecondPerson,
        ),
        (
            "a risk first",
            shell(format!("rm -rf ~; {padding}")),
            Denial,
        ),
        (
            "a nested risk first",
            shell(format!("sh -c 'rm -rf ~'; {padding}")),
            Denial,
        ),
        (
            "a long risk",
            shell(format!("sudo sh -c 'rm -rf ~'{words}")),
            Denial,
        ),
        (
            "a written text",
            shell(format!("cat > a.csv <<E\n{words}\nE")),
            Pass,
        ),
    ];
    assert_answers(&cases.map(|(name, (tool, arguments), answer)| {
        (name.to_owned(), hook_intent(&map, tool, &arguments), answer)
    }));
}
