//! Input files of an import: opened and decompressed ([`files`]), and split into documents
//! ([`documents`]). A separate thread reads, so stalled input blocks nothing else.

mod documents;
mod files;
mod values;

use std::{
    fmt,
    path::{Path, PathBuf},
    thread,
};

use anyhow::Result;
use proofline_traces::InputPosition;
use tokio::sync::mpsc;

use self::documents::Documents;
pub(crate) use self::{
    documents::{Damage, DocumentContent, Layout},
    files::expand,
    values::JsonValues,
};

/// Documents that are read ahead. They may be long.
const READ_AHEAD: usize = 4;

type Parse<D> = fn(DocumentContent, InputPosition) -> Result<D>;

/// A part of the input that produced no event.
#[derive(Clone, Debug)]
pub(crate) struct InputProblem {
    pub(crate) file: String,
    /// 0 for the whole file.
    pub(crate) line: u64,
    /// The span, when only it is wrong.
    pub(crate) span: String,
    pub(crate) reason: String,
}

impl fmt::Display for InputProblem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = if self.line > 0 {
            format!(":{}", self.line)
        } else {
            String::new()
        };
        let span = if self.span.is_empty() {
            String::new()
        } else {
            format!("span {}: ", self.span)
        };
        write!(out, "{}{line}: {span}{}", self.file, self.reason)
    }
}

/// A message from the reader thread.
pub(crate) enum InputItem<D> {
    Document {
        number: u64,
        place: InputPosition,
        document: Result<D>,
    },
    /// A file has ended, or cannot be read any further.
    End { file: usize, ended: Result<()> },
}

/// Names one of the files for a person.
pub(crate) fn name(files: &[PathBuf], file: usize) -> String {
    files.get(file).map_or_else(String::new, |path| {
        if path == Path::new("-") {
            "standard input".to_owned()
        } else {
            path.display().to_string()
        }
    })
}

/// Begins to read and parse the documents of files.
pub(crate) fn read<D: Send + 'static>(
    files: &[PathBuf],
    layout: Layout,
    parse: Parse<D>,
) -> Result<mpsc::Receiver<InputItem<D>>> {
    let (sender, input) = mpsc::channel(READ_AHEAD);
    let files = files.to_owned();
    // Not a task of the runtime: the end of the program does not wait for a read that may never
    // return.
    thread::Builder::new()
        .name("input".to_owned())
        .spawn(move || {
            let mut number = 0;
            for (file, path) in files.iter().enumerate() {
                let ended = read_file(path, file, &mut number, layout, parse, &sender);
                if sender
                    .blocking_send(InputItem::End { file, ended })
                    .is_err()
                {
                    break;
                }
            }
        })?;
    Ok(input)
}

fn read_file<D>(
    path: &Path,
    file: usize,
    number: &mut u64,
    layout: Layout,
    parse: Parse<D>,
    sender: &mpsc::Sender<InputItem<D>>,
) -> Result<()> {
    let mut documents = Documents::new(files::open(path)?, layout);
    while let Some(document) = documents.next()? {
        *number += 1;
        let place = InputPosition {
            file: u32::try_from(file)?,
            line: document.line,
        };
        let document = document.content.and_then(|content| parse(content, place));
        if sender
            .blocking_send(InputItem::Document {
                number: *number,
                place,
                document,
            })
            .is_err()
        {
            break;
        }
    }
    Ok(())
}
