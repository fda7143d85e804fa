//! Classifies single words: commands, paths, placeholders and random strings.

use regex::bytes::{Regex, RegexBuilder};

use crate::text::is_listed;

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
