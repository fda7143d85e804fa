//! An incremental parser of server-sent events. The proxy inspects their data without delaying the
//! stream.

/// The rest of a longer line, or of an event with more data, is not inspected.
const LINE_BYTES_MAX: usize = 24 << 20;

/// The parser state of one event stream.
#[derive(Debug, Default)]
pub(super) struct SseParser {
    line: Vec<u8>,
    data: Vec<u8>,
    is_after_cr: bool,
    /// The client may ask for the rest of the stream on another connection.
    pub(super) is_resumable: bool,
}

impl SseParser {
    /// Parses the next bytes, and returns the data of the events that they complete.
    pub(super) fn read(&mut self, bytes: &[u8]) -> Vec<Vec<u8>> {
        let mut ended = Vec::new();
        for &byte in bytes {
            // A return and a newline end one line, not two.
            let is_same_end = byte == b'\n' && self.is_after_cr;
            self.is_after_cr = byte == b'\r';
            match byte {
                b'\n' if is_same_end => {}
                b'\r' | b'\n' => ended.extend(self.end_line()),
                _ if self.line.len() < LINE_BYTES_MAX => self.line.push(byte),
                _ => {}
            }
        }
        ended
    }

    /// Returns the bytes that it holds of an event that has not ended.
    pub(super) fn pending_bytes(&self) -> usize {
        self.line.len() + self.data.len()
    }

    /// An empty line ends an event.
    fn end_line(&mut self) -> Option<Vec<u8>> {
        let line = std::mem::take(&mut self.line);
        if line.is_empty() {
            let data = std::mem::take(&mut self.data);
            return (!data.is_empty()).then_some(data);
        }

        self.is_resumable |= line.starts_with(b"id:");
        if let Some(data) = line.strip_prefix(b"data:")
            && self.data.len() < LINE_BYTES_MAX
        {
            if !self.data.is_empty() {
                self.data.push(b'\n');
            }
            self.data
                .extend_from_slice(data.strip_prefix(b" ").unwrap_or(data));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_without_an_end_is_bounded() {
        let line = format!("data: {}", "x".repeat(1 << 20));
        let mut events = SseParser::default();
        for _ in 0..40 {
            events.line = line.clone().into_bytes();
            assert_eq!(events.end_line(), None);
        }
        assert!(events.data.len() < LINE_BYTES_MAX + line.len());
    }

    #[test]
    fn events_parse_with_any_chunks_and_line_ends() {
        let stream = ": hello\n\
                      id: 1\n\
                      data:\n\n\
                      event: message\n\
                      data: {\"id\":\n\
                      data: 1}\n\n\
                      data: 2\n\n\
                      data: cut";
        for end in ["\n", "\r\n", "\r"] {
            let stream = stream.replace('\n', end);
            for size in [1, 2, 7, stream.len()] {
                let mut events = SseParser::default();
                let found: Vec<_> = stream
                    .as_bytes()
                    .chunks(size)
                    .flat_map(|chunk| events.read(chunk))
                    .collect();
                assert_eq!(
                    found,
                    [b"{\"id\":\n1}".to_vec(), b"2".to_vec()],
                    "{end:?} {size}"
                );
                assert!(events.is_resumable);
            }
        }
    }
}
