//! Keys and tokens of outlets: files on this node, read when they are used, so that a replaced file
//! is in force at once.
//!
//! `<key id>.key.pem` is a private key (PKCS#8 PEM: RSA of 2048 to 4096 bits, or Ed25519),
//! `<key id>.secret` a shared secret of a webhook, `<key id>.url` the address of a Slack webhook,
//! `<outlet id>.url` another endpoint that has a secret, and `<outlet id>.token` a bearer token. Ids
//! were checked where they entered the log: none of them leads out of the directory.

use std::{fs, io, path::Path};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use ed25519_dalek::{Signer as _, SigningKey, pkcs8::DecodePrivateKey as _};
use proofline_ledger::Endpoint;
use proofline_privacy::SECRET_REMAINDER;
use proofline_proto::v1::{
    Outlet, ReceiverAuthorization, SigningAlgorithm, WebhookFormat, outlet::Kind,
};
use ring::{
    rand::SystemRandom,
    rsa::PublicKeyComponents,
    signature::{RSA_PKCS1_SHA256, RsaKeyPair},
};
use rustls_pki_types::{PrivatePkcs8KeyDer, pem::PemObject as _};
use serde::Serialize;
use zeroize::Zeroizing;

const KEY_SUFFIX: &str = ".key.pem";
/// Longest token or key file.
const FILE_BYTES_MAX: u64 = 16 << 10;
/// The maximum number of published keys.
const KEYS_MAX: usize = 256;
/// 2048 bits.
const RSA_BYTES_MIN: usize = 256;

/// A key that signs for an outlet.
#[derive(Debug)]
pub(super) enum OutletKey {
    Rsa(Box<RsaKeyPair>),
    Ed25519(Box<SigningKey>),
}

impl OutletKey {
    /// Signs for `RS256` or `EdDSA`: the same bytes get the same signature.
    pub(super) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        match self {
            Self::Ed25519(key) => Ok(key.sign(message).to_bytes().to_vec()),
            Self::Rsa(key) => {
                let mut signature = vec![0; key.public().modulus_len()];
                let signed = key.sign(
                    &RSA_PKCS1_SHA256,
                    &SystemRandom::new(),
                    message,
                    &mut signature,
                );
                signed
                    .map(|()| signature)
                    .map_err(|_| "the RSA key cannot sign".to_owned())
            }
        }
    }
}

/// A key that signs for a webhook.
pub(super) enum WebhookKey {
    Ed25519(Box<SigningKey>),
    /// Its receiver can forge messages with it.
    Shared(ring::hmac::Key),
}

/// The directory.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyDirectory<'a>(pub(super) &'a Path);

impl KeyDirectory<'_> {
    /// Returns the key of a stream, if it is of the kind that the algorithm takes.
    pub(super) fn signing(
        &self,
        id: &str,
        algorithm: SigningAlgorithm,
    ) -> Result<OutletKey, String> {
        match (self.key(id)?, algorithm) {
            (key @ OutletKey::Rsa(_), SigningAlgorithm::Rs256)
            | (key @ OutletKey::Ed25519(_), SigningAlgorithm::Eddsa) => Ok(key),
            (
                _,
                SigningAlgorithm::Rs256 | SigningAlgorithm::Eddsa | SigningAlgorithm::Unspecified,
            ) => Err(format!(
                "key {id:?} is not of the kind that {} needs",
                algorithm.as_str_name()
            )),
        }
    }

    pub(super) fn webhook_key(&self, id: &str) -> Result<WebhookKey, String> {
        let name = format!("{id}.secret");
        if self.0.join(&name).exists() && !self.0.join(format!("{id}{KEY_SUFFIX}")).exists() {
            let text = self.read(&name)?;
            let encoded = text.trim().strip_prefix("whsec_");
            let secret = encoded
                .and_then(|text| {
                    base64::prelude::BASE64_STANDARD_NO_PAD
                        .decode(text.trim_end_matches('='))
                        .ok()
                })
                .map(Zeroizing::new);
            let secret = secret.filter(|bytes| (24..=64).contains(&bytes.len()));
            let secret = secret.ok_or_else(|| {
                format!("{name} must hold whsec_ and the base64 of 24 to 64 bytes")
            })?;

            return Ok(WebhookKey::Shared(ring::hmac::Key::new(
                ring::hmac::HMAC_SHA256,
                &secret,
            )));
        }

        match self.key(id)? {
            OutletKey::Ed25519(key) => Ok(WebhookKey::Ed25519(key)),
            OutletKey::Rsa(_) => Err(format!("key {id:?} is not an Ed25519 key")),
        }
    }

    /// Returns the URL to which an outlet's messages are posted.
    pub(super) fn url(&self, outlet: &Outlet) -> Result<Zeroizing<String>, String> {
        let endpoint = match &outlet.kind {
            Some(Kind::Webhook(hook)) if hook.format() == WebhookFormat::Slack => {
                return self.secret_url(&hook.key_id, &format!("{}/", hook.endpoint));
            }
            Some(Kind::Webhook(hook)) => &hook.endpoint,
            Some(Kind::SharedSignals(stream)) => &stream.endpoint,
            None => return Err("the outlet is of no kind".to_owned()),
        };

        match endpoint.strip_suffix(SECRET_REMAINDER) {
            Some(start) => self.secret_url(&outlet.outlet_id, start),
            None => Ok(Zeroizing::new(endpoint.clone())),
        }
    }

    /// Returns a URL that has a secret. It must be at the registered host, and no error repeats it.
    fn secret_url(&self, id: &str, start: &str) -> Result<Zeroizing<String>, String> {
        let name = format!("{id}.url");
        let url = Zeroizing::new(self.read(&name)?.trim().to_owned());

        let remainder = url.strip_prefix(start).unwrap_or_default();
        let is_in_path = |whole: Endpoint<'_>| (1..whole.path.len()).contains(&remainder.len());
        if Endpoint::parse(&url).is_some_and(is_in_path) {
            Ok(url)
        } else {
            Err(format!("{name} must hold one URL that begins with {start}"))
        }
    }

    /// Returns the bearer token of a stream that asks for one.
    pub(super) fn token(&self, outlet: &Outlet) -> Result<Option<Zeroizing<String>>, String> {
        match &outlet.kind {
            Some(Kind::SharedSignals(stream))
                if stream.authorization() == ReceiverAuthorization::BearerToken => {}
            Some(Kind::SharedSignals(_) | Kind::Webhook(_)) | None => return Ok(None),
        }
        let name = format!("{}.token", outlet.outlet_id);
        let text = self.read(&name)?;
        let token = Zeroizing::new(text.trim().to_owned());
        let is_token = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
        if is_token {
            Ok(Some(token))
        } else {
            Err(format!("{name} has no bearer token"))
        }
    }

    fn key(&self, id: &str) -> Result<OutletKey, String> {
        let name = format!("{id}{KEY_SUFFIX}");
        let pem = self.read(&name)?;
        let der = PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes())
            .map_err(|_| format!("{name} has no private key (PKCS#8 PEM)"))?;
        if let Ok(key) = SigningKey::from_pkcs8_der(der.secret_pkcs8_der()) {
            return Ok(OutletKey::Ed25519(Box::new(key)));
        }
        let rsa = RsaKeyPair::from_pkcs8(der.secret_pkcs8_der());
        let rsa = rsa.map_err(|error| {
            format!(
                "{name} has neither an Ed25519 key nor an RSA key of 2048 to 4096 bits: {error}"
            )
        })?;
        if rsa.public().modulus_len() < RSA_BYTES_MIN {
            return Err(format!("{name} has an RSA key of fewer than 2048 bits"));
        }
        Ok(OutletKey::Rsa(Box::new(rsa)))
    }

    fn read(&self, name: &str) -> Result<Zeroizing<String>, String> {
        let path = self.0.join(name);
        let failed = |error: std::io::Error| format!("{name} cannot be read: {error}");
        if fs::metadata(&path).map_err(failed)?.len() > FILE_BYTES_MAX {
            return Err(format!("{name} is too long"));
        }
        proofline_text::text_file::read_text(&path)
            .map(Zeroizing::new)
            .map_err(failed)
    }

    /// Returns the public half of every key in the directory, by id. Files without a key are
    /// skipped.
    pub(super) fn public(&self) -> io::Result<Vec<Jwk>> {
        let files: Vec<_> = match fs::read_dir(self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            directory => directory?.collect::<io::Result<_>>()?,
        };
        let names = files
            .iter()
            .filter_map(|file| file.file_name().into_string().ok());
        let mut ids: Vec<String> = names
            .filter_map(|name| name.strip_suffix(KEY_SUFFIX).map(str::to_owned))
            .collect();
        ids.sort_unstable();
        ids.truncate(KEYS_MAX);
        Ok(ids
            .into_iter()
            .filter_map(|id| self.key(&id).ok().map(|key| Jwk::new(id, &key)))
            .collect())
    }
}

/// A public key, RFC 7517.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Jwk {
    kty: &'static str,
    #[serde(rename = "use")]
    purpose: &'static str,
    alg: &'static str,
    kid: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    crv: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    x: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    n: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    e: Option<String>,
}

impl Jwk {
    fn new(kid: String, key: &OutletKey) -> Self {
        let bare = Self {
            kty: "",
            purpose: "sig",
            alg: "",
            kid,
            crv: None,
            x: None,
            n: None,
            e: None,
        };
        match key {
            OutletKey::Ed25519(key) => {
                let x = Some(BASE64_URL_SAFE_NO_PAD.encode(key.verifying_key().as_bytes()));
                Self {
                    kty: "OKP",
                    alg: "EdDSA",
                    crv: Some("Ed25519"),
                    x,
                    ..bare
                }
            }
            OutletKey::Rsa(key) => {
                let public = PublicKeyComponents::<Vec<u8>>::from(key.public());
                let n = BASE64_URL_SAFE_NO_PAD.encode(&public.n);
                let e = BASE64_URL_SAFE_NO_PAD.encode(&public.e);
                Self {
                    kty: "RSA",
                    alg: "RS256",
                    n: Some(n),
                    e: Some(e),
                    ..bare
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;

    #[test]
    fn unreadable_key_directory_is_an_error() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert_error(KeyDirectory(file.path()).public(), "NotADirectory");
        assert_eq!(
            KeyDirectory(&file.path().with_extension("absent"))
                .public()
                .unwrap(),
            []
        );
    }
}
