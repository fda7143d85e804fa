//! JSON objects with their line numbers, for input that is resumed by line after a failure.

use std::io::{BufReader, Read};

use anyhow::{Context as _, Result, bail, ensure};
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use serde_json::Value;

use super::documents::{Document, DocumentContent, JsonSplitter};

/// Yields each object with the number of its last line, as soon as that line has arrived. An error
/// has the line where its object begins.
pub(crate) struct JsonValues<R> {
    splitter: JsonSplitter<BufReader<DecodeReaderBytes<R, Vec<u8>>>>,
    last_line: u64,
}

impl<R: Read> JsonValues<R> {
    /// An object that has no end after `bytes_max` is an error.
    pub(crate) fn new(input: R, bytes_max: usize) -> Self {
        let text = DecodeReaderBytesBuilder::new()
            .utf8_passthru(true)
            .strip_bom(true)
            .build(input);
        Self {
            splitter: JsonSplitter::new(BufReader::new(text), bytes_max),
            last_line: 0,
        }
    }

    fn parse(&self, document: Document) -> Result<Value> {
        let DocumentContent::Json(text) = document.content? else {
            bail!("it is not JSON")
        };
        ensure!(
            document.line > self.last_line,
            "a second event begins in this line: start each on a new one"
        );
        serde_json::from_slice(&proofline_traces::replace_lone_surrogates(text.as_bytes()))
            .context("the event that begins here is not valid JSON")
    }
}

impl<R: Read> Iterator for JsonValues<R> {
    type Item = (u64, Result<Value>);

    fn next(&mut self) -> Option<Self::Item> {
        let document = match self.splitter.next().transpose()? {
            Ok(document) => document,
            Err(error) => return Some((self.splitter.line_number(), Err(error))),
        };

        let first_line = document.line;
        let value = self.parse(document);
        self.last_line = self.splitter.line_number();

        let line = if value.is_ok() {
            self.last_line
        } else {
            first_line
        };
        Some((line, value))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(text: &str) -> Vec<(u64, Result<Value, String>)> {
        JsonValues::new(text.as_bytes(), 100)
            .map(|(line, value)| (line, value.map_err(|error| format!("{error:#}"))))
            .collect()
    }

    #[test]
    fn object_has_the_number_of_its_last_line() {
        let text = "\u{feff}{\"a\": [1, 2]}\r\n\r\n{\"b\":\n\"x y\"}";
        assert_eq!(
            read(text),
            [
                (1, Ok(json!({ "a": [1, 2] }))),
                (4, Ok(json!({ "b": "x y" })))
            ]
        );
    }

    #[test]
    fn error_names_first_line_of_its_object() {
        let endless = format!("{{\"a\": [{}", "1,\n".repeat(1_000));
        for (second, message) in [
            ("{\"a\": [\n", "ends in the middle"),
            ("{\"a\":\n oops}", "not valid JSON"),
            ("plain text", "no JSON object"),
            (endless.as_str(), "no end"),
        ] {
            let (line, value) = read(&format!("{{}}\n{second}")).remove(1);
            assert!(
                line == 2 && value.clone().unwrap_err().contains(message),
                "{line}: {value:?}"
            );
        }
        assert!(
            read("{}{}")
                .remove(1)
                .1
                .unwrap_err()
                .contains("a second event")
        );
    }
}
