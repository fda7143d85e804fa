//! Certificates for requests, in two steps: nothing is written before the rest of an admission is
//! known to work.

use anyhow::{Context as _, Result, ensure};
use proofline_client::IfExists;
use proofline_joining::RootStore;

use super::{AdmitArguments, RequestFile};

pub(super) struct Certifier {
    /// The roots, and the positions of the requests that they signed.
    signed: Option<(RootStore, Vec<usize>)>,
    days: u32,
}

impl Certifier {
    /// Opens the roots, if a request lacks certificates.
    pub(super) fn roots_for(
        files: &[RequestFile],
        arguments: &AdmitArguments,
    ) -> Result<Option<RootStore>> {
        let Some(first) = files
            .iter()
            .find(|file| file.request.certificates.is_none())
        else {
            return Ok(None);
        };

        ensure!(
            arguments.roots.is_some(),
            "{} has no certificates yet: give the directory of the root keys as --roots, or have \
             their keeper run `proofline ca sign`",
            first.request.name
        );
        arguments.open_roots().map(Some)
    }

    /// Adds the missing certificates, in memory.
    pub(super) fn sign(
        roots: Option<RootStore>,
        files: &mut [RequestFile],
        arguments: &AdmitArguments,
    ) -> Result<Self> {
        let days = arguments.days;
        let Some(roots) = roots else {
            return Ok(Self { signed: None, days });
        };
        let sign = if arguments.rekey {
            RootStore::rekey_unrecorded
        } else {
            RootStore::sign_unrecorded
        };

        let mut positions = Vec::new();
        for (position, file) in files
            .iter_mut()
            .enumerate()
            .filter(|(_, file)| file.request.certificates.is_none())
        {
            sign(&roots, &mut file.request, days)
                .with_context(|| file.path.display().to_string())?;
            positions.push(position);
        }

        Ok(Self {
            signed: Some((roots, positions)),
            days,
        })
    }

    pub(super) fn roots(&self) -> Option<&RootStore> {
        self.signed.as_ref().map(|(roots, _)| roots)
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
