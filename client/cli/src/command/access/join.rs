//! `proofline access join`: creates the keys and the request, and installs the answer.

pub(crate) mod arguments;
mod node;

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum as _;
use proofline_client::IfExists;
use proofline_joining::{
    Fingerprint, JoinRequest, JoinResponse as Given, KeyFiles, RequestedIdentity, Role,
    write_private,
};
use proofline_proto::shell::quote;
use proofline_views::report::admin::{JoinReport, JoinRequestReport};

use self::{
    arguments::{JoinCommand, JoinPaths},
    node::NodeStep,
};
use crate::{
    arguments::VantageName,
    identity::{self, NamedKey, ProfileIdentity},
    output::{CommandOutput, facts},
    prompt::confirm,
};

/// The node's state directory in the packages.
const NODE: &str = "/var/lib/proofline";
const EVERY_TENANT: &str = "*";

pub(super) fn run(command: JoinCommand) -> Result<CommandOutput> {
    match command {
        JoinCommand::Person {
            name,
            roles,
            tenant,
            signs,
            subject,
            place,
        } => {
            let roles: Vec<Role> = match (roles.is_empty(), signs.is_empty()) {
                (false, _) => roles.into_iter().map(Into::into).collect(),
                (true, true) => vec![Role::Auditor],
                (true, false) => vec![Role::Operator, Role::Auditor, Role::Responder],
            };
            let everywhere = || (!signs.is_empty()).then(|| EVERY_TENANT.to_owned());
            let tenant = tenant.or_else(everywhere).context(
                "give the tenant whose records you need as --tenant, or '*' for all tenants",
            )?;
            let wants = RequestedIdentity::Person {
                roles,
                tenant,
                signs: signs.iter().map(|it| (*it).into()).collect(),
                subject,
                serves_at: None,
            };
            create_request(&name, wants, place, &identity::directory())
        }
        JoinCommand::Collector {
            name,
            tenant,
            vantages,
            agents,
            relay,
            place,
        } => {
            let vantages = vantages.into_iter().map(spelled).collect();
            create_request(
                &name,
                RequestedIdentity::Collector {
                    tenant,
                    vantages,
                    agents,
                    relay,
                },
                place,
                &identity::directory(),
            )
        }
        JoinCommand::Console {
            name,
            tenant,
            place,
        } => {
            let (roles, subject) = (vec![Role::Console], String::new());
            let wants = RequestedIdentity::Person {
                roles,
                tenant,
                signs: Vec::new(),
                subject,
                serves_at: None,
            };
            create_request(&name, wants, place, &identity::directory())
        }
        JoinCommand::Node {
            name,
            host,
            aliases,
            peer_port,
            client_port,
            tiles_listen,
            place,
        } => {
            let machine = || {
                fs::read_to_string("/proc/sys/kernel/hostname").map(|name| name.trim().to_owned())
            };
            let host = host.map_or_else(machine, Ok)?;
            let name = name.map_or_else(machine, Ok)?;
            create_request(
                &name,
                RequestedIdentity::Node {
                    host,
                    aliases,
                    peer_port,
                    client_port,
                    tiles_listen,
                },
                place,
                Path::new(NODE),
            )
        }
        JoinCommand::LogServer { name, host, place } => {
            let (roles, tenant) = (vec![Role::Auditor], EVERY_TENANT.to_owned());
            let wants = RequestedIdentity::Person {
                roles,
                tenant,
                signs: Vec::new(),
                subject: String::new(),
                serves_at: Some(host),
            };
            create_request(&name, wants, place, &identity::directory())
        }
        JoinCommand::Answer {
            file,
            fingerprint,
            dir,
            no_init,
            start,
        } => {
            let step = match (no_init, start) {
                (true, _) => NodeStep::WriteFiles,
                (false, false) => NodeStep::Initialise,
                (false, true) => NodeStep::Start,
            };
            install_answer(file, fingerprint, dir, step)
        }
    }
}

fn spelled(vantage: VantageName) -> String {
    vantage
        .to_possible_value()
        .map(|it| it.get_name().to_owned())
        .unwrap_or_default()
}

fn create_request(
    name: &str,
    wants: RequestedIdentity,
    paths: JoinPaths,
    usual: &Path,
) -> Result<CommandOutput> {
    let option = paths
        .dir
        .as_ref()
        .map(|given| format!(" --dir {}", quote(&given.to_string_lossy())))
        .unwrap_or_default();
    let directory = paths.dir.unwrap_or_else(|| usual.to_owned());
    fs::create_dir_all(&directory)
        .with_context(|| format!("{}: name another directory with --dir", directory.display()))?;
    let out = paths
        .out
        .unwrap_or_else(|| PathBuf::from(format!("{name}.request")));
    // A person who asks for more replaces the earlier request, which has the same keys.
    let is_own = matches!(wants, RequestedIdentity::Person { .. })
        && JoinRequest::read(&out).is_ok_and(|earlier| earlier.name == name);
    let asks_again = is_own
        && KeyFiles {
            directory: &directory,
            name,
        }
        .tls()
        .exists();
    ensure!(
        asks_again || !out.exists(),
        "{} exists already",
        out.display()
    );
    let request = JoinRequest::new(
        wants,
        &KeyFiles {
            directory: &directory,
            name,
        },
    )?;
    request.write(
        &out,
        if asks_again {
            IfExists::Replaced
        } else {
            IfExists::Kept
        },
    )?;
    let fingerprint = request.fingerprint().to_string();
    let mut text = facts([
        ("request", out.display().to_string()),
        ("asks for", request.summary()),
        ("fingerprint", fingerprint.clone()),
        ("keys", directory.display().to_string()),
    ]);
    text.push_str(&format!(
        "\nnext: send the request to a registrar. When you have the answer, run: proofline access \
         join answer{option}\n"
    ));
    Ok(CommandOutput::new(
        text,
        JoinRequestReport {
            request: out.display().to_string(),
            summary: request.summary(),
            fingerprint,
            directory: directory.display().to_string(),
        },
    ))
}

/// Returns the directory of the keys that an answer is for.
fn keys_of(answer: &Given, directory: Option<&PathBuf>) -> PathBuf {
    let usual = || {
        if answer.place.is_some() {
            PathBuf::from(NODE)
        } else {
            identity::directory()
        }
    };
    directory.cloned().unwrap_or_else(usual)
}

/// Finds the answer in the working directory that matches local keys: a registrar also has other
/// people's answers.
fn own_answer(directory: Option<&PathBuf>) -> Result<PathBuf> {
    let files = fs::read_dir(".")?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<Vec<_>>>()?;
    let is_own = |path: &PathBuf| {
        path.extension().is_some_and(|it| it == "answer")
            && Given::read(path).is_ok_and(|(answer, _)| {
                KeyFiles {
                    directory: &keys_of(&answer, directory),
                    name: &answer.name,
                }
                .tls()
                .exists()
            })
    };
    match files
        .into_iter()
        .filter(is_own)
        .collect::<Vec<_>>()
        .as_slice()
    {
        [one] => Ok(one.clone()),
        [] => bail!(
            "no answer in this directory is for your keys: give the answer file, and the \
             directory of the keys with --dir"
        ),
        several => bail!(
            "{} answers in this directory are for your keys: give the file of one",
            several.len()
        ),
    }
}

fn install_answer(
    file: Option<PathBuf>,
    expected: Option<Fingerprint>,
    directory: Option<PathBuf>,
    step: NodeStep,
) -> Result<CommandOutput> {
    let file = file.map_or_else(|| own_answer(directory.as_ref()), Ok)?;
    let (answer, found) = Given::read(&file)?;
    let is_node = answer.place.is_some();
    ensure!(
        is_node || step != NodeStep::Start,
        "--start is for nodes, and this answer is for none"
    );
    let directory = keys_of(&answer, directory.as_ref());
    let keys = KeyFiles {
        directory: &directory,
        name: &answer.name,
    };
    ensure!(
        keys.tls().exists(),
        "{} does not exist: give the directory of the request's keys with --dir",
        keys.tls().display()
    );
    // An attacker who can replace the trust policy can forge the log.
    match expected {
        Some(expected) => {
            ensure!(
                expected == found,
                "do not use this answer: its fingerprint is {found}, so the registrar did not \
                 write it"
            )
        }
        None => {
            errln!(
                "{}",
                facts([
                    ("ledger", answer.origin.clone()),
                    ("fingerprint", found.to_string())
                ])
            );
            let question = "Did the registrar tell you this fingerprint, by phone or in person?";
            if !confirm(
                question,
                "give the fingerprint that the registrar told you with --fingerprint",
            )? {
                bail!("nothing was written");
            }
        }
    }
    if is_node {
        node::take(&answer, &keys, step)
    } else {
        write_profile(&answer, &keys)
    }
}

fn write_profile(answer: &Given, keys: &KeyFiles<'_>) -> Result<CommandOutput> {
    let path = keys.directory.join(identity::PROFILE);
    if let Ok(text) = fs::read_to_string(&path) {
        let origin = toml::from_str::<toml::Table>(&text)
            .ok()
            .and_then(|it| Some(it.get("origin")?.as_str()?.to_owned()));
        let is_same = origin.as_ref() == Some(&answer.origin);
        ensure!(
            is_same,
            "{} is the profile of another ledger: repeat the request with another --dir",
            path.display()
        );
    }
    let file = |name: &str| keys.directory.join(name);
    let certificate = format!("{}.tls.pem", answer.name);
    write_private(&file("ledger.policy"), &answer.policy)?;
    write_private(&file("clients-root.pem"), &answer.certificates.clients_root)?;
    write_private(&file(&certificate), &answer.certificates.client)?;
    let name = |path: PathBuf| path.file_name().map(PathBuf::from).unwrap_or_default();
    let named = |tenant: Option<&String>, vantage: Option<&String>| NamedKey {
        id: answer.name.clone(),
        key: name(keys.signing()),
        tenant: tenant.cloned(),
        vantage: vantage.cloned(),
    };
    let own = match &answer.wants {
        RequestedIdentity::Collector {
            tenant, vantages, ..
        } => ProfileIdentity {
            collector: Some(named(Some(tenant), vantages.first())),
            operator: None,
        },
        RequestedIdentity::Person { signs, .. } if !signs.is_empty() => ProfileIdentity {
            collector: None,
            operator: Some(named(None, None)),
        },
        _ => ProfileIdentity::default(),
    };
    let mut profile = toml::Table::new();
    profile.insert("origin".to_owned(), answer.origin.clone().into());
    profile.insert("endpoints".to_owned(), answer.endpoints.clone().into());
    profile.insert("policy".to_owned(), "ledger.policy".into());
    let tls = [
        ("roots", "clients-root.pem".to_owned()),
        ("certificate", certificate),
        ("key", name(keys.tls()).display().to_string()),
    ];
    profile.insert(
        "tls".to_owned(),
        toml::Table::from_iter(tls.map(|(key, value)| (key.to_owned(), value.into()))).into(),
    );
    profile.extend(toml::Table::try_from(&own)?);
    write_private(&path, toml::to_string(&profile)?)?;
    let next = match &answer.wants {
        RequestedIdentity::Collector { relay: true, .. } => {
            "proofline-relay run --config FILE, with this profile as its tenant's".to_owned()
        }
        RequestedIdentity::Collector { .. } => "proofline event append -".to_owned(),
        RequestedIdentity::Person {
            serves_at: Some(_), ..
        } => "proofline-node serve-log --config FILE, with the profile's [tls] as its [client_tls]"
            .to_owned(),
        RequestedIdentity::Person { tenant, .. } if tenant != EVERY_TENANT => {
            format!("proofline session list --tenant {}", quote(tenant))
        }
        _ => "proofline cluster status".to_owned(),
    };
    let usual = identity::directory() == keys.directory;
    let profile = if usual {
        String::new()
    } else {
        format!(
            "export PROOFLINE_PROFILE={}\n",
            fs::canonicalize(&path)?.display()
        )
    };
    let text = format!(
        "{}\nnext:\n{profile}{next}\n",
        facts([
            ("ledger", answer.origin.clone()),
            ("profile", path.display().to_string())
        ])
    );
    Ok(CommandOutput::new(
        text,
        JoinReport::Client {
            origin: answer.origin.clone(),
            profile: path.display().to_string(),
        },
    ))
}
