//! Recognises the names of variables that hold secrets.

const SECRET_NAMES: [&str; 7] = [
    "credential",
    "key",
    "passw",
    "private",
    "secret",
    "token",
    "auth",
];

pub(super) fn is_secret_name(name: &str) -> bool {
    let name = name.to_lowercase();
    let is_part = |part: &str| {
        SECRET_NAMES.iter().any(|secret| {
            if *secret == "auth" {
                part == "auth"
            } else {
                part.contains(secret)
            }
        })
    };
    !["_file", "_path", "_dir", "_sock", "tokens"]
        .iter()
        .any(|end| name.ends_with(end))
        && name
            .split(|it: char| !it.is_ascii_alphanumeric())
            .any(is_part)
}
