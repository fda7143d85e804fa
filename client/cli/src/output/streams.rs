//! Standard output and standard error, which a test may capture.

use std::{
    cell::RefCell,
    fmt,
    io::{self, Write},
};

use anstream::adapter::strip_str;

/// Like `eprint!`, with colours only on a terminal.
macro_rules! err {
    ($($format:tt)*) => { $crate::output::streams::print_message(format_args!($($format)*)) };
}

/// Like `eprintln!`, with colours only on a terminal.
macro_rules! errln {
    () => { err!("\n") };
    ($($format:tt)*) => { err!("{}\n", format_args!($($format)*)) };
}

/// What a command printed, without colours, and how it ended.
#[derive(Debug, Default)]
pub struct CapturedOutput {
    /// The exit code.
    pub exit_code: u8,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

thread_local! {
    static CAPTURED: RefCell<Option<CapturedOutput>> = const { RefCell::new(None) };
}

/// Runs a command that returns its exit code, and collects what it prints on this thread.
pub(crate) fn capture(command: impl FnOnce() -> u8) -> CapturedOutput {
    CAPTURED.set(Some(CapturedOutput::default()));
    let exit_code = command();
    CapturedOutput {
        exit_code,
        ..CAPTURED.take().unwrap_or_default()
    }
}

pub(crate) fn is_captured() -> bool {
    CAPTURED.with_borrow(Option::is_some)
}

/// Prints lines that hold nothing unescaped.
pub(crate) fn print_text(text: &str) -> io::Result<()> {
    let line_end = if text.is_empty() || text.ends_with('\n') {
        ""
    } else {
        "\n"
    };

    CAPTURED.with_borrow_mut(|captured| match captured {
        Some(captured) => {
            captured.stdout.extend(strip_str(text).chain([line_end]));
            Ok(())
        }
        None => {
            let mut output = anstream::stdout().lock();
            output.write_all(text.as_bytes())?;
            output.write_all(line_end.as_bytes())?;
            output.flush()
        }
    })
}

pub(crate) fn print_message(message: fmt::Arguments<'_>) {
    CAPTURED.with_borrow_mut(|captured| match captured {
        Some(captured) => captured.stderr.extend(strip_str(&message.to_string())),
        None => anstream::eprint!("{message}"),
    });
}
