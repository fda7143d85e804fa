//! `proofline ca renew`: renews certificates, passes them on, and checks that no node was left out.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{Client, IfExists, RetryPolicy, write_file};
use proofline_proto::v1;

use super::{CaStep, describe};
use crate::root_store::RootStore;

/// In the refusal of a certificate that the node has already.
const ALREADY_STORED: &str = "valid at least as long";
/// A record is written a while after its certificates: in a restore, after the replay.
const RECORD_DELAY_MAX_S: u64 = 86_400;
/// `proofline-cluster` gives this ledger's nodes long-lived certificates, without records.
const DEVELOPMENT_ORIGIN: &str = "proofline.local/agents";
/// For a lookup that must not delay the renewal of expired certificates.
const SHORT_RETRY: RetryPolicy = RetryPolicy {
    within: Duration::from_secs(2),
    attempt: Duration::from_secs(2),
};

pub(super) struct Renewal {
    pub(super) ending_within: u32,
    pub(super) days: u32,
    pub(super) aliases: Vec<(String, String)>,
    pub(super) out: Option<PathBuf>,
}

impl Renewal {
    pub(super) async fn run(
        &self,
        client: &Client,
        mut store: RootStore,
        report: &mut impl FnMut(CaStep),
    ) -> Result<()> {
        let followed = store.follow_recoveries(|| Ok(client.clone())).await;
        if followed.is_ok() {
            remove_retired_nodes(&store, client, report).await?;
        }

        for (node, host) in &self.aliases {
            let spiffe_id = store.add_alias(node, host, self.days)?.spiffe_id;
            report(CaStep::Renewed { spiffe_id });
        }
        self.renew(&store, client, self.out.as_deref(), report)?;

        if let Err(error) = followed {
            return self.renew_pending(&store, client, error, report);
        }

        let missed = publish(&store, client, report).await?;
        if self.out.is_some() {
            report(copy_instruction());
        }
        ensure!(
            missed == 0 || self.out.is_some(),
            "{missed} nodes did not get the certificates: repeat the command when they run. If \
             their certificates have expired, run `proofline ca renew --out renewed`, and copy the \
             files"
        );

        if missed == client.current_links().len() {
            report(recheck_instruction());
            return Ok(());
        }
        self.check_members(&store, client, report).await
    }

    /// Renews what is due, without calling a node. The caller's own certificate may be among them.
    fn renew(
        &self,
        store: &RootStore,
        client: &Client,
        out: Option<&Path>,
        report: &mut impl FnMut(CaStep),
    ) -> Result<()> {
        for renewal in store.renew(self.ending_within, self.days)? {
            report(CaStep::Renewed {
                spiffe_id: renewal.spiffe_id,
            });
        }

        let renewed = store.renewed()?;
        for (_, pem) in &renewed {
            if client.install_certificate(pem.as_bytes())? {
                report(CaStep::Installed);
            }
        }
        out.map_or(Ok(()), |out| export(&renewed, out, report))
    }

    /// The ledger may be silent because a recovery's certificates have expired, so these are
    /// renewed too.
    fn renew_pending(
        &self,
        store: &RootStore,
        client: &Client,
        error: anyhow::Error,
        report: &mut impl FnMut(CaStep),
    ) -> Result<()> {
        for recovery in store.pending()? {
            let folder = recovery.directory().strip_prefix(store.directory())?;
            let out = self.out.as_ref().map(|out| out.join(folder));
            self.renew(&recovery, client, out.as_deref(), report)?;
        }
        ensure!(self.out.is_some(), error);

        let instruction =
            format!("prefer the files in a recovery's folder if it took place: {error:#}");
        report(copy_instruction());
        report(CaStep::Next { instruction });
        report(recheck_instruction());
        Ok(())
    }

    async fn check_members(
        &self,
        store: &RootStore,
        client: &Client,
        report: &mut impl FnMut(CaStep),
    ) -> Result<()> {
        let members = match client.send(&v1::ClusterStatusRequest {}).await {
            Ok(status) => status.nodes,
            Err(_) if self.out.is_some() => {
                report(recheck_instruction());
                return Ok(());
            }
            Err(error) => return Err(error).context("cannot check that every node is renewed"),
        };

        let mut records = store.issued()?;
        records.retain(|record| record.is_node() && !record.removed);

        let is_development = client.known_logs().origin(0) == Some(DEVELOPMENT_ORIGIN);
        let mut problems = Vec::new();
        for member in members {
            let name = member.name;
            let Some(record) = records.iter().find(|record| record.name == name) else {
                if is_development && member.ending.iter().all(|ending| ending.kind == "kept") {
                    continue;
                }
                problems.push(format!(
                    "{name} has no record in these roots, or was removed"
                ));
                continue;
            };

            let issued_until = u64::try_from(record.not_after_unix_s)?;
            let uses_older = member.ending.iter().any(|used| {
                matches!(used.kind.as_str(), "peer_tls" | "client_tls")
                    && used.not_after_unix_s.saturating_add(RECORD_DELAY_MAX_S) < issued_until
            });
            if uses_older && self.out.is_none() {
                problems.push(format!("{name} still uses a certificate that expires soon"));
            }
        }

        ensure!(
            problems.is_empty(),
            "cannot renew every node: {}. See docs/operating/rotate-keys.md#when-a-renewal-fails",
            problems.join("; ")
        );
        Ok(())
    }
}

/// Stops renewing the nodes that the ledger has retired. The answers have no proof, so a majority of
/// the nodes must agree.
async fn remove_retired_nodes(
    store: &RootStore,
    client: &Client,
    report: &mut impl FnMut(CaStep),
) -> Result<()> {
    let nodes: Vec<_> = client.each_node().collect();
    let mut answers = Vec::new();
    for node in &nodes {
        let request = v1::GetAdmissionInputsRequest {};
        answers.extend(node.with_retry(SHORT_RETRY).send(&request).await.ok());
    }

    for record in store.issued()? {
        let is_in = |keys: &[v1::NodeKey]| {
            keys.iter()
                .any(|key| record.has_signing_key(&key.public_key))
        };
        let votes = answers
            .iter()
            .filter(|answer| is_in(&answer.retired) && !is_in(&answer.nodes))
            .count();

        if record.is_node()
            && !record.removed
            && 2 * votes > nodes.len()
            && let Some(removed) = store.remove(&record.spiffe_id)?
        {
            report(describe(removed));
        }
    }
    Ok(())
}

/// Uploads all renewed certificates, earlier ones too: a node may have been unreachable then.
/// Returns the number of nodes that did not answer.
async fn publish(
    store: &RootStore,
    client: &Client,
    report: &mut impl FnMut(CaStep),
) -> Result<usize> {
    client.learn_members().await;
    let certificates = store
        .renewed()?
        .into_iter()
        .map(|(_, pem)| pem.into_bytes())
        .collect();

    let mut missed = 0;
    let mut refusals = Vec::new();
    for node in client.publish_certificates(certificates).await {
        let endpoint = node.endpoint;
        let refusal = node
            .refused
            .iter()
            .find(|reason| !reason.contains(ALREADY_STORED));
        refusals.extend(refusal.map(|reason| format!("{endpoint} refused {reason}")));

        missed += usize::from(node.fault.is_some());
        report(match node.fault {
            Some(fault) => CaStep::NotPublished {
                endpoint,
                error: fault.to_string(),
            },
            None => CaStep::Published {
                endpoint,
                stored: node.taken.to_string(),
            },
        });
    }

    ensure!(
        refusals.is_empty(),
        "{}. See docs/operating/rotate-keys.md#when-a-renewal-fails",
        refusals.join("; ")
    );
    Ok(missed)
}

fn export(renewed: &[(String, String)], out: &Path, report: &mut impl FnMut(CaStep)) -> Result<()> {
    fs::create_dir_all(out).with_context(|| out.display().to_string())?;
    for (at, (name, pem)) in renewed.iter().enumerate() {
        // A person and a collector may have the same name.
        let earlier = renewed
            .iter()
            .take(at)
            .filter(|(other, _)| other == name)
            .count();
        let path = out.join(if earlier == 0 {
            name.clone()
        } else {
            format!("{name}.{}", earlier + 1)
        });

        write_file(&path, pem.as_bytes(), IfExists::Replaced)
            .with_context(|| path.display().to_string())?;
        report(CaStep::Written {
            file: path.display().to_string(),
        });
    }
    Ok(())
}

fn copy_instruction() -> CaStep {
    let instruction = "copy each file over the one of the same name on its holder's machine; \
                       nothing needs a restart"
        .to_owned();
    CaStep::Next { instruction }
}

fn recheck_instruction() -> CaStep {
    let instruction = "no node answered, so it is not checked that each has new certificates: \
                       run `proofline ca renew` once they do"
        .to_owned();
    CaStep::Next { instruction }
}
