//! Keys that every node has as files: the log key, and those that sign for outlets. A node that
//! joins gets them from another one.
//!
//! They are in no log, snapshot or state, so only nodes ever have them. A requester signs with its
//! own node key, which must be registered and not retired.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use ed25519_dalek::{
    Signature, SigningKey, VerifyingKey,
    pkcs8::{DecodePrivateKey as _, EncodePrivateKey as _},
};
use proofline_proto::{
    peer::{GetSharedKeysRequest, GetSharedKeysResponse, SharedFile},
    v1::NodeKey,
};
use proofline_util::durable;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::storage::log_keys::key_pem;

/// Domain separation label of the request's signature.
const LABEL: &str = "proofline/shared-keys/v1";
/// Maximum clock skew between the two nodes.
const CLOCK_SKEW_NS_MAX: u64 = 60_000_000_000;
/// Suffixes of the outlet key files that are shared.
const SUFFIXES: [&str; 4] = [".key.pem", ".secret", ".token", ".url"];
const FILES_MAX: usize = 1_024;
const FILE_BYTES_MAX: u64 = 16 << 10;

/// Why a key request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum KeyRequestError {
    #[error("the clocks of the two nodes are more than a minute apart")]
    ClockSkew,
    #[error("no key is registered for this node id, or the key was retired")]
    NotRegistered,
    #[error("the request is not signed with the key that is registered for this node id")]
    Forged,
}

/// Why the keys of another node cannot be used.
#[derive(Debug, Error)]
pub enum SharedKeysError {
    /// The other node has another log key than the genesis names.
    #[error("the other node's log key is not the one in the genesis")]
    OtherLogKey,
    /// As the leader, this node would stop doing what the others do.
    #[error(
        "the configuration of {member} has {settings}, and this node's has not. Copy those \
         settings, and start this node again"
    )]
    MissingSettings {
        /// The other node.
        member: String,
        /// Their names.
        settings: String,
    },
    /// A file name could escape the directory.
    #[error("the other node sent an invalid file name: {0:?}")]
    Name(String),
    /// A file cannot be written.
    #[error("cannot write {path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}

/// Where the keys go.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyPaths<'a> {
    pub(crate) log_key: &'a Path,
    /// `None`: this node has no outlet key directory configured.
    pub(crate) outlet_keys: Option<&'a Path>,
}

fn signed_bytes(origin: &str, node_id: u64, at_unix_ns: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    for text in [LABEL, origin] {
        // An origin has at most 128 bytes.
        bytes.extend_from_slice(&u16::try_from(text.len()).unwrap_or(u16::MAX).to_be_bytes());
        bytes.extend_from_slice(text.as_bytes());
    }
    bytes.extend_from_slice(&node_id.to_be_bytes());
    bytes.extend_from_slice(&at_unix_ns.to_be_bytes());
    bytes
}

/// Builds a node's signed key request.
pub(crate) fn request(
    key: &SigningKey,
    origin: &str,
    node_id: u64,
    at_unix_ns: u64,
) -> GetSharedKeysRequest {
    use ed25519_dalek::Signer as _;
    let signature = key
        .sign(&signed_bytes(origin, node_id, at_unix_ns))
        .to_bytes()
        .to_vec();
    GetSharedKeysRequest {
        node_id,
        at_unix_ns,
        signature,
        log_public_key: Vec::new(),
    }
}

/// Checks that a request is fresh, and signed by a registered node.
pub(crate) fn check(
    request: &GetSharedKeysRequest,
    origin: &str,
    registered: &[NodeKey],
    now_unix_ns: u64,
) -> Result<(), KeyRequestError> {
    if request.at_unix_ns.abs_diff(now_unix_ns) > CLOCK_SKEW_NS_MAX {
        return Err(KeyRequestError::ClockSkew);
    }
    let node = registered
        .iter()
        .find(|node| node.node_id == request.node_id)
        .ok_or(KeyRequestError::NotRegistered)?;
    let key = node
        .public_key
        .as_slice()
        .try_into()
        .ok()
        .and_then(|bytes| VerifyingKey::from_bytes(bytes).ok());
    let (key, signature) = key
        .zip(Signature::from_slice(&request.signature).ok())
        .ok_or(KeyRequestError::Forged)?;
    let message = signed_bytes(origin, request.node_id, request.at_unix_ns);
    key.verify_strict(&message, &signature)
        .map_err(|_| KeyRequestError::Forged)
}

/// Reads this node's shared keys. Blocks on the disk.
pub(crate) fn own(
    log_key: Option<&SigningKey>,
    outlet_keys: Option<&Path>,
) -> io::Result<GetSharedKeysResponse> {
    let log_key = log_key
        .map(|key| key.to_pkcs8_der())
        .transpose()
        .map_err(|error| io::Error::other(error.to_string()))?;

    let mut files = Vec::new();
    // A directory that is not there yet holds nothing.
    let listed = match outlet_keys.map(fs::read_dir).transpose() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        listed => listed?,
    };
    for file in listed.into_iter().flatten() {
        let file = file?;
        let Some(name) = file
            .file_name()
            .to_str()
            .filter(|name| is_name(name))
            .map(str::to_owned)
        else {
            continue;
        };
        let metadata = fs::metadata(file.path())?;
        if metadata.is_file() && metadata.len() <= FILE_BYTES_MAX && files.len() < FILES_MAX {
            files.push(SharedFile {
                name,
                content: fs::read(file.path())?,
            });
        }
    }

    Ok(GetSharedKeysResponse {
        log_key: log_key
            .map(|der| der.as_bytes().to_vec())
            .unwrap_or_default(),
        outlet_keys: files,
        settings: Vec::new(),
    })
}

/// Writes the received keys, readable only by this node's user, without overwriting existing files.
/// The log key is written last, so an interrupted start retries. Returns the log key. Blocks on the
/// disk.
pub(crate) fn keep(
    given: GetSharedKeysResponse,
    log_public_key: &[u8],
    paths: KeyPaths<'_>,
) -> Result<Option<SigningKey>, SharedKeysError> {
    let der = Zeroizing::new(given.log_key);
    let key = SigningKey::from_pkcs8_der(&der)
        .ok()
        .filter(|key| key.verifying_key().as_bytes() == log_public_key);
    if key.is_none() && !der.is_empty() {
        return Err(SharedKeysError::OtherLogKey);
    }
    if let Some(file) = given.outlet_keys.iter().find(|file| !is_name(&file.name)) {
        return Err(SharedKeysError::Name(file.name.clone()));
    }

    for file in given.outlet_keys {
        let content = Zeroizing::new(file.content);
        match paths
            .outlet_keys
            .map(|directory| directory.join(&file.name))
        {
            Some(path) if !path.exists() => write(&path, &content)?,
            Some(_) | None => (),
        }
    }

    // Only a member of a successor runs without the first key.
    let Some(key) = key else { return Ok(None) };
    write(paths.log_key, key_pem(&key).as_bytes())?;
    Ok(Some(key))
}

fn write(path: &Path, content: &[u8]) -> Result<(), SharedKeysError> {
    let directory = path.parent().unwrap_or(Path::new("."));
    let written = fs::create_dir_all(directory).and_then(|()| durable::write_secret(path, content));
    written.map_err(|source| SharedKeysError::File {
        path: path.to_owned(),
        source,
    })
}

/// Tells whether this is the name of a key or token of an outlet, and no path.
fn is_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    let has_suffix = SUFFIXES
        .iter()
        .any(|suffix| name.len() > suffix.len() && name.ends_with(suffix));
    has_suffix && name.len() <= 255 && !name.starts_with('.') && name.bytes().all(allowed)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    const ORIGIN: &str = "example.org/log";
    const NOW: u64 = 1_800_000_000_000_000_000;

    fn key(seed: u8) -> SigningKey {
        SigningKey::from_bytes(&[seed; 32])
    }

    #[test]
    fn request_needs_registered_node_and_fresh_time() {
        let registered = [NodeKey {
            node_id: 4,
            name: "example.org/node-4".to_owned(),
            public_key: key(4).verifying_key().to_bytes().to_vec(),
        }];
        let check = |asked: &GetSharedKeysRequest, now| check(asked, ORIGIN, &registered, now);
        let asked = request(&key(4), ORIGIN, 4, NOW);
        for (now, answer) in [
            (NOW, Ok(())),
            (NOW + CLOCK_SKEW_NS_MAX, Ok(())),
            (NOW - CLOCK_SKEW_NS_MAX - 1, Err(KeyRequestError::ClockSkew)),
        ] {
            assert_eq!(check(&asked, now), answer, "{now}");
        }
        assert_eq!(
            check(&request(&key(4), ORIGIN, 5, NOW), NOW),
            Err(KeyRequestError::NotRegistered)
        );
        for forged in [
            request(&key(5), ORIGIN, 4, NOW),
            request(&key(4), "example.org/other", 4, NOW),
            GetSharedKeysRequest {
                at_unix_ns: NOW + 1,
                ..asked.clone()
            },
            GetSharedKeysRequest {
                signature: Vec::new(),
                ..asked
            },
        ] {
            assert_eq!(check(&forged, NOW), Err(KeyRequestError::Forged));
        }
    }

    #[test]
    fn shared_keys_are_stored_owner_only() {
        let root = tempfile::tempdir().unwrap();
        let (theirs, ours) = (root.path().join("theirs"), root.path().join("ours"));
        fs::create_dir(&theirs).unwrap();
        let shared = [
            ("ssf.key.pem", "key"),
            ("idp.token", "token"),
            ("hook.secret", "secret"),
            ("slack.url", "https://hooks.example/1"),
        ];
        for (name, content) in shared
            .into_iter()
            .chain([("notes.txt", "not a key"), ("old.key.pem", "theirs")])
        {
            fs::write(theirs.join(name), content).unwrap();
        }
        fs::create_dir(&ours).unwrap();
        fs::write(ours.join("old.key.pem"), "ours").unwrap();
        let places = KeyPaths {
            log_key: &root.path().join("keys/log.key.pem"),
            outlet_keys: Some(&ours),
        };
        let given = own(Some(&key(1)), Some(&theirs)).unwrap();
        let public = key(1).verifying_key();
        assert!(matches!(
            keep(given.clone(), key(2).verifying_key().as_bytes(), places),
            Err(SharedKeysError::OtherLogKey)
        ));
        assert_eq!(
            keep(given, public.as_bytes(), places).unwrap(),
            Some(key(1))
        );
        for (name, content) in shared.into_iter().chain([("old.key.pem", "ours")]) {
            assert_eq!(fs::read_to_string(ours.join(name)).unwrap(), content);
        }
        assert!(!ours.join("notes.txt").exists());
        assert_eq!(
            fs::metadata(places.log_key).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }

    #[test]
    fn missing_key_dir_is_empty_unreadable_fails() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("keys");
        assert!(own(None, Some(&path)).unwrap().outlet_keys.is_empty());
        fs::write(&path, "not a directory").unwrap();
        assert_eq!(
            own(None, Some(&path)).unwrap_err().kind(),
            io::ErrorKind::NotADirectory
        );
    }

    #[test]
    fn path_traversal_name_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let places = KeyPaths {
            log_key: &root.path().join("log.key.pem"),
            outlet_keys: Some(root.path()),
        };
        for name in [
            "../up.key.pem",
            "/etc/a.key.pem",
            "a/b.token",
            "..key.pem",
            ".key.pem",
            "",
            "a.txt",
            "a\0.token",
        ] {
            let files = vec![SharedFile {
                name: name.to_owned(),
                content: Vec::new(),
            }];
            let given = GetSharedKeysResponse {
                outlet_keys: files,
                ..own(Some(&key(1)), None).unwrap()
            };
            let kept = keep(given, key(1).verifying_key().as_bytes(), places);
            assert!(matches!(kept, Err(SharedKeysError::Name(_))), "{name:?}");
        }
        assert_eq!(
            fs::read_dir(root.path()).unwrap().count(),
            0,
            "nothing is written"
        );
    }
}
