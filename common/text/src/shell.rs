//! Shell quoting, for the command lines that Proofline prints.

/// Quotes a value as one word for any POSIX shell. Outlet messages contain the result and are
/// signed, so it must not change.
pub fn quote(value: &str) -> String {
    if !value.is_empty() && value.bytes().all(is_plain) {
        value.to_owned()
    } else {
        format!("'{}'", value.replace('\'', r#"'"'"'"#))
    }
}

/// Like [`quote`], but the result is printable ASCII, so that neither a terminal nor a browser acts
/// on any part of it. Other bytes are escaped in `$'...'`, which bash and zsh read, and dash does
/// not.
pub fn quote_printable(value: &str) -> String {
    if value
        .bytes()
        .all(|byte| byte == b' ' || byte.is_ascii_graphic())
    {
        return quote(value);
    }
    let escaped = |byte: u8| {
        if is_plain(byte) || byte == b' ' {
            char::from(byte).to_string()
        } else {
            format!("\\x{byte:02x}")
        }
    };
    format!("$'{}'", value.bytes().map(escaped).collect::<String>())
}

fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_./:@".contains(&byte)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn any_text_is_quoted_as_one_word() -> std::io::Result<()> {
        let mut texts = [
            "",
            "$(echo a)",
            "`echo a`",
            "a'; echo b; '",
            "{a,b}",
            "a\\",
            "\u{202e}é",
        ]
        .map(str::to_owned)
        .to_vec();
        texts.extend(
            (1..128_u8)
                .map(char::from)
                .flat_map(|it| [format!("{it}"), format!("{it}a'{it}0")]),
        );
        for (shell, quoter) in [
            ("sh", quote as fn(&str) -> String),
            ("bash", quote_printable),
        ] {
            let words: Vec<_> = texts.iter().map(|text| quoter(text)).collect();
            let printed = Command::new(shell)
                .args(["-c", &format!("printf '%s\\0' {}", words.join(" "))])
                .output()?
                .stdout;
            assert_eq!(
                String::from_utf8_lossy(&printed),
                texts.join("\0") + "\0",
                "{shell}"
            );
        }
        Ok(())
    }
}
