//! `proofline access keys tenant`

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use proofline_client::{KeyFile, TenantKeys};
use proofline_views::{
    Connection, names,
    report::admin::{TenantKeyFile, TenantKeyReport},
};

use crate::output::{CommandOutput, facts, table};

const HELP: &str = "\
Pseudonyms of e-mail addresses come from pseudonym.key, and digests of arguments from digest.key. Every relay and importer of a tenant \
needs the same two files. Operators need pseudonym.key to use real addresses in commands.

Examples:
  proofline access keys tenant --tenant acme --create
  proofline access keys tenant --tenant acme --add journals/pseudonym.key";

const AFTER_ROTATION: &str = "\
next: copy pseudonym.key to every relay, importer and operator of the tenant, and restart the relays. Then repeat the operator \
registrations, containments and purposes that name an address: they hold its old pseudonym";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct TenantKeysArguments {
    /// Tenant of the keys
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Create the keys that are missing
    #[arg(long)]
    create: bool,
    /// Add the pseudonym keys in a file, so that their pseudonyms stay searchable; repeatable
    #[arg(long, value_name = "FILE")]
    add: Vec<PathBuf>,
    /// Make a new pseudonym key the current one; the older keys stay searchable
    #[arg(long)]
    rotate: bool,
    /// Also show the current pseudonym of this e-mail address
    #[arg(long, value_name = "ADDRESS")]
    pseudonym_of: Option<String>,
}

pub(super) fn run(
    arguments: &TenantKeysArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let tenant = arguments.tenant.as_str();
    let keys = &connection.tenant_keys;
    ensure!(
        !matches!(tenant, "" | "*"),
        "each tenant has its own keys: give one as --tenant"
    );

    for file in &arguments.add {
        let older = TenantKeys::read_file(file)?;
        ensure!(!older.is_empty(), "{} does not exist", file.display());
        keys.add_pseudonym_keys(tenant, older)?;
    }
    if arguments.rotate {
        keys.rotate_pseudonym_key(tenant)?;
    }
    if arguments.create {
        let existing = keys.ensure_pseudonym_keys(tenant)?;
        if !keys.report(tenant)?.pseudonym.is_shared {
            keys.add_pseudonym_keys(tenant, existing)?;
        }
        keys.ensure_digest_key(tenant)?;
    }

    let found = keys.report(tenant)?;
    let file = |purpose, key_file: KeyFile| TenantKeyFile {
        purpose,
        file: key_file.path.display().to_string(),
        fingerprints: key_file.fingerprints,
    };
    let older = found
        .older
        .into_iter()
        .map(|key_file| file("older_pseudonym", key_file));
    let files = [file("pseudonym", found.pseudonym)]
        .into_iter()
        .chain(older)
        .chain([file("digest", found.digest)])
        .collect();

    let pseudonym = arguments
        .pseudonym_of
        .as_ref()
        .map(|address| names::operator_subject(Some(tenant), address, connection))
        .transpose()?;
    let report = TenantKeyReport {
        tenant: tenant.to_owned(),
        files,
        pseudonym,
    };

    let row = |file: &TenantKeyFile| {
        let fingerprints = if file.fingerprints.is_empty() {
            "missing".to_owned()
        } else {
            file.fingerprints.join(" ")
        };
        [
            file.purpose.replace('_', " "),
            fingerprints,
            file.file.clone(),
        ]
    };
    let mut text = table(
        ["KEY", "FINGERPRINTS, CURRENT FIRST", "FILE"],
        report.files.iter().map(row),
    );
    if let Some(pseudonym) = &report.pseudonym {
        text += &format!("\n{}", facts([("pseudonym", pseudonym.clone())]));
    }

    let note = if arguments.rotate {
        AFTER_ROTATION.to_owned()
    } else {
        String::new()
    };
    Ok(CommandOutput::new(text, report).with_note(note))
}
