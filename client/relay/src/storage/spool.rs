//! Telemetry documents on disk. They hold prompts and secrets as they arrived, so each is encrypted
//! under a key that is destroyed with it.

use std::{
    collections::{BTreeSet, HashMap},
    io,
    path::Path,
};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use parking_lot::Mutex;
use proofline_client::{RecordId, SealedStore, SealingKey};
use proofline_traces::{
    DocumentError, ExporterId, InputPosition, ParsedDocument, Span, read_json, read_protobuf,
};
use prost::Message as _;

use crate::{
    clock::now_s,
    identity::caller::{Caller, has},
};

/// The encoding of an OTLP document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OtlpEncoding {
    Json,
    Protobuf,
}

/// A telemetry document on disk, with its caller's configuration at the time.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SpooledDocument {
    #[prost(string, tag = "1")]
    pub(crate) caller: String,
    #[prost(string, optional, tag = "2")]
    pub(crate) person: Option<String>,
    #[prost(string, tag = "3")]
    pub(crate) issuer: String,
    #[prost(string, optional, tag = "4")]
    pub(crate) agent: Option<String>,
    /// The agents that it may name.
    #[prost(string, repeated, tag = "5")]
    pub(crate) agents: Vec<String>,
    #[prost(bool, tag = "6")]
    pub(crate) is_json: bool,
    #[prost(uint64, tag = "7")]
    pub(crate) received_s: u64,
    /// Encrypted on disk, under the key that [`DocumentKeys`] has for the document's number.
    #[prost(bytes = "bytes", tag = "8")]
    pub(crate) body: Bytes,
    /// What the ids of its agents end in.
    #[prost(string, tag = "9")]
    pub(crate) agent_suffix: String,
    #[prost(bool, tag = "10")]
    pub(crate) is_workload: bool,
}

/// How many records of a document were rejected, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RejectedRecords {
    pub(crate) count: u64,
    pub(crate) why: String,
}

impl SpooledDocument {
    pub(crate) fn new(caller: &Caller, form: OtlpEncoding, body: Bytes) -> Self {
        Self {
            caller: caller.name().to_owned(),
            person: caller.default_subject().map(str::to_owned),
            issuer: caller.issuer().to_owned(),
            agent: caller.only_agent().map(str::to_owned),
            agents: caller.agents().to_vec(),
            is_json: form == OtlpEncoding::Json,
            received_s: now_s(),
            body,
            agent_suffix: caller.suffix().to_owned(),
            is_workload: caller.is_workload(),
        }
    }

    /// Reads the spans whose agents the caller may name, and who sent them.
    pub(crate) fn read(
        &self,
    ) -> Result<(Vec<Span>, BTreeSet<ExporterId>, RejectedRecords), DocumentError> {
        let ParsedDocument {
            spans,
            troubles,
            instances,
            ..
        } = if self.is_json {
            read_json(
                &String::from_utf8_lossy(&self.body),
                InputPosition::default(),
            )?
        } else {
            read_protobuf(&self.body, InputPosition::default())?
        };

        let why = troubles
            .first()
            .map(|trouble| format!("{}: {}", trouble.span, trouble.fault))
            .unwrap_or_default();
        let mut refused = RejectedRecords {
            count: troubles.len() as u64,
            why,
        };

        let without_service = |mut span: Span| {
            if self.agent.is_some() {
                span.forget_service();
            }
            span
        };
        let is_permitted = |span: &Span| {
            let acts_as_own = self.agent.is_some() && span.sub_agent().is_some();
            let foreign = span
                .agent()
                .filter(|agent| !acts_as_own && !has(&self.agents, agent));
            if let Some(agent) = &foreign {
                refused.count += 1;
                refused.why = format!(
                    "caller {:?} may not name the agent {agent:?}: `agents` in the relay's \
                     configuration",
                    self.caller
                );
            }
            foreign.is_none()
        };

        let spans = spans
            .into_iter()
            .map(without_service)
            .filter(is_permitted)
            .collect();
        Ok((spans, instances, refused))
    }
}

/// The keys of the spooled documents, by document number.
#[derive(Debug)]
pub(crate) struct DocumentKeys {
    store: SealedStore,
    keys: Mutex<HashMap<u64, (RecordId, SealingKey)>>,
}

impl DocumentKeys {
    pub(crate) fn open(directory: &Path) -> Result<Self> {
        let mut keys = HashMap::new();
        let mut unused = Vec::new();
        let found = |id, number: Option<u64>, key: Vec<u8>| match number
            .zip(SealingKey::from_bytes(&key))
        {
            Some((number, key)) => {
                unused.extend(keys.insert(number, (id, key)).map(|(earlier, _)| earlier))
            }
            None => unused.push(id),
        };
        let store = SealedStore::open(directory, found)
            .with_context(|| format!("cannot open {}", directory.display()))?;

        for id in unused {
            store.remove(id);
        }
        Ok(Self {
            store,
            keys: Mutex::new(keys),
        })
    }

    pub(crate) fn damaged_records(&self) -> u64 {
        self.store.damaged_records()
    }

    /// Encrypts a document, and returns its row. [`Self::sync`] must follow before the row is
    /// written.
    pub(crate) fn seal(&self, number: u64, document: &SpooledDocument) -> io::Result<Vec<u8>> {
        let mut body = document.body.to_vec();
        let key = SealingKey::seal(&mut body)?;

        let id = self.store.put(Some(number), key.as_bytes().to_vec());
        if let Some((earlier, _)) = self.keys.lock().insert(number, (id, key)) {
            self.store.remove(earlier);
        }

        let sealed = SpooledDocument {
            body: body.into(),
            ..document.clone()
        };
        Ok(sealed.encode_to_vec())
    }

    /// Encrypts the row of a document that release 0.2.0 wrote.
    pub(crate) fn seal_legacy(&self, number: u64, row: &[u8]) -> Result<Vec<u8>> {
        Ok(self.seal(
            number,
            &SpooledDocument::decode(row).context("a document of telemetry is damaged")?,
        )?)
    }

    /// Makes all keys durable.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        let ids = self.keys.lock().values().map(|(id, _)| *id).collect();
        self.store.sync(ids).await
    }

    /// Makes one document's key durable.
    pub(crate) async fn sync_key(&self, number: u64) -> io::Result<()> {
        let id = self.keys.lock().get(&number).map(|(id, _)| *id);
        self.store.sync(id.into_iter().collect()).await
    }

    /// Decrypts the row of a document; `None` if its key is gone.
    pub(crate) fn unseal(&self, number: u64, row: &[u8]) -> Result<Option<SpooledDocument>> {
        let sealed = SpooledDocument::decode(row).context("a document of telemetry is damaged")?;
        let body = self
            .keys
            .lock()
            .get(&number)
            .and_then(|(_, key)| key.open(sealed.body.to_vec()));
        Ok(body.map(|body| SpooledDocument {
            body: body.into(),
            ..sealed
        }))
    }

    pub(crate) fn destroy(&self, number: u64) {
        if let Some((id, _)) = self.keys.lock().remove(&number) {
            self.store.remove(id);
        }
    }

    /// Destroys the keys that a crash left without a document.
    pub(crate) fn retain(&self, numbers: &BTreeSet<u64>) {
        self.keys
            .lock()
            .extract_if(|number, _| !numbers.contains(number))
            .for_each(|(_, (id, _))| self.store.remove(id));
    }
}
