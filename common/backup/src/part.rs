//! The large objects of a backup. Each is one protobuf message, compressed with gzip.

use std::io::{self, Read as _, Write as _};

use bytes::Bytes;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use proofline_proto::{logs, v1};
use prost::Message;

use crate::Objects;

/// Higher levels save little on entries, most of which are hashes.
const LEVEL: Compression = Compression::new(2);
/// The digits of a digest in a name.
const NAME_DIGITS: usize = 16;

/// Consecutive entries of one log. It never ends inside a batch.
#[derive(Clone, PartialEq, Message)]
pub struct Segment {
    /// Their exact bytes.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub entries: Vec<Bytes>,
    /// The signature of each batch, in order.
    #[prost(message, repeated, tag = "2")]
    pub statements: Vec<v1::BatchStatement>,
    /// The facts of each event with a finding of a rule.
    #[prost(message, repeated, tag = "3")]
    pub facts: Vec<v1::IndexedEntry>,
}

/// Some of the rows from which a log begins.
#[derive(Clone, PartialEq, Message)]
pub struct StatePart {
    /// Without paths: a restore checks them all at once.
    #[prost(message, repeated, tag = "1")]
    pub rows: Vec<v1::InheritedRow>,
}

/// A manifest's record of an object.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PartRef {
    /// The name of the object.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its size.
    #[prost(uint64, tag = "2")]
    pub size: u64,
    /// BLAKE3 of the object.
    #[prost(bytes = "vec", tag = "3")]
    pub digest: Vec<u8>,
    /// BLAKE3 of the message in it.
    #[prost(bytes = "vec", tag = "4")]
    pub content_digest: Vec<u8>,
    /// For a segment, the index of its first entry.
    #[prost(uint64, tag = "5")]
    pub first: u64,
    /// For a segment, the index after its last entry.
    #[prost(uint64, tag = "6")]
    pub next: u64,
    /// The run that last wrote it, or read it and found it intact.
    #[prost(uint64, tag = "7")]
    pub checked_in_run: u64,
    /// Whether a run found it damaged or missing, and could not repair it.
    #[prost(bool, tag = "8")]
    pub is_damaged: bool,
}

impl PartRef {
    /// Returns how the name of a segment begins, given its first entry.
    pub fn segment_stem(first: u64) -> String {
        format!(
            "segments/{}/{:012}",
            logs::log_of(first),
            logs::within(first)
        )
    }

    /// Stores a message under a name that begins with `stem`. An equal object of an interrupted or
    /// concurrent run is used again, and a damaged one is left as it is.
    pub fn write(objects: &dyn Objects, stem: &str, message: &impl Message) -> io::Result<Self> {
        let content = message.encode_to_vec();
        let mut encoder = GzEncoder::new(Vec::new(), LEVEL);
        encoder.write_all(&content)?;
        let object = Bytes::from(encoder.finish()?);

        let digest = blake3::hash(&object);
        let first_name = format!("{stem}-{:.NAME_DIGITS$}", digest.to_hex());
        let mut name = first_name.clone();
        for attempt in 1_u64.. {
            if objects.create(&name, object.clone())?
                || objects.get(&name)?.is_some_and(|found| found == object)
            {
                break;
            }
            name = format!("{first_name}-{attempt}");
        }

        Ok(Self {
            name,
            size: object.len() as u64,
            digest: digest.as_bytes().to_vec(),
            content_digest: blake3::hash(&content).as_bytes().to_vec(),
            ..Self::default()
        })
    }

    /// Returns whether a message is the one that was stored.
    pub fn is_of(&self, message: &impl Message) -> bool {
        blake3::hash(&message.encode_to_vec()) == self.content_digest[..]
    }

    /// Reads the object; `None` if it is missing or damaged.
    pub fn intact(&self, objects: &dyn Objects) -> io::Result<Option<Bytes>> {
        let object = objects.get(&self.name)?;
        Ok(object.filter(|object| blake3::hash(object) == self.digest[..]))
    }

    /// Reads the message; `None` if the object is missing or damaged.
    pub fn try_read<T: Message + Default>(&self, objects: &dyn Objects) -> io::Result<Option<T>> {
        let decode = |object: Bytes| {
            let mut content = Vec::new();
            GzDecoder::new(&object[..]).read_to_end(&mut content).ok()?;
            T::decode(Bytes::from(content)).ok()
        };
        Ok(self.intact(objects)?.and_then(decode))
    }

    /// Reads the message.
    ///
    /// # Errors
    /// When the storage fails, or the object is missing or damaged.
    pub fn read<T: Message + Default>(&self, objects: &dyn Objects) -> io::Result<T> {
        self.try_read(objects)?
            .ok_or_else(|| self.unusable(objects))
    }

    /// Reads a segment, which must have the entries that this record names.
    pub fn read_segment(&self, objects: &dyn Objects) -> io::Result<Segment> {
        let segment: Segment = self.read(objects)?;
        if self.first.checked_add(segment.entries.len() as u64) == Some(self.next) {
            Ok(segment)
        } else {
            Err(self.unusable(objects))
        }
    }

    fn unusable(&self, objects: &dyn Objects) -> io::Error {
        let message = format!(
            "{} of {objects} is damaged or missing{}",
            self.name,
            objects.deletion_hint()
        );
        io::Error::new(io::ErrorKind::InvalidData, message)
    }
}
