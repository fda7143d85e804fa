//! Splits a file into documents: one per line, multi-line, in an array, or concatenated.

use std::io::{BufRead, Read as _};

use anyhow::{Context as _, Result, anyhow, bail};
use thiserror::Error;

use super::files::{FileContents, decompress};

/// Longest document that is read. The buffer that finds a longer one grows to 256 MiB.
const DOCUMENT_BYTES_MAX: usize = 200 << 20;
/// Longest record of a log. A parsed one takes many times its size.
const RECORD_BYTES_MAX: usize = 16 << 20;
/// A longer line is read in pieces, so that a file without line ends cannot fill the memory.
const PIECE_BYTES: u64 = 1 << 20;
/// How much of the first line of a document is compared with later lines.
const ALIKE: usize = 12;

/// How a text holds its documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    Json,
    /// A line may begin with a time or a host, and an envelope's list is read record by record.
    AuditLog,
}

/// A document, or the error at its position.
pub(super) struct Document {
    /// Line, or number of the message, where it begins.
    pub(super) line: u64,
    pub(super) content: Result<DocumentContent>,
}

/// The error of a text that was a JSON document once.
#[derive(Debug, Error)]
#[error("{reason}")]
pub(crate) struct Damage {
    reason: String,
    /// What is left of it, if anything.
    pub(crate) remains: Vec<u8>,
}

impl Damage {
    pub(crate) fn error(reason: impl Into<String>, remains: impl Into<Vec<u8>>) -> anyhow::Error {
        anyhow::Error::new(Self {
            reason: reason.into(),
            remains: remains.into(),
        })
    }
}

pub(crate) enum DocumentContent {
    Json(String),
    Protobuf(Vec<u8>),
}

/// Iterates over the documents of a file. An error ends the file; a problem in one document is
/// returned in that document.
pub(super) enum Documents {
    Texts(JsonSplitter<Box<dyn BufRead>>),
    Message(Option<Box<dyn BufRead>>),
    Messages {
        input: Box<dyn BufRead>,
        number: u64,
    },
}

impl Documents {
    pub(super) fn new(contents: FileContents, layout: Layout) -> Self {
        match contents {
            // A log that begins with an empty line looks like a message.
            FileContents::Text(input) | FileContents::Message(input)
                if layout == Layout::AuditLog =>
            {
                Self::Texts(JsonSplitter {
                    layout,
                    ..JsonSplitter::new(input, RECORD_BYTES_MAX)
                })
            }
            FileContents::Text(input) => Self::Texts(JsonSplitter::new(input, DOCUMENT_BYTES_MAX)),
            FileContents::Message(input) => Self::Message(Some(input)),
            FileContents::Messages(input) => Self::Messages { input, number: 0 },
        }
    }

    pub(super) fn next(&mut self) -> Result<Option<Document>> {
        match self {
            Self::Texts(texts) => texts.next(),
            Self::Message(input) => {
                let Some(input) = input.take() else {
                    return Ok(None);
                };
                let mut bytes = Vec::new();
                input
                    .take(DOCUMENT_BYTES_MAX as u64 + 1)
                    .read_to_end(&mut bytes)?;
                check_length(bytes.len())?;
                Ok(Some(Document {
                    line: 1,
                    content: Ok(DocumentContent::Protobuf(bytes)),
                }))
            }
            Self::Messages { input, number } => {
                *number += 1;
                next_message(input).map(|bytes| {
                    bytes.map(|bytes| Document {
                        line: *number,
                        content: decompress(bytes).and_then(detect_content),
                    })
                })
            }
        }
    }
}

fn next_message(input: &mut dyn BufRead) -> Result<Option<Vec<u8>>> {
    if input.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut length = [0; 4];
    input
        .read_exact(&mut length)
        .context("it ends in the middle of a length")?;
    let length = u32::from_be_bytes(length) as usize;
    check_length(length)?;
    let mut bytes = Vec::new();
    input.take(length as u64).read_to_end(&mut bytes)?;
    if bytes.len() < length {
        Err(anyhow!("it ends in the middle of a message"))
    } else {
        Ok(Some(bytes))
    }
}

fn check_length(bytes: usize) -> Result<()> {
    if bytes > DOCUMENT_BYTES_MAX {
        bail!("a document has more than {DOCUMENT_BYTES_MAX} bytes")
    } else {
        Ok(())
    }
}

fn detect_content(bytes: Vec<u8>) -> Result<DocumentContent> {
    match bytes.trim_ascii_start().first() {
        Some(b'{' | b'[') => Ok(DocumentContent::Json(String::from_utf8(bytes)?)),
        _ => Ok(DocumentContent::Protobuf(bytes)),
    }
}

/// JSON objects in a text. Lists around them, commas between them and empty lines do not matter.
pub(super) struct JsonSplitter<R> {
    input: R,
    /// Size limit of an object.
    bytes_max: usize,
    /// The current line, or a piece of it.
    line: Vec<u8>,
    /// Whether `line` continues the piece before it.
    is_continuation: bool,
    /// Offset in the current line.
    at: usize,
    number: u64,
    /// Whether the rest of a broken document is still to be skipped. That waits for input, so its
    /// error is returned first.
    must_skip: bool,

    layout: Layout,
    /// The line of the envelope whose list is being read.
    envelope: Option<u64>,
    /// The indentation of the line in which the current record began.
    indent: usize,
}

impl<R: BufRead> JsonSplitter<R> {
    pub(super) fn new(input: R, bytes_max: usize) -> Self {
        Self {
            input,
            bytes_max,
            line: Vec::new(),
            is_continuation: false,
            at: 0,
            number: 0,
            must_skip: false,
            layout: Layout::Json,
            envelope: None,
            indent: 0,
        }
    }

    /// Returns the number of the line that was read last.
    pub(super) fn line_number(&self) -> u64 {
        self.number
    }

    fn next_line(&mut self) -> Result<bool> {
        self.is_continuation = self.line.len() as u64 == PIECE_BYTES && !self.line.ends_with(b"\n");
        self.number += u64::from(!self.is_continuation);

        self.line.clear();
        self.at = 0;
        (&mut self.input)
            .take(PIECE_BYTES)
            .read_until(b'\n', &mut self.line)?;
        Ok(!self.line.is_empty())
    }

    fn line_begins_object(&self) -> bool {
        let is_as_indented = self
            .line
            .get(..=self.indent)
            .is_some_and(|it| it.trim_ascii_start() == b"{");
        !self.is_continuation
            && (self.line.first() == Some(&b'{')
                || is_as_indented
                || self.prefix_length().is_some())
    }

    /// Returns the length of the text that a logger has put before the line's record. One with a
    /// quotation mark is the rest of a cut record, unless that is in syslog's brackets.
    fn prefix_length(&self) -> Option<usize> {
        if self.layout == Layout::Json || self.is_continuation {
            return None;
        }

        let length = self.line.windows(2).position(|pair| pair == b"{\"")?;
        let prefix = self.line.get(..length)?;
        let is_json = prefix.contains(&b'"') && !prefix.starts_with(b"<");
        (!is_json && prefix.iter().any(u8::is_ascii_alphanumeric)).then_some(length)
    }

    fn rest(&self) -> &[u8] {
        self.line.get(self.at..).unwrap_or_default()
    }

    pub(super) fn next(&mut self) -> Result<Option<Document>> {
        if std::mem::take(&mut self.must_skip) {
            self.skip()?;
        }
        loop {
            let between = |byte: &u8| byte.is_ascii_whitespace() || b",[\x1e".contains(byte);
            self.at += self.rest().iter().take_while(|byte| between(byte)).count();
            match self.rest().first().copied() {
                Some(b']') if self.envelope.is_none() => self.at += 1,
                Some(b'{' | b']') => {
                    if let Some(document) = self.object()? {
                        return Ok(Some(document));
                    }
                }
                Some(_) if self.prefix_length() > Some(self.at) => {
                    self.at = self.prefix_length().unwrap_or(self.at)
                }
                Some(_) => {
                    let document = Document {
                        line: self.number,
                        content: Err(no_object(self.rest())),
                    };
                    self.pass_over_text();
                    return Ok(Some(document));
                }
                None if self.next_line()? => (),
                None => {
                    let cut = |line| Document {
                        line,
                        content: Err(Damage::error("its list of records has no end", "")),
                    };
                    return Ok(self.envelope.take().map(cut));
                }
            }
        }
    }

    /// Leaves text that is no object. In a log, each such line or element is a problem of its own.
    fn pass_over_text(&mut self) {
        let next_element = self.rest().iter().position(|byte| b"{]".contains(byte));
        match next_element {
            Some(distance) if self.envelope.is_some() => self.at += distance,
            _ if self.layout == Layout::AuditLog && self.line.ends_with(b"\n") => {
                self.at = self.line.len()
            }
            _ => self.must_skip = true,
        }
    }

    /// Skips a broken document, up to the next line that begins an object.
    fn skip(&mut self) -> Result<()> {
        while self.next_line()? && !self.line_begins_object() {}

        // The end of a list may have been among those lines.
        self.envelope = self.envelope.filter(|_| !self.line.is_empty());
        Ok(())
    }

    /// Reads an object. Returns `None` for the parts of an envelope before and after its list.
    fn object(&mut self) -> Result<Option<Document>> {
        let line = self.number;
        let mut object = Vec::new();
        let mut scan = ObjectScanner::default();

        let ends_list = self.rest().starts_with(b"]");
        if ends_list {
            self.envelope = None;
            scan.depth = 2;
        }
        if self.layout == Layout::AuditLog {
            self.indent = self
                .line
                .iter()
                .take_while(|it| it.is_ascii_whitespace())
                .count();
        }
        loop {
            let taken = scan.take(self.rest());
            object.extend_from_slice(self.rest().get(..taken).unwrap_or_default());
            self.at += taken;
            if scan.is_whole() {
                let content = String::from_utf8(object)
                    .map(DocumentContent::Json)
                    .map_err(|error| Damage::error(error.to_string(), error.into_bytes()));
                return Ok((!ends_list).then_some(Document { line, content }));
            }
            if self.layout == Layout::AuditLog && scan.has_opened_list && is_envelope(&object) {
                self.envelope = Some(line);
                return Ok(None);
            }
            if !self.rest().is_empty() {
                continue;
            }

            let is_cut = scan.is_in_text;
            let has_next = self.next_line()?;
            let broken = match () {
                () if object.len() > self.bytes_max => {
                    format!("it has no end within the limit of {} bytes", self.bytes_max)
                }
                () if !has_next => "it ends in the middle".to_owned(),
                () if self.is_continuation => continue,
                () if is_cut || self.begins_another(&object) => {
                    "its line ends in the middle".to_owned()
                }
                () => continue,
            };
            self.must_skip = has_next && !self.line_begins_object();
            self.envelope = self.envelope.filter(|_| has_next);
            return Ok(Some(Document {
                line,
                content: Err(Damage::error(broken, object)),
            }));
        }
    }

    /// Tells whether the line begins the next document, although the one before has no end.
    fn begins_another(&self, object: &[u8]) -> bool {
        let before = object.trim_ascii_end().last();
        let is_alike = object
            .get(..ALIKE)
            .is_some_and(|begins| !begins.contains(&b'\n') && self.line.starts_with(begins));
        // The records of a log begin in many ways, and each has one line.
        let is_one_line = before != Some(&b'[') && !object.trim_ascii_end().contains(&b'\n');
        let is_record =
            self.layout == Layout::AuditLog && (is_one_line || self.prefix_length().is_some());
        self.line_begins_object()
            && (is_alike || is_record || before.is_none_or(|byte| !b"[,:".contains(byte)))
    }
}

/// Returns the error of a text where an object should begin. It may be the end of a cut one.
fn no_object(text: &[u8]) -> anyhow::Error {
    let begins = String::from_utf8_lossy(text);
    let begins: String = begins.trim_end().chars().take(40).collect();
    let reason = format!("it is no JSON object: {begins:?}");

    // An object that follows is read by itself.
    let remains = text.split(|byte| *byte == b'{').next().unwrap_or(text);
    if remains.windows(2).any(|it| it == b"\":" || it == b"\"}") {
        Damage::error(reason, text)
    } else {
        anyhow!(reason)
    }
}

/// Returns whether the beginning of an object ends with the bracket of a list of records.
fn is_envelope(beginning: &[u8]) -> bool {
    let name = beginning.rsplit(|byte| *byte == b'"').nth(1);
    let has = |member: &[u8]| beginning.windows(member.len()).any(|it| it == member);

    // A pipeline may add any member to an OCSF event.
    proofline_targets::LIST_MEMBERS
        .iter()
        .any(|it| Some(it.as_bytes()) == name)
        && !has(b"\"class_uid\"")
}

/// Finds the end of an object.
#[derive(Default)]
struct ObjectScanner {
    depth: usize,
    is_in_text: bool,
    is_escaped: bool,
    /// It has paused after the bracket of a list that is a member of the object.
    has_opened_list: bool,
}

impl ObjectScanner {
    fn is_whole(&self) -> bool {
        self.depth == 0
    }

    /// Returns how many bytes belong to the object.
    fn take(&mut self, bytes: &[u8]) -> usize {
        self.has_opened_list = false;
        for (at, byte) in bytes.iter().enumerate() {
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_text => self.is_escaped = true,
                b'"' => self.is_in_text = !self.is_in_text,
                _ if self.is_in_text => (),
                b'[' if self.depth == 1 => {
                    self.depth = 2;
                    self.has_opened_list = true;
                    return at + 1;
                }
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' => {
                    self.depth = self.depth.saturating_sub(1);
                    if self.depth == 0 {
                        return at + 1;
                    }
                }
                _ => (),
            }
        }
        bytes.len()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing)]
mod tests {
    use super::{DocumentContent, JsonSplitter};

    fn read(text: &str) -> Vec<(u64, Result<String, String>)> {
        let mut texts = JsonSplitter::new(text.as_bytes(), 1_000);
        let mut read = Vec::new();
        while let Some(document) = texts.next().unwrap() {
            let content = document.content.map(|content| match content {
                DocumentContent::Json(text) => serde_json::from_str::<serde_json::Value>(&text)
                    .unwrap()
                    .to_string(),
                DocumentContent::Protobuf(_) => unreachable!(),
            });
            read.push((document.line, content.map_err(|error| error.to_string())));
        }
        read
    }

    #[test]
    fn endless_line_is_refused_at_the_limit() {
        let endless = std::io::Read::chain(&b"{\"a\": \""[..], std::io::repeat(b'x'));
        let mut texts = JsonSplitter::new(std::io::BufReader::new(endless), 1_000);

        let error = texts.next().unwrap().unwrap().content.err().unwrap();
        assert_eq!(
            error.to_string(),
            "it has no end within the limit of 1000 bytes"
        );
    }

    #[test]
    fn long_line_keeps_its_documents_and_its_number() {
        let document = r#"{"a":"{x"}"#;
        let count = 3 * super::PIECE_BYTES / 11;
        let line = format!("{document},").repeat(usize::try_from(count).unwrap());

        let read = read(&format!("[{line}]\n{document}"));
        assert_eq!(read.len() as u64, count + 1);
        assert!(
            read.iter()
                .all(|(_, content)| content.as_deref() == Ok(document))
        );
        assert_eq!([read[read.len() - 2].0, read[read.len() - 1].0], [1, 2]);
    }

    #[test]
    fn documents_parse_in_any_layout() {
        let clean = [
            Ok(r#"{"a":[{"b":"}{"}]}"#.to_owned()),
            Ok(r#"{"c":"x\"y"}"#.to_owned()),
        ];
        for text in [
            "{\"a\":[{\"b\":\"}{\"}]}\n{\"c\":\"x\\\"y\"}\n",
            "{\"a\":[{\"b\":\"}{\"}]}{\"c\":\"x\\\"y\"}",
            "[{\"a\":[{\"b\":\"}{\"}]},\r\n\r\n{\"c\":\"x\\\"y\"}]",
            "[\n  \
             {\n    \"a\": [\n\
             {\n\"b\": \"}{\"\n\
             }\n]\n  \
             },\n  \
             {\n    \"c\": \"x\\\"y\"\n  \
             }\n]\n",
        ] {
            assert_eq!(
                read(text)
                    .into_iter()
                    .map(|(_, content)| content)
                    .collect::<Vec<_>>(),
                clean,
                "{text:?}"
            );
        }
    }

    #[test]
    fn broken_line_loses_only_that_line() {
        let whole = r#"{"resourceSpans":[{"a":"b"}]}"#;
        for end in 1..whole.len() {
            let cut = &whole[..end];
            let read = read(&format!("{whole}\n{cut}\n{whole}\n"));
            let found: Vec<_> = read
                .iter()
                .filter(|(_, content)| content.is_ok())
                .map(|(line, _)| *line)
                .collect();
            assert_eq!(found, [1, 3], "{cut}: {read:?}");
            assert_eq!(read.len(), 3, "{cut}");
        }
        assert_eq!(read("plain text\nmore\n{\"a\":1}\n").len(), 2);
    }
}
