//! Certificates for requests, in two steps: nothing is written before the rest of an admission is
//! known to work.

use anyhow::{Context as _, Result};
use proofline_client::IfExists;
use proofline_joining::{RootStore, passphrase};

use super::{AdmitArguments, RequestFile};

pub(super) struct Certifier {
    /// The roots, and the positions of the requests that they signed.
    signed: Option<(RootStore, Vec<usize>)>,
    days: u32,
}

impl Certifier {
    /// Adds the missing certificates, in memory.
    pub(super) fn sign(files: &mut [RequestFile], arguments: &AdmitArguments) -> Result<Self> {
        let Some(first) = files
            .iter()
            .find(|file| file.request.certificates.is_none())
        else {
            return Ok(Self {
                signed: None,
                days: arguments.days,
            });
        };

        let roots = arguments.roots.as_ref().with_context(|| {
            format!(
                "{} has no certificates yet: give the directory of the root keys as --roots, or \
                 have their keeper run `proofline ca sign`",
                first.path.display()
            )
        })?;
        Self::sign_with(
            RootStore::open(roots, || Ok(passphrase("the roots")?.to_string()))?,
            files,
            arguments.days,
        )
    }

    pub(super) fn sign_with(
        roots: RootStore,
        files: &mut [RequestFile],
        days: u32,
    ) -> Result<Self> {
        let mut positions = Vec::new();
        for (position, file) in files
            .iter_mut()
            .enumerate()
            .filter(|(_, file)| file.request.certificates.is_none())
        {
            roots
                .sign_unrecorded(&mut file.request, days)
                .with_context(|| file.path.display().to_string())?;
            positions.push(position);
        }

        Ok(Self {
            signed: Some((roots, positions)),
            days,
        })
    }

    /// Records the new certificates with the roots, and in the request files.
    pub(super) fn record(&self, files: &[RequestFile]) -> Result<()> {
        let Some((roots, positions)) = &self.signed else {
            return Ok(());
        };
        for file in positions.iter().filter_map(|position| files.get(*position)) {
            roots.record_issuance(&file.request, self.days)?;
            file.request.write(&file.path, IfExists::Replaced)?;
        }
        Ok(())
    }
}
