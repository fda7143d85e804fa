//! Shell commands to paste. In bash and zsh, each value stays one argument and never becomes an
//! option.

use std::fmt;

use proofline_text::shell::quote_printable;

use crate::params::QueryParams;

#[derive(Clone)]
pub(crate) struct CommandLine {
    command: String,
    operands: Vec<String>,
    options: String,
}

impl CommandLine {
    /// `command` is our own text, and is not quoted.
    pub(crate) fn new(command: &'static str) -> Self {
        Self {
            command: format!("proofline {command}"),
            operands: Vec::new(),
            options: String::new(),
        }
    }

    pub(crate) fn operand(mut self, value: impl fmt::Display) -> Self {
        self.operands.push(value.to_string());
        self
    }

    /// Adds an option, unless its value is empty.
    pub(crate) fn option(mut self, name: &'static str, value: impl fmt::Display) -> Self {
        let value = value.to_string();
        if !value.is_empty() {
            self.options += &format!(
                " --{name}{}{}",
                if value.starts_with('-') { '=' } else { ' ' },
                quote_printable(&value)
            );
        }
        self
    }

    /// Adds the fields that have the names of options. Addresses call a person `principal`.
    pub(crate) fn options(self, names: &[&'static str], from: &QueryParams) -> Self {
        names.iter().fold(self, |line, name| {
            let option = if *name == "principal" { "person" } else { name };
            from.all(name)
                .into_iter()
                .fold(line, |line, value| line.option(option, value))
        })
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            command,
            operands,
            options,
        } = self;
        let quoted: String = operands
            .iter()
            .map(|operand| format!(" {}", quote_printable(operand)))
            .collect();
        if operands.iter().any(|operand| operand.starts_with('-')) {
            write!(out, "{command}{options} --{quoted}")
        } else {
            write!(out, "{command}{quoted}{options}")
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn any_text_is_one_argument_in_bash_and_zsh() {
        let named = [
            "$(echo a)",
            "`echo a`",
            "a'; echo b; '",
            "=ls",
            "~",
            "{a,b}",
            "!!",
            "a\\",
            "\u{202e}é",
            "\u{1b}[201~\necho a",
        ];
        let mut texts: Vec<String> = named.map(str::to_owned).into();
        texts.extend(
            (1..128_u8)
                .map(char::from)
                .flat_map(|it| [format!("{it}"), format!("{it}a'{it}0")]),
        );
        let lines: Vec<_> = texts
            .iter()
            .map(|text| {
                CommandLine::new("show")
                    .operand(text)
                    .option("tenant", text)
                    .to_string()
            })
            .collect();
        assert!(
            lines
                .concat()
                .bytes()
                .all(|byte| byte == b' ' || byte.is_ascii_graphic())
        );
        let arguments = |text: &String| match text.starts_with('-') {
            true => format!("show\0--tenant={text}\0--\0{text}\0"),
            false => format!("show\0{text}\0--tenant\0{text}\0"),
        };
        for shell in ["bash", "zsh"] {
            let script = format!(
                "proofline() {{ printf '%s\\0' \"$@\"; }}\n{}",
                lines.join("\n")
            );
            let printed = Command::new(shell)
                .args(["-c", &script])
                .output()
                .unwrap()
                .stdout;
            assert_eq!(
                String::from_utf8(printed).unwrap(),
                texts.iter().map(arguments).collect::<String>(),
                "{shell}"
            );
        }
    }
}
