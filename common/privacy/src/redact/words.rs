//! Classifies single words: commands, paths, placeholders and random strings.

use regex::bytes::{Regex, RegexBuilder};

use crate::text::{is_listed, leading};

/// Programs that run the command that follows them, and the shell's keywords that do.
pub(super) const WRAPPERS: &str = "builtin busybox chroot command do doas elif else env eval exec \
                                   flock if ionice nice nohup nsenter parallel runuser setsid ssh \
                                   stdbuf strace su sudo then time timeout unshare until watch \
                                   while xargs -c -lc -exec -execdir";
pub(super) const SHELLS: &str =
    "ash bash cmd csh dash fish iex invoke-expression ksh powershell pwsh sh zsh";
pub(super) const INTERPRETERS: &str =
    "bun deno lua node osascript perl php python python2 python3 ruby";
const PROGRAMS: &str = "apt apt-get at awk aws az base64 brew cargo cat chattr chgrp chmod chown cp crontab curl dd \
     del diskutil docker dropdb erase fdisk find format gcloud gh git halt helm init iptables \
     kill killall kubectl launchctl ln make mkfs mount mv nc ncat netcat npm npx openssl pip pip3 \
     pkill poweroff reboot remove-item rm rmdir rsync scp sed sftp shred shutdown socat source \
     systemctl tar tee telnet terraform truncate umount unlink useradd userdel usermod wget wipefs";
const ALGORITHMS: &str =
    "aes128 aes256 argon2 argon2id base32 base64 md5 pbkdf2 sha1 sha256 sha512 utf8";
const ROOT_DIRECTORIES: &str =
    "bin dev etc home mnt opt private proc root run sbin srv tmp Users usr var";

/// Returns whether a word names a well-known program.
pub(super) fn is_command(word: &str) -> bool {
    let name = word.strip_suffix(".exe").unwrap_or(word);
    let is_script = [".sh", ".py", ".ps1", ".bat", ".exe"]
        .iter()
        .any(|extension| word.ends_with(extension));
    is_script
        || word.starts_with("mkfs.")
        || [WRAPPERS, SHELLS, INTERPRETERS, PROGRAMS]
            .iter()
            .any(|list| is_listed(list, name))
}

/// Returns whether a word is spelled as programs usually are.
pub(super) fn is_program_like(word: &str) -> bool {
    let is_plain = word
        .bytes()
        .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"._-/+".contains(&byte));
    is_plain && count(word, u8::is_ascii_digit) < 3
}

/// Returns whether a word is a path. Base64 may start with a slash too.
pub(super) fn is_path(word: &str) -> bool {
    match word.strip_prefix('/') {
        Some(rest) => {
            !is_base64(word)
                || is_listed(
                    ROOT_DIRECTORIES,
                    rest.trim_start_matches('/')
                        .split('/')
                        .next()
                        .unwrap_or_default(),
                )
        }
        None => {
            word == "~"
                || ["./", "../", "~/"]
                    .iter()
                    .any(|start| word.starts_with(start))
                || word.get(1..3) == Some(":\\")
        }
    }
}

/// Returns whether a word is long, and has the alphabet and the share of capitals of random base64.
pub(super) fn is_base64(word: &str) -> bool {
    word.len() >= 32
        && word.chars().all(is_base64_char)
        && count(word, u8::is_ascii_uppercase) * 6 >= word.len()
}

pub(super) fn is_base64_char(character: char) -> bool {
    character.is_ascii_alphanumeric() || "+/=".contains(character)
}

/// Returns whether a word looks generated: it is long, and often changes between letters and digits
/// or between cases.
pub(super) fn is_random(word: &str) -> bool {
    let changes = |one: fn(&u8) -> bool, other: fn(&u8) -> bool| {
        word.as_bytes()
            .windows(2)
            .filter(|pair| matches!(pair, [left, right] if one(left) && other(right)))
            .count()
    };
    word.len() >= 16
        && (changes(u8::is_ascii_digit, u8::is_ascii_alphabetic) >= 2
            || changes(u8::is_ascii_lowercase, u8::is_ascii_uppercase) * 5 >= word.len())
}

/// Returns whether a word is a generated key. Unlike [`is_random`], it rejects long identifiers,
/// UUIDs and file names.
pub(super) fn is_generated(word: &str) -> bool {
    let is_key_char = |character| is_base64_char(character) || "-_.~".contains(character);
    let has_both_cases = word.contains(char::is_uppercase) && word.contains(char::is_lowercase);
    let is_file = word.contains('/') && word.contains('.');

    // One key of 40 characters in a hundred has fewer than two digits. No identifier of that length
    // has so many capitals.
    if is_base64(word) && has_both_cases && count(word, u8::is_ascii_uppercase) * 4 >= word.len() {
        return true;
    }

    word.chars().all(is_key_char)
        && count(word, u8::is_ascii_digit) >= 2
        && !is_file
        && ((has_both_cases && is_random(word)) || word.split(['-', '_', '.']).any(is_random))
}

/// Returns whether a word looks like a password, and unlike prose or code: it mixes letters with
/// digits or symbols.
pub(super) fn is_password_like(word: &str) -> bool {
    // `base64-encoded`, `12-character`
    let first = leading(word, char::is_alphanumeric);
    let is_term = is_listed(ALGORITHMS, first)
        || (is_resource_name(word) && word.starts_with(char::is_numeric));
    let has_symbol = word
        .trim_end_matches('!')
        .contains(['!', '#', '$', '%', '@', '^']);

    word.len() >= 6
        && word.contains(char::is_alphabetic)
        && (word.contains(char::is_numeric) || has_symbol)
        && !word.contains(|character: char| character.is_whitespace() || "[]".contains(character))
        && !is_term
}

/// Returns whether a value is spelled as people name resources: words and short numbers with
/// separators, as in `prod-db-2` and `DB_PASSWORD`.
pub(super) fn is_resource_name(value: &str) -> bool {
    let is_readable = |segment: &&str| {
        let word = segment.trim_end_matches(|character: char| character.is_ascii_digit());
        let digits = segment.len() - word.len();
        let has_one_case = word.bytes().all(|byte| byte.is_ascii_lowercase())
            || word.bytes().all(|byte| byte.is_ascii_uppercase());
        let is_word = word.len() <= 4 || word.contains(|letter| "aeiouyAEIOUY".contains(letter));
        match word.len() {
            0 => (1..=6).contains(&digits),
            1..=14 => has_one_case && is_word && digits <= 2,
            _ => false,
        }
    };

    let segments: Vec<&str> = value.split(['-', '_', '.', '/']).collect();
    // Generated passwords and recovery codes come in groups of one length.
    let is_grouped = segments.len() >= 3
        && segments
            .iter()
            .all(|segment| Some(segment.len()) == segments.first().map(|first| first.len()));

    segments.len() >= 2
        && segments.iter().all(is_readable)
        && value.contains(char::is_alphabetic)
        && !is_grouped
}

/// Returns whether a value is the symbol of a traded asset, such as `USDC.e` or `1INCH`.
pub(super) fn is_asset_symbol(value: &str) -> bool {
    let (symbol, network) = value.split_once(['.', '-']).unwrap_or((value, ""));
    symbol.len() <= 7
        && network.len() <= 4
        && symbol.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && network.bytes().all(|byte| byte.is_ascii_alphabetic())
        && count(symbol, u8::is_ascii_uppercase) >= 3
        && count(symbol, u8::is_ascii_digit) <= 1
}

/// Returns whether a literal value can be a secret of this kind.
pub(super) fn may_be_secret(kind: &str, value: &str) -> bool {
    let is_word = value.len() < 8 && value.chars().all(char::is_alphabetic);
    let is_small_number = value.len() < 6 && value.bytes().all(|byte| byte.is_ascii_digit());
    let is_plausible = kind == "password"
        || !(is_word || is_small_number || value.len() < 4 || value.contains(char::is_whitespace));
    is_plausible && !is_placeholder(value) && !is_path(value) && !is_recipient(value)
}

/// Returns whether a value says where something goes: an e-mail address, a URL, or an account on a
/// blockchain.
pub(super) fn is_recipient(value: &str) -> bool {
    let is_account = value.len() == 42 && value.starts_with("0x");
    is_account || value.contains("://") || crate::addresses(value).next() == Some(value)
}

/// Returns whether a value stands for a secret without being one.
pub(super) fn is_placeholder(value: &str) -> bool {
    let is_hash = ["$2a$", "$2b$", "$2y$", "$argon2"]
        .iter()
        .any(|start| value.starts_with(start));
    let is_variable = value.starts_with('%')
        && (value.len() == 2 || value.ends_with('%') || value.starts_with("%("));
    (value.starts_with(['$', '<', '{', '`']) && !is_hash)
        || is_variable
        || value.chars().all(|character| {
            "*.-_?…".contains(character) || (value.len() >= 3 && "xX".contains(character))
        })
        || is_listed("true false null nil none undefined", value)
}

pub(super) fn is_kind_char(character: char) -> bool {
    character.is_ascii_alphanumeric() || "-_.".contains(character)
}

pub(super) fn is_name_char(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

pub(super) fn count(word: &str, class: fn(&u8) -> bool) -> usize {
    word.bytes().filter(class).count()
}

/// Classes such as `\w` are ASCII, as in Go, for which pattern files are written.
pub(super) fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(pattern).unicode(false).build()
}
