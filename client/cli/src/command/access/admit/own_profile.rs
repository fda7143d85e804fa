//! A new profile for the registrar who admits a recovery, and has kept only a signing key. Roles go
//! with the name in the certificate, so the restored ledger needs no command for it.

use std::{fs, path};

use anyhow::{Context as _, Result, ensure};
use proofline_client::read_text;
use proofline_joining::{JoinRequest, JoinResponse, KeyFiles, RequestedIdentity, RootStore};
use proofline_proto::v1;
use proofline_verifier::Policy;

use super::AdmitArguments;
use crate::{
    command::access::join::{external_certificates, write_profile},
    identity::{NamedKey, PROFILE},
};

pub(super) struct OwnProfile {
    request: JoinRequest,
    operator: NamedKey,
    origin: String,
    policy: String,
}

impl OwnProfile {
    /// Makes the TLS key and its certificate, if the arguments ask for a profile.
    pub(super) fn prepare(
        arguments: &AdmitArguments,
        roots: Option<&RootStore>,
        genesis: &v1::Genesis,
    ) -> Result<Option<Self>> {
        let Some((file, signer)) = arguments.policy.as_ref().zip(arguments.signers.first()) else {
            return Ok(None);
        };

        let shown = || file.display().to_string();
        let policy = read_text(file).with_context(shown)?;
        let trusted = Policy::parse(policy.as_bytes()).with_context(shown)?;
        let open = trusted.logs().iter().map(|log| &log.key);
        let mut log_keys = open.chain(trusted.ended_logs(&genesis.origin).map(|log| log.key()));
        ensure!(
            log_keys.any(|key| key.public_key()[..] == genesis.log_public_key[..]),
            "{} is the trust policy of another ledger: it lacks the log key with which {} began",
            shown(),
            genesis.origin
        );

        let directory = arguments.own_directory();
        let profile = directory.join(PROFILE);
        ensure!(
            !profile.try_exists()?,
            "{} exists already: leave out --policy to go on using it, or name another directory \
             with --dir",
            profile.display()
        );
        fs::create_dir_all(&directory).with_context(|| directory.display().to_string())?;

        let wants = RequestedIdentity::Person {
            roles: Vec::new(),
            tenant: "*".to_owned(),
            signs: Vec::new(),
            groups: Vec::new(),
            subject: String::new(),
            serves_at: None,
        };
        let external = arguments
            .tls
            .as_ref()
            .map(|tls| external_certificates(&wants, tls, None))
            .transpose()?;
        let keys = KeyFiles {
            directory: &directory,
            name: &signer.operator_id,
        };
        let mut request = JoinRequest::with_certificates(wants, &keys, external)?;
        if request.certificates.is_none() {
            roots.context("your profile needs a certificate of the nodes' CA: give its directory as --tls")?
                .rekey_unrecorded(&mut request, arguments.days)?;
        }

        let operator = NamedKey {
            id: signer.operator_id.clone(),
            key: path::absolute(&signer.file)?,
            tenant: None,
            vantage: None,
        };
        Ok(Some(Self {
            request,
            operator,
            origin: genesis.origin.clone(),
            policy,
        }))
    }

    /// Writes the profile, records its certificate with the recovery's roots, and says so.
    pub(super) fn install(
        self,
        endpoints: Vec<String>,
        pending: Option<&RootStore>,
        arguments: &AdmitArguments,
    ) -> Result<String> {
        if arguments.tls.is_none()
            && let Some(pending) = pending
        {
            pending.record_issuance(&self.request, arguments.days)?;
        }

        let JoinRequest {
            name,
            wants,
            certificates,
            ..
        } = self.request;
        let certificates = certificates.expect("`prepare` has certified the request");
        let answer = JoinResponse::new(
            name,
            wants,
            self.origin,
            self.policy,
            endpoints,
            certificates,
        );

        let directory = arguments.own_directory();
        write_profile(
            &answer,
            &KeyFiles {
                directory: &directory,
                name: &answer.name,
            },
            Some(self.operator),
        )?;
        Ok(format!(
            "\nyour new profile is {}\n",
            directory.join(PROFILE).display()
        ))
    }
}
