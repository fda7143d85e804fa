//! `proofline access keys tenant`

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use proofline_client::{KeyFile, TenantKeys, has_pseudonym};
use proofline_proto::{
    feature::Feature,
    v1::{self, command::Action},
};
use proofline_verifier::escape;
use proofline_views::{
    self as views, Connection, Listing, Proto, command_names,
    error::could_not_check,
    names,
    report::admin::{TenantKeyFile, TenantKeyReport},
};

use crate::{
    arguments::SigningArguments,
    command::signing::{sign_and_submit, signatories_for},
    exit::Exit,
    output::{CommandOutput, facts, table},
};

const HELP: &str = "\
Pseudonyms of e-mail addresses come from pseudonym.key, and digests of arguments from digest.key. Every relay and importer of a tenant \
needs the same two files. Operators need pseudonym.key to use real addresses in commands.

The ledger lists the fingerprints of the tenant's pseudonym keys. --rotate, --register and --retire change that list, and take one registrar.

Examples:
  proofline access keys tenant --tenant acme --create
  proofline access keys tenant --tenant acme --add journals/pseudonym.key
  proofline access keys tenant --tenant acme --retire 5f3a09c1 --reason 'lost with its disk'";

const AFTER_ROTATION: &str = "\
next: repeat the operator registrations, containments, holds and purposes that name an address: they have its old pseudonym. Only then \
copy pseudonym.key to every relay, importer and operator of the tenant, and restart the relays";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct TenantKeysArguments {
    /// Tenant of the keys
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Create the keys that are missing; a pseudonym key only if the tenant has none
    #[arg(long)]
    create: bool,
    /// Add the pseudonym keys in a file, so that their pseudonyms stay searchable; repeatable
    #[arg(long, value_name = "FILE")]
    add: Vec<PathBuf>,
    /// Make a new pseudonym key the current one, and register it; the older keys stay searchable
    #[arg(long)]
    rotate: bool,
    /// Rotate although containments, holds or purposes have a pseudonym, which you will repeat
    #[arg(long, requires = "rotate")]
    force: bool,
    /// Have the ledger list this profile's pseudonym keys, so that programs may use them
    #[arg(long)]
    register: bool,
    /// Have the ledger stop asking for a key, such as a lost one. Commands by address then no longer
    /// find its pseudonyms; repeatable
    #[arg(long, value_name = "FINGERPRINT", value_parser = fingerprint)]
    retire: Vec<[u8; 4]>,
    /// Reason for a change of the list, recorded in the log
    #[arg(long, default_value = "keys of the tenant")]
    reason: String,
    /// Also show the current pseudonym of this e-mail address
    #[arg(long, value_name = "ADDRESS")]
    pseudonym_of: Option<String>,
    #[command(flatten)]
    signing: SigningArguments,
}

fn fingerprint(text: &str) -> Result<[u8; 4], &'static str> {
    hex::FromHex::from_hex(text).map_err(|_| "a fingerprint has 8 hex digits")
}

pub(super) async fn run(
    arguments: &TenantKeysArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let tenant = arguments.tenant.as_str();
    ensure!(
        !matches!(tenant, "" | "*"),
        "each tenant has its own keys: give one as --tenant"
    );

    // Programs refuse a key that is not listed, so no file is rotated without a signer.
    let registers = arguments.register
        || arguments.rotate && Feature::PseudonymKeys.is_in(connection.apply_version().await?);
    if registers {
        signatories_for(
            v1::OperatorRole::Registrar,
            1,
            &arguments.signing,
            connection,
        )?;
    }
    if arguments.rotate && !arguments.force {
        let found = with_pseudonyms(tenant, connection).await.context(
            "cannot tell which containments, holds and purposes a rotation would end. Ask as an \
             auditor of the tenant, or add --force",
        )?;
        ensure!(
            found.is_empty(),
            "new events would escape {}, since they would have other pseudonyms. Add --force, and \
             repeat those commands before any collector gets the new key",
            escape(&found.join(", "))
        );
    }
    change_files(arguments, connection).await?;

    let add = if registers {
        unlisted_keys(tenant, connection).await?
    } else {
        Vec::new()
    };
    let mut exit = Exit::Done;
    if !add.is_empty() || !arguments.retire.is_empty() {
        let action = Action::ChangePseudonymKeys(v1::ChangePseudonymKeys {
            tenant_id: tenant.to_owned(),
            add,
            retire: arguments.retire.iter().map(Vec::from).collect(),
            reason: arguments.reason.clone(),
        });
        let submission = sign_and_submit(action, &arguments.signing, connection).await;
        let submission = submission.context("the ledger's list of keys has not changed")?;
        err!("{}", submission.text);
        exit = submission.exit;
    }
    Ok(describe(arguments, connection).await?.with_exit(exit))
}

/// Names the containments, holds and purposes in force that have a pseudonym. A session, an agent
/// and a person keep theirs.
async fn with_pseudonyms(tenant: &str, connection: &Connection) -> Result<Vec<String>> {
    let (containments, holds, purposes) = tokio::try_join!(
        views::containment::list(tenant, Listing::Active, connection),
        views::retention::holds(tenant, Listing::Active, connection),
        views::registry::purposes(tenant, connection)
    )?;
    let is_renamed = |target: &v1::Target| {
        !matches!(
            target.kind(),
            v1::TargetKind::Session | v1::TargetKind::Agent | v1::TargetKind::Person
        ) && has_pseudonym(&target.id)
    };

    let mut found = Vec::new();
    for summary in &containments.value.containments {
        if summary.targets.iter().any(is_renamed) {
            found.push(format!("containment {}", summary.containment_id));
        }
    }
    for hold in &holds.value.holds {
        if hold.target.as_ref().is_some_and(is_renamed) {
            found.push(format!("hold {}", hold.hold_id));
        }
    }
    for purpose in &purposes.value.purposes {
        let mut names = purpose
            .allowed_resources
            .iter()
            .chain(&purpose.allowed_tools);
        if has_pseudonym(&purpose.purpose_id) || names.any(|it| has_pseudonym(it)) {
            found.push(format!("the purpose {}", purpose.purpose_id));
        }
    }
    Ok(found)
}

async fn change_files(arguments: &TenantKeysArguments, connection: &Connection) -> Result<()> {
    let tenant = arguments.tenant.as_str();
    let keys = &connection.tenant_keys;

    for file in &arguments.add {
        let older = TenantKeys::read_file(file)?;
        ensure!(!older.is_empty(), "{} does not exist", file.display());
        keys.add_pseudonym_keys(tenant, older)?;
    }
    if arguments.rotate {
        keys.rotate_pseudonym_key(tenant)?;
    }
    if !arguments.create {
        return Ok(());
    }

    if keys.pseudonym_keys(tenant)?.is_empty() {
        let list = names::key_list(tenant, connection).await;
        let list = list.context("only the ledger knows whether the tenant has keys already")?;
        if list.used_before_list || list.in_use().next().is_some() {
            bail!(
                "tenant {tenant} has keys already: copy pseudonym.key from its relay or importer, \
                 and give it as --add FILE. If all are lost, give --rotate"
            );
        }
    }
    let existing = keys.ensure_pseudonym_keys(tenant)?;
    if !keys.report(tenant)?.pseudonym.is_shared {
        keys.add_pseudonym_keys(tenant, existing)?;
    }
    keys.ensure_digest_key(tenant)?;
    Ok(())
}

/// Returns the fingerprints of the profile's keys that the ledger does not list, the current one last.
/// An older key that was retired stays so.
async fn unlisted_keys(tenant: &str, connection: &Connection) -> Result<Vec<Vec<u8>>> {
    let list = names::key_list(tenant, connection).await?;
    let own = connection.tenant_keys.pseudonym_keys(tenant)?;
    ensure!(
        !own.is_empty(),
        "this profile has no pseudonym key of {tenant}"
    );

    let own = own.iter().map(|key| key.fingerprint_bytes().to_vec());
    let unlisted = own.enumerate().rev().filter(|(position, own)| {
        let listed = list.keys.iter().find(|it| it.fingerprint == *own);
        listed.is_none_or(|it| it.retired && *position == 0)
    });
    Ok(unlisted.map(|(_, fingerprint)| fingerprint).collect())
}

async fn describe(
    arguments: &TenantKeysArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let tenant = arguments.tenant.as_str();
    let keys = &connection.tenant_keys;

    // The files can be shown without the ledger, and by a profile that has no role.
    let listed = match names::key_list(tenant, &connection.with_short_timeout()).await {
        Ok(list) => list.keys,
        Err(error) => {
            let topic = "which keys the ledger lists";
            errln!("warning: {}", escape(&could_not_check(topic, &error)));
            Vec::new()
        }
    };
    let own = keys.pseudonym_keys(tenant)?;
    let listed_row = |key: &v1::ListedKey| {
        let is_own = own
            .iter()
            .any(|it| key.fingerprint == it.fingerprint_bytes());
        let state = match (key.retired, is_own) {
            (true, _) => "retired",
            (false, true) => "in this profile",
            (false, false) => "MISSING in this profile",
        };
        let by = match key.collector_id.as_str() {
            "" => format!("a registrar, in entry {}", key.index),
            collector => format!("collector {collector}, in entry {}", key.index),
        };
        [hex::encode(&key.fingerprint), state.to_owned(), by]
    };
    let listed_table = table(
        ["LISTED KEY", "STATE", "LISTED BY"],
        listed.iter().map(listed_row),
    );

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
        .map(|address| command_names::operator_subject(Some(tenant), address, connection))
        .transpose()?;
    let report = TenantKeyReport {
        tenant: tenant.to_owned(),
        files,
        listed: Proto::all(listed),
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
    if !report.listed.is_empty() {
        text += &format!("\n{listed_table}");
    }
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
