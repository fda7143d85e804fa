//! Slicing and replacing by byte offsets.

use std::{borrow::Cow, ops::Range};

/// Returns the text before an offset.
pub(crate) fn before(text: &str, offset: usize) -> &str {
    text.get(..offset).unwrap_or_default()
}

/// Returns the text from an offset on.
pub(crate) fn after(text: &str, offset: usize) -> &str {
    text.get(offset..).unwrap_or_default()
}

/// Returns at most `bytes` bytes before an offset. Looking back only that far keeps a scan linear.
pub(crate) fn window(text: &str, offset: usize, bytes: usize) -> &str {
    text.get(text.ceil_char_boundary(offset.saturating_sub(bytes))..offset)
        .unwrap_or_default()
}

/// Returns the longest prefix whose characters all satisfy `accepts`.
pub(crate) fn leading(text: &str, accepts: impl Fn(char) -> bool) -> &str {
    before(text, text.len() - text.trim_start_matches(accepts).len())
}

/// Returns the longest suffix whose characters all satisfy `accepts`.
pub(crate) fn trailing(text: &str, accepts: impl Fn(char) -> bool) -> &str {
    after(text, text.trim_end_matches(accepts).len())
}

/// Returns whether a space-separated list has a word, ignoring ASCII case.
pub(crate) fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ')
        .any(|listed| listed.eq_ignore_ascii_case(word))
}

/// Applies replacements, which are in ascending order and do not overlap.
pub(crate) fn replace(
    text: &str,
    replacements: impl IntoIterator<Item = (Range<usize>, String)>,
) -> Cow<'_, str> {
    let mut replaced = String::new();
    let mut copied = 0;
    for (range, replacement) in replacements {
        replaced.push_str(text.get(copied..range.start).unwrap_or_default());
        replaced.push_str(&replacement);
        copied = range.end;
    }

    if copied == 0 {
        Cow::Borrowed(text)
    } else {
        Cow::Owned(replaced + after(text, copied))
    }
}
