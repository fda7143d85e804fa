//! Keeps a call's access token from the client if the server repeats it, as some errors do.

use bytes::Bytes;

use crate::protocol::response::AccessToken;

/// So much of the signature passes, so that no chunk has to be held back. The rest cannot be
/// guessed.
const PASSING_BYTES: usize = 12;

/// Overwrites a token's signature in a stream.
#[derive(Debug)]
pub(super) struct TokenMask {
    /// With the dot before it. No other byte is one, so a match can begin only there.
    signature: Vec<u8>,
    matched: usize,
}

impl TokenMask {
    pub(super) fn new(token: &AccessToken) -> Self {
        let signature = token.0.rsplit('.').next().unwrap_or_default();
        Self {
            signature: format!(".{signature}").into_bytes(),
            matched: 0,
        }
    }

    pub(super) fn apply(&mut self, chunk: &[u8]) -> Bytes {
        let mask = |&byte: &u8| {
            self.matched = if self.signature.get(self.matched) == Some(&byte) {
                self.matched + 1
            } else {
                usize::from(byte == b'.')
            };
            if self.matched > PASSING_BYTES {
                b'x'
            } else {
                byte
            }
        };
        chunk.iter().map(mask).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_is_masked_wherever_the_stream_is_cut() {
        let token = "head.claims.0123456789abcdefghij";
        let text = format!("a.0123 ..0123456789 {token}{token} end.");
        let expected = text.replace("bcdefghij", "xxxxxxxxx");

        for cut in 0..text.len() {
            let mut mask = TokenMask::new(&AccessToken(token.to_owned()));
            let chunks = [&text[..cut], &text[cut..]].map(|chunk| mask.apply(chunk.as_bytes()));
            assert_eq!(chunks.concat(), expected.as_bytes(), "{cut}");
        }
    }
}
