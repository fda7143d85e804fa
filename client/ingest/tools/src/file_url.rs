//! `file:` addresses, by which a client of the web reads a file of its own machine.

/// Returns the path in a `file:` address, as a browser or `curl` would decode it.
pub(crate) fn path(address: &str) -> Option<String> {
    let address = address.trim_start();
    let address = strip_scheme(address, "view-source:").unwrap_or(address);
    let rest = strip_scheme(address, "file:")?;

    // Browsers drop tabs and line breaks, and take a backslash for a slash.
    let rest = rest.replace(['\t', '\r', '\n'], "").replace('\\', "/");
    let rest = rest.split(['?', '#']).next()?.trim_end();

    let path = match rest.strip_prefix("//") {
        // A shell makes an absolute path of these.
        Some(path) if path.starts_with(['$', '~']) => path,
        Some(after) => after.get(after.find('/')?..)?,
        None => rest,
    };
    let path = match path.as_bytes() {
        [b'/', drive, b':', ..] if drive.is_ascii_alphabetic() => path.trim_start_matches('/'),
        _ => path,
    };
    Some(unescape(path))
}

fn strip_scheme<'a>(address: &'a str, scheme: &str) -> Option<&'a str> {
    let (start, rest) = address.split_at_checked(scheme.len())?;
    start.eq_ignore_ascii_case(scheme).then_some(rest)
}

fn unescape(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or(text));
    for part in parts {
        let escape = part.split_at_checked(2);
        match escape.and_then(|(digits, rest)| Some((hex::decode(digits).ok()?, rest))) {
            Some((byte, rest)) => bytes.extend(byte.into_iter().chain(rest.bytes())),
            None => bytes.extend(b"%".iter().copied().chain(part.bytes())),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
