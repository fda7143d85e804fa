//! `--nodes`: founds or restores a whole cluster. It makes the nodes' requests on this machine, and
//! admits them like any others.
//!
//! The nodes' directories appear together at the end, so a failure leaves no keys behind.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{self, Path},
};

use anyhow::{Context as _, Result, ensure};
use proofline_joining::{JoinResponse, KeyFiles, RootStore};
use proofline_text::shell::quote;
use proofline_views::Connection;
use tempfile::TempDir;

use super::{
    AdmissionResult, AdmitArguments, Certifier, RequestFile, confirm_requests,
    ensure_no_name_twice, new_log,
    node_list::NodeList,
    own_profile::OwnProfile,
    recovery::{Plan, ensure_unused},
    report,
    restore::LostLedger,
    write_answer, write_answers,
};
use crate::{
    command::{
        access::join::{node_directory::WARNING, own_key, write_profile},
        recovery_order::PLAN,
        signing::signatories_if_any,
    },
    identity::PROFILE,
    output::CommandOutput,
};

pub(super) fn found(
    list: &Path,
    origin: &str,
    people: Vec<RequestFile>,
    arguments: &AdmitArguments,
) -> Result<CommandOutput> {
    let list = NodeList::read(list)?;
    for file in &people {
        let certificates = file.request.certificates.as_ref();
        let has_own_ca = certificates.is_some_and(|certificates| certificates.external.is_some());
        ensure!(
            has_own_ca == list.has_own_ca(),
            "{} and the nodes would not trust each other: use both `access join --tls` and \
             [own_ca], or neither",
            file.request.name
        );
    }

    let staging = stage(&arguments.out)?;
    let mut files = list.requests(staging.path())?;
    let nodes = next_steps(&files, &arguments.out);
    files.extend(people);
    ensure_no_name_twice(&files)?;
    confirm_requests(&files, "Admit all of them?", arguments.yes)?;

    let roots = match &arguments.roots {
        Some(roots) if !list.has_own_ca() && !roots.try_exists()? => {
            Some(create_roots(roots, origin)?)
        }
        _ => Certifier::roots_for(&files, arguments)?,
    };
    let certifier = Certifier::sign(roots, &mut files, arguments)?;
    let answers = new_log::found(&files, origin)?;
    let mut outcomes = write_answers(&files, &answers, &certifier)?;
    publish(staging, &arguments.out, &mut outcomes)?;

    let mut output = report(&files, &outcomes);
    output.text += &install_own_answer(&answers, &arguments.own_directory())?;
    output.text += &nodes;
    Ok(output)
}

pub(super) fn restore(
    list: &Path,
    backup: &Path,
    arguments: &AdmitArguments,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    ensure!(
        arguments.requests.is_empty(),
        "a restore with --nodes takes no requests: admit them once the ledger runs"
    );
    let list = NodeList::read(list)?;
    let lost = LostLedger::read(backup)?;
    let connection = connect();
    let held = lost.held_checkpoint(&connection);
    let signatories = signatories_if_any(&arguments.signers, || connection)?;

    // Everything that can be refused comes before the replay, which may take hours.
    let staging = stage(&arguments.out)?;
    let mut files = list.requests(staging.path())?;
    files
        .iter()
        .try_for_each(|file| ensure_unused(file, &lost.nodes))?;
    confirm_requests(&files, "Replay the backup for these nodes?", arguments.yes)?;

    let roots = Certifier::roots_for(&files, arguments)?;
    let profile = OwnProfile::prepare(arguments, roots.as_ref(), &lost.genesis)?;
    let pending = roots.map(|roots| roots.for_recovery()).transpose()?;
    let certifier = Certifier::sign(pending, &mut files, arguments)?;

    let (first, others) = files.split_first().expect("an empty list was refused");
    let answer = lost.admit(std::slice::from_ref(first), None)?;
    let directory = staging.path().join(&answer.name);
    let incomplete = arguments
        .replay
        .run(backup, held.as_deref(), &answer, &directory)?;

    let plan = Plan::read(&directory.join(PLAN))?;
    plan.confirm(&files, arguments)?;
    if let Some(pending) = certifier.roots() {
        pending.save_pending(plan.successor()?)?;
    }
    certifier.record(&files)?;

    let endpoints = plan.endpoints(others);
    let mut outcomes = vec![write_answer(first, &answer)?];
    outcomes.extend(plan.add_and_sign(others, &signatories)?);
    publish(staging, &arguments.out, &mut outcomes)?;

    let mut text = match profile {
        Some(profile) => profile.install(endpoints, certifier.roots(), arguments)?,
        None => format!("\nprofiles will need: endpoints = {endpoints:?}\n"),
    };
    if signatories.len() < 2 {
        let order = arguments.out.join(&answer.name).join(PLAN).join("order");
        text += &format!(
            "\nwithin 24 hours, two registrars must sign the order, and the nodes must start\n\
             next: proofline cluster logs sign {}\n",
            quote(&order.to_string_lossy())
        );
    }

    let mut output = report(&files, &outcomes);
    output.text = text + &next_steps(&files, &arguments.out);
    Ok(match incomplete {
        Some(error) => output.with_error(error),
        None => output,
    })
}

fn create_roots(directory: &Path, origin: &str) -> Result<RootStore> {
    let domain = origin.split_once('/').map_or(origin, |(domain, _)| domain);
    let roots = RootStore::create(directory, domain, None)
        .context("cannot create the root keys: run `proofline ca init` first")?;
    errln!(
        "created the root keys of {domain} in {}: keep them off the nodes",
        directory.display()
    );
    Ok(roots)
}

/// Makes a private directory beside `out`.
fn stage(out: &Path) -> Result<TempDir> {
    // An earlier cluster leaves an empty one.
    let is_free = !out.try_exists()? || fs::read_dir(out)?.next().is_none();
    ensure!(
        is_free,
        "{} is not empty: delete it, or name another directory with --out",
        out.display()
    );

    tempfile::Builder::new()
        .prefix("unfinished-nodes-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir_in(path::absolute(out)?.with_file_name(""))
        .with_context(|| out.display().to_string())
}

/// Gives the staged directory its final name, also in `outcomes`.
fn publish(staging: TempDir, out: &Path, outcomes: &mut [AdmissionResult]) -> Result<()> {
    fs::rename(staging.path(), out).with_context(|| out.display().to_string())?;
    let staged = staging.keep();

    for outcome in outcomes {
        if let AdmissionResult::Admitted { answer, .. } = outcome
            && let Ok(within) = answer.strip_prefix(&staged)
        {
            *answer = out.join(within);
        }
    }
    Ok(())
}

/// The founder's own answer travels nowhere, so it needs no fingerprint.
fn install_own_answer(answers: &[JoinResponse], directory: &Path) -> Result<String> {
    let own: Vec<_> = answers
        .iter()
        .filter(|answer| answer.place.is_none() && own_key(answer, directory).exists())
        .collect();
    let profile = directory.join(PROFILE);

    match own[..] {
        [answer] if !profile.try_exists()? => {
            write_profile(
                answer,
                &KeyFiles {
                    directory,
                    name: &answer.name,
                },
                None,
            )?;
            Ok(format!(
                "\nyour own answer is installed in {}\n",
                profile.display()
            ))
        }
        _ => Ok(String::new()),
    }
}

fn next_steps(nodes: &[RequestFile], out: &Path) -> String {
    let mut text = format!(
        "\nwarning: {WARNING}\n\nthen move each directory to its node over a secure channel, and run there:\n"
    );
    for node in nodes {
        let directory = out.join(&node.request.name);
        text += &format!(
            "  proofline access join answer {} --start\n",
            quote(&directory.to_string_lossy())
        );
    }
    text
}
