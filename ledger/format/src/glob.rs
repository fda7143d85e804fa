//! Patterns with wildcards.

/// Matches `*` and `?`, and ignores the case of ASCII letters. The time is at most the product of
/// the two lengths.
pub fn matches_glob(glob: &str, text: &str) -> bool {
    let (glob, text) = (glob.as_bytes(), text.as_bytes());
    let (mut in_glob, mut in_text, mut retry) = (0, 0, None);
    while let Some(byte) = text.get(in_text) {
        match (glob.get(in_glob), retry) {
            (Some(b'*'), _) => (in_glob, retry) = (in_glob + 1, Some((in_glob + 1, in_text))),
            (Some(wanted), _) if *wanted == b'?' || wanted.eq_ignore_ascii_case(byte) => {
                (in_glob, in_text) = (in_glob + 1, in_text + 1)
            }
            (_, Some((after_star, from))) => {
                (in_glob, in_text, retry) = (after_star, from + 1, Some((after_star, from + 1)))
            }
            (_, None) => return false,
        }
    }
    glob.iter().skip(in_glob).all(|byte| *byte == b'*')
}
