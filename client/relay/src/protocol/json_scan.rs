//! Follows the structure of JSON text without parsing it, in constant memory.

/// Of every request: each parsed value costs some hundred bytes on its way to the log, and takes
/// two in the text.
pub(crate) const VALUES_MAX: usize = 500_000;

#[derive(Default)]
pub(crate) struct JsonScanner {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// The values so far, with an empty list or object counted twice.
    pub(crate) values: usize,
}

impl JsonScanner {
    pub(crate) fn step(&mut self, byte: u8) {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b'{' | b'[' => (self.depth, self.values) = (self.depth + 1, self.values + 1),
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            b',' => self.values += 1,
            _ => {}
        }
    }

    /// Returns whether the next byte is directly in the outermost object, and in no string.
    pub(crate) fn is_top_level(&self) -> bool {
        self.depth == 1 && !self.is_in_string
    }
}

pub(crate) fn has_too_many_values(json: &[u8]) -> bool {
    let mut scanner = JsonScanner::default();
    json.len() > VALUES_MAX
        && json.iter().any(|byte| {
            scanner.step(*byte);
            scanner.values > VALUES_MAX
        })
}
