//! Gives any text to each reader of a call. None may panic, or give an intent that does not fit an
//! event.

use std::sync::LazyLock;

use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolMap, Workspace};
use serde_json::{Value, json};

static MAP: LazyLock<ToolMap> = LazyLock::new(|| {
    let own = "[tool.refund]\namount = { paid = 'arguments.amount', minor_units = 100 }";
    ToolMap::shipped("claude-code")
        .unwrap()
        .with(own.parse().unwrap())
});

pub(crate) fn shell(text: &str) {
    classify("Bash", &json!({ "command": text }), "/home/ada/shop");
}

pub(crate) fn powershell(text: &str) {
    classify(
        "PowerShell",
        &json!({ "command": text }),
        r"C:\Users\ada\shop",
    );
}

pub(crate) fn path(text: &str) {
    let (cwd, path) = text.split_once('\n').unwrap_or(("", text));
    classify("Write", &json!({ "file_path": path }), cwd);
}

pub(crate) fn amount(text: &str) {
    classify(
        "refund",
        &json!({ "amount": serde_json::from_str(text).unwrap_or_else(|_| Value::from(text)) }),
        "",
    );
}

fn classify(tool: &str, arguments: &Value, cwd: &str) {
    let mut classifier =
        CallClassifier::new(&MAP, "", &Pseudonyms::AsGiven).in_workspace(Workspace::new(cwd, cwd));
    let resources = classifier
        .intend(&Call {
            server: "",
            tool,
            arguments,
        })
        .intent
        .resources;
    assert!(
        resources.len() <= 64
            && resources
                .iter()
                .all(|it| it.uri.len() < 512 && !it.uri.contains(char::is_control)),
        "{resources:?}"
    );
}
