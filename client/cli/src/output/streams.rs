//! Standard output and standard error, which a test may capture.

use std::{
    cell::RefCell,
    fmt,
    io::{self, Write},
};

use anstream::adapter::strip_str;

const PIECE_BYTES: usize = 64 << 10;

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

/// Prints a long text in pieces of whole lines. `escape` makes each safe for a terminal.
pub(crate) fn print_piecewise(
    escape: fn(&str) -> String,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    struct Pieces(Vec<u8>, fn(&str) -> String);

    impl Write for Pieces {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.extend_from_slice(bytes);
            if self.0.len() >= PIECE_BYTES && bytes.ends_with(b"\n") {
                self.flush()?;
            }
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            print_text(&self.1(&String::from_utf8_lossy(&std::mem::take(
                &mut self.0,
            ))))
        }
    }

    let mut pieces = Pieces(Vec::new(), escape);
    write(&mut pieces)?;
    pieces.flush()
}

pub(crate) fn print_message(message: fmt::Arguments<'_>) {
    CAPTURED.with_borrow_mut(|captured| match captured {
        Some(captured) => captured.stderr.extend(strip_str(&message.to_string())),
        None => anstream::eprint!("{message}"),
    });
}
