//! Small parts that the sections of the report share.

pub(super) fn badge(tone: &str, label: &str) -> String {
    format!("<span class=\"badge {tone}\">{label}</span>")
}

pub(super) fn proof_badge(is_proven: bool) -> String {
    if is_proven {
        badge("good", "Proven")
    } else {
        badge("open", "Not proven")
    }
}

pub(super) fn capitalised(text: &str) -> String {
    let mut characters = text.chars();
    characters
        .next()
        .map(|first| first.to_ascii_uppercase())
        .into_iter()
        .chain(characters)
        .collect()
}

pub(super) fn sentence(text: &str) -> String {
    capitalised(text) + "."
}
