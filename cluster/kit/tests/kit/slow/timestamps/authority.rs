//! A timestamp authority: `openssl ts` behind HTTP, with a clock that the test sets.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, Mutex},
};

use axum::{Router, body::Bytes, routing::post};
use http::StatusCode;
use tempfile::TempDir;
use tokio::net::TcpListener;

const CONFIG: &str = "
[req]
distinguished_name = name
[name]
[root]
basicConstraints = critical, CA:true
keyUsage = keyCertSign
[stamping]
extendedKeyUsage = critical, timeStamping
[tsa]
default_tsa = own
[own]
serial = serial
signer_cert = tsa.pem
signer_key = tsa.key
signer_digest = sha256
default_policy = 1.2.3.4.1
digests = sha256
accuracy = secs:1
ess_cert_id_alg = sha256
";

/// The days for which the authority's certificate is valid.
pub(super) const VALID_DAYS: u64 = 100;

pub(super) struct Authority {
    directory: TempDir,
    /// How many seconds its clock is ahead of the system's; `None` while it is down.
    ahead_s: Mutex<Option<u64>>,
}

impl Authority {
    /// Makes a root, and a certificate. `key` is the argument of `-newkey`, with its options.
    pub(super) fn new(name: &str, key: &str) -> Arc<Self> {
        let authority = Self {
            directory: tempfile::tempdir().unwrap(),
            ahead_s: Mutex::new(Some(0)),
        };
        fs::write(authority.path("openssl.cnf"), CONFIG).unwrap();
        fs::write(authority.path("serial"), "01").unwrap();

        let certify = format!("req -x509 -config openssl.cnf -nodes -newkey {key}");
        authority.openssl(
            0,
            &format!(
                "{certify} -days 900 -extensions root -subj /CN=Root -keyout root.key -out root.pem"
            ),
        );
        authority.openssl(
            0,
            &format!("{certify} -days {VALID_DAYS} -extensions stamping -subj /CN={name} -keyout tsa.key -out tsa.pem -CA root.pem -CAkey root.key"),
        );
        Arc::new(authority)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Sets its clock, or with `None` takes it down.
    pub(super) fn set_ahead_s(&self, ahead_s: Option<u64>) {
        *self.ahead_s.lock().unwrap() = ahead_s;
    }

    pub(super) async fn serve(self: &Arc<Self>) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();

        let authority = Arc::clone(self);
        let answer = move |request: Bytes| async move {
            authority
                .reply(&request)
                .ok_or(StatusCode::SERVICE_UNAVAILABLE)
        };
        tokio::spawn(axum::serve(listener, Router::new().route("/", post(answer))).into_future());
        address
    }

    /// Returns `None` while it is down.
    pub(super) fn reply(&self, request: &[u8]) -> Option<Vec<u8>> {
        let ahead_s = self.ahead_s.lock().unwrap();
        fs::write(self.path("request"), request).unwrap();
        self.openssl(
            (*ahead_s)?,
            "ts -reply -config openssl.cnf -queryfile request -out response",
        );
        Some(fs::read(self.path("response")).unwrap())
    }

    /// Checks a stored token with `openssl`, at a time when the certificate is valid.
    pub(super) fn verify(&self, token: &Path, data: &Path) {
        let files = format!("-in {} -data {}", token.display(), data.display());
        self.openssl(0, &format!("ts -verify -token_in -CAfile root.pem {files}"));
    }

    fn openssl(&self, ahead_s: u64, arguments: &str) {
        let output = Command::new("openssl")
            .env("LD_PRELOAD", proofline_kit::libfaketime())
            .env("FAKETIME", format!("+{ahead_s}"))
            .args(arguments.split(' '))
            .current_dir(self.directory.path())
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "openssl {arguments}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}
