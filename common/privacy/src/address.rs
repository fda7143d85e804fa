//! Finds e-mail addresses, and tells them from logins, package versions and file names that also
//! have an `@`.

use std::ops::Range;

use crate::text::{after, before, is_listed, leading, trailing, window};

/// Schemes in which `user@host` is a login at a server.
const LOGIN_SCHEMES: &str = "abfs abfss amqp amqps clickhouse ftp ftps git http https ldap ldaps \
                             mariadb mongodb mssql mysql nats postgres postgresql redis rediss \
                             rsync scp sftp smb sqlserver srv ssh svn wasb wasbs ws wss";
const LOGIN_COMMANDS: &str = "mosh rsync scp sftp ssh ssh-copy-id";
/// Accounts that name no person, in `account@host:path`.
const SYSTEM_ACCOUNTS: &str = "admin deploy ec2-user hg root ubuntu";
/// File extensions that are not top-level domains.
const EXTENSIONS: &str = "arrow avif avro bak bin ckpt conf css csv diff docx eml gguf gif gz html \
                          ics ipynb jar jpeg jpg js json jsonl jsx key lock log mbox mjs npy npz \
                          onnx parquet patch pdf pem pkl png pptx pth safetensors service socket \
                          sql sqlite svg tar tflite tgz timer toml ts tsv tsx txt vcf wasm wav \
                          webp whl xlsx xml xz yaml yml zst";
/// Letters that stand before the opening quote of a string in Python or SQL.
const STRING_PREFIXES: &str = "b br e f fr n r rb rf u";
/// The folder that Google Drive creates for an account.
const DRIVE_PREFIX: &str = "GoogleDrive-";

/// Returns whether a text contains an e-mail address.
pub fn has_address(text: &str) -> bool {
    ranges(text).next().is_some()
}

/// Returns the e-mail addresses in a text, as they are written there.
pub fn addresses(text: &str) -> impl Iterator<Item = &str> {
    ranges(text).filter_map(|range| text.get(range))
}

/// Returns whether bytes have an `@` between two characters of an address, or an encoded one.
pub(crate) fn may_occur_in(bytes: &[u8]) -> bool {
    let is_part =
        |byte: &u8| byte.is_ascii_alphanumeric() || !byte.is_ascii() || b"._%+-".contains(byte);
    bytes.windows(3).any(|three| {
        matches!(three, [left, b'@', right] if is_part(left) && is_part(right)) || three == b"%40"
    })
}

/// Returns the positions of the addresses, in ascending order.
pub(crate) fn ranges(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut consumed = 0;
    text.match_indices(['@', '%'])
        .filter_map(move |(at, sign)| {
            let host_start = if sign == "@" {
                at + 1
            } else {
                after(text, at).starts_with("%40").then_some(at + 3)?
            };
            let range = around(text, consumed, at, host_start)?;
            consumed = range.end;
            Some(range)
        })
}

fn around(text: &str, consumed: usize, at: usize, host_start: usize) -> Option<Range<usize>> {
    let host = host(after(text, host_start))?;
    let local = local_part(window(text, at, at.checked_sub(consumed)?.min(256)))?;
    let range = at - local.len()..host_start + host.len();
    let is_encoded = host_start > at + 1;
    (is_encoded
        || !is_login(
            window(text, range.start, 256),
            local,
            after(text, range.end),
        ))
    .then_some(range)
}

fn local_part(head: &str) -> Option<&str> {
    let last = unquoted_part(head)?;

    // An apostrophe between letters belongs to a name, as in `o'brien`. Any other is a quote.
    let rest = before(head, head.len() - last.len());
    let first = ["'", "’", "%27"].iter().find_map(|apostrophe| {
        let rest = rest.strip_suffix(apostrophe)?;
        let first = unquoted_part(rest)?;
        let start = rest.len() - first.len();
        let is_name = first.ends_with(char::is_alphabetic)
            && last.starts_with(char::is_alphabetic)
            && !is_listed(STRING_PREFIXES, first)
            && !before(rest, start).ends_with('-');
        is_name.then_some(start)
    });
    Some(first.map_or(last, |start| after(head, start)))
}

/// Returns the end of a local part, back to the nearest apostrophe.
fn unquoted_part(head: &str) -> Option<&str> {
    let mut local = trailing(head, |character| {
        character.is_alphanumeric() || "._%+-".contains(character)
    });
    // An encoded separator, as in `to%3Ddana`, ends the address. An encoded plus or letter belongs
    // to it.
    let is_separator = |(at, _): &(usize, &str)| {
        let code = local
            .get(at + 1..at + 3)
            .and_then(|digits| u8::from_str_radix(digits, 16).ok());
        code.is_some_and(|code| code.is_ascii() && code != b'+')
    };
    if let Some((at, _)) = local.rmatch_indices('%').find(is_separator) {
        local = after(local, at + 3);
    }
    let local = local
        .strip_prefix(DRIVE_PREFIX)
        .unwrap_or(local)
        .trim_start_matches(['.', '-']);
    (!local.is_empty()).then_some(local)
}

fn host(tail: &str) -> Option<&str> {
    let mut host = leading(tail, |character| {
        character.is_alphanumeric() || ".-".contains(character)
    });
    // Drop what follows the domain: a full stop, an extension, or a suffix such as `-2` or `.17`.
    loop {
        let (name, last) = host.rsplit_once('.')?;
        let domain = if last.starts_with("xn--") {
            last
        } else {
            leading(last, char::is_alphabetic)
        };
        if domain.chars().count() >= 2 && !is_listed(EXTENSIONS, domain) {
            host = before(host, name.len() + 1 + domain.len());
            break;
        }
        host = name;
    }
    let mut labels = host.split(['.', '-']);
    let is_number =
        |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_digit());
    let is_version =
        is_number(labels.next()?.trim_start_matches('v')) && labels.next().is_some_and(is_number);
    // A service account names a workload, and rules and containments refer to it by that name.
    (!is_version && !host.starts_with('.') && !host.ends_with(".gserviceaccount.com"))
        .then_some(host)
}

fn is_login(head: &str, local: &str, tail: &str) -> bool {
    if local == "git" || (is_listed(SYSTEM_ACCOUNTS, local) && tail.starts_with(':')) {
        return true;
    }
    if let Some(scheme) = head.strip_suffix("://") {
        // In `https://dana@acme.example:password@host`, the user name is an address.
        let has_other_host = leading(before(tail, tail.floor_char_boundary(256)), |character| {
            character != '/' && !character.is_whitespace()
        })
        .contains('@');
        return is_listed(
            LOGIN_SCHEMES,
            trailing(scheme, |character| character.is_ascii_alphabetic()),
        ) && !has_other_host;
    }
    // The destination of `ssh` is its first word with an `@`.
    let command = trailing(head, |character| !";|&\n@'\"".contains(character));
    let is_first = !before(head, head.len() - command.len()).ends_with('@');
    is_first
        && head.ends_with(' ')
        && command
            .split_whitespace()
            .next()
            .is_some_and(|word| is_listed(LOGIN_COMMANDS, word))
}
