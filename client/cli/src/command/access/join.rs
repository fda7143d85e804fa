//! `proofline access join`: creates the keys and the request, and installs the answer.

pub(crate) mod arguments;
pub(super) mod node;
pub(super) mod node_directory;

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum as _;
use proofline_client::IfExists;
use proofline_joining::{
    Certificates, ExternalTls, Fingerprint, JoinRequest, JoinResponse, KeyFiles, RequestedIdentity,
    Role, TlsDirectory, write_private,
};
use proofline_text::{shell::quote, text_file::read_text};
use proofline_verifier::escape;
use proofline_views::report::admin::{JoinReport, JoinRequestReport};

use self::{
    arguments::{JoinCommand, JoinPaths},
    node::{NodeStep, TlsConfig},
    node_directory::NodeDirectory,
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

/// How the user vouches for an answer.
enum Confirmation {
    Fingerprint(Fingerprint),
    Prompt,
    Given,
}

pub(super) fn run(command: JoinCommand) -> Result<CommandOutput> {
    match command {
        JoinCommand::Person {
            name,
            roles,
            tenant,
            signs,
            groups,
            subject,
            place,
        } => {
            let roles: Vec<Role> = match (roles.is_empty(), signs.is_empty()) {
                (false, _) => roles.into_iter().map(Into::into).collect(),
                (true, true) if groups.is_empty() => vec![Role::Auditor],
                (true, true) => vec![Role::Responder],
                (true, false) => vec![Role::Operator, Role::Auditor, Role::Responder],
            };
            let everywhere = || (!signs.is_empty()).then(|| EVERY_TENANT.to_owned());
            let tenant = tenant.or_else(everywhere).context(
                "give the tenant whose records you need as --tenant, or '*' for all tenants",
            )?;

            let is_responder = signs
                .iter()
                .any(|it| matches!(it, arguments::SigningRoleName::Responder));
            if is_responder && subject.is_empty() {
                errln!(
                    "note: without --person you can contain agents, but not approve their calls. \
                     Give your subject at the identity provider, as events name you"
                );
            }

            let wants = RequestedIdentity::Person {
                roles,
                tenant,
                signs: signs.iter().map(|role| (*role).into()).collect(),
                groups,
                subject,
                serves_at: None,
            };
            create_request(&name, wants, place, None)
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
            let wants = RequestedIdentity::Collector {
                tenant,
                vantages,
                agents,
                relay,
            };
            create_request(&name, wants, place, None)
        }
        JoinCommand::Console {
            name,
            tenant,
            place,
        } => {
            let wants = RequestedIdentity::Person {
                roles: vec![Role::Console],
                tenant,
                signs: Vec::new(),
                groups: Vec::new(),
                subject: String::new(),
                serves_at: None,
            };
            create_request(&name, wants, place, None)
        }
        JoinCommand::Node {
            name,
            host,
            aliases,
            peer_port,
            client_port,
            tiles_listen,
            peer_tls,
            place,
        } => {
            ensure!(
                place.tls.is_some() == peer_tls.is_some(),
                "a node needs --peer-tls beside --tls"
            );

            let hostname = || {
                fs::read_to_string("/proc/sys/kernel/hostname").map(|name| name.trim().to_owned())
            };
            let host = host.map_or_else(hostname, Ok)?;
            let name = name.map_or_else(hostname, Ok)?;

            let wants = RequestedIdentity::Node {
                host,
                aliases,
                peer_port,
                client_port,
                tiles_listen,
            };
            create_request(&name, wants, place, peer_tls.as_deref())
        }
        JoinCommand::LogServer { name, host, place } => {
            let wants = RequestedIdentity::Person {
                roles: vec![Role::Auditor],
                tenant: EVERY_TENANT.to_owned(),
                signs: Vec::new(),
                groups: Vec::new(),
                subject: String::new(),
                serves_at: Some(host),
            };
            create_request(&name, wants, place, None)
        }
        JoinCommand::Answer {
            file,
            fingerprint,
            dir,
            no_init,
            start,
            yes,
        } => {
            let step = match (no_init, start) {
                (true, _) => NodeStep::WriteFiles,
                (false, false) => NodeStep::Initialise,
                (false, true) => NodeStep::Start,
            };
            let confirmation = match (fingerprint, yes) {
                (Some(expected), _) => Confirmation::Fingerprint(expected),
                (None, true) => Confirmation::Given,
                (None, false) => Confirmation::Prompt,
            };
            install_answer(file, confirmation, dir, step)
        }
    }
}

fn spelled(vantage: VantageName) -> String {
    vantage
        .to_possible_value()
        .expect("no vantage is skipped on the command line")
        .get_name()
        .to_owned()
}

fn create_request(
    name: &str,
    wants: RequestedIdentity,
    paths: JoinPaths,
    peer_tls: Option<&Path>,
) -> Result<CommandOutput> {
    let certificates = paths
        .tls
        .map(|tls| external_certificates(&wants, &tls, peer_tls))
        .transpose()?;

    let option = paths
        .dir
        .as_ref()
        .map(|given| format!(" --dir {}", quote(&given.to_string_lossy())))
        .unwrap_or_default();
    let directory = paths.dir.unwrap_or_else(|| default_directory(&wants));
    fs::create_dir_all(&directory)
        .with_context(|| format!("{}: name another directory with --dir", directory.display()))?;

    let out = paths
        .out
        .unwrap_or_else(|| PathBuf::from(format!("{name}.request")));
    let keys = KeyFiles {
        directory: &directory,
        name,
    };

    // A person who asks for more replaces the earlier request, which has the same keys.
    let is_own = matches!(wants, RequestedIdentity::Person { .. })
        && JoinRequest::read(&out).is_ok_and(|earlier| earlier.name == name);
    let asks_again = is_own && (certificates.is_some() || keys.tls().exists());
    ensure!(
        asks_again || !out.exists(),
        "{} exists already",
        out.display()
    );

    let request = JoinRequest::with_certificates(wants, &keys, certificates)?;
    let if_exists = if asks_again {
        IfExists::Replaced
    } else {
        IfExists::Kept
    };
    request.write(&out, if_exists)?;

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

    let report = JoinRequestReport {
        request: out.display().to_string(),
        summary: request.summary(),
        fingerprint,
        directory: directory.display().to_string(),
    };
    Ok(CommandOutput::new(text, report))
}

/// Returns the directory of the keys that an answer is for.
fn keys_of(answer: &JoinResponse, directory: Option<&PathBuf>) -> PathBuf {
    directory
        .cloned()
        .unwrap_or_else(|| default_directory(&answer.wants))
}

fn default_directory(wants: &RequestedIdentity) -> PathBuf {
    match wants {
        RequestedIdentity::Node { .. } => PathBuf::from(NODE),
        RequestedIdentity::Person { .. } | RequestedIdentity::Collector { .. } => {
            identity::directory()
        }
    }
}

/// Returns a key file that the requester of an answer has.
pub(super) fn own_key(answer: &JoinResponse, directory: &Path) -> PathBuf {
    let keys = KeyFiles {
        directory,
        name: &answer.name,
    };
    match &answer.certificates.external {
        None => keys.tls(),
        Some(_) if answer.wants.signs() => keys.signing(),
        Some(external) => external.client.key(),
    }
}

/// Checks the certificates that another CA keeps on this machine.
pub(super) fn external_certificates(
    wants: &RequestedIdentity,
    tls: &Path,
    peer_tls: Option<&Path>,
) -> Result<Certificates> {
    let files = ExternalTls {
        client: TlsDirectory::new(tls)?,
        peer: peer_tls.map(TlsDirectory::new).transpose()?,
    };
    Certificates::external(files.verify(&wants.hosts())?, files)
}

/// Finds the answer in the working directory that matches local keys: a registrar also has other
/// people's answers.
fn own_answer(directory: Option<&PathBuf>) -> Result<PathBuf> {
    let files = fs::read_dir(".")?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<Vec<_>>>()?;

    let is_own = |path: &PathBuf| {
        path.extension()
            .is_some_and(|extension| extension == "answer")
            && JoinResponse::read(path)
                .is_ok_and(|(answer, _)| own_key(&answer, &keys_of(&answer, directory)).exists())
    };

    let own_answers: Vec<_> = files.into_iter().filter(is_own).collect();
    match own_answers.as_slice() {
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
    confirmation: Confirmation,
    directory: Option<PathBuf>,
    step: NodeStep,
) -> Result<CommandOutput> {
    let file = file.map_or_else(|| own_answer(directory.as_ref()), Ok)?;
    let carried = file
        .is_dir()
        .then(|| NodeDirectory::open(&file))
        .transpose()?;
    let (answer, found) =
        JoinResponse::read(carried.as_ref().map_or(&file, |carried| &carried.answer))?;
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
    let key = own_key(&answer, &directory);
    ensure!(
        carried.is_some() || key.exists(),
        "{} does not exist: give the directory of the request's keys with --dir",
        key.display()
    );

    if let Some(external) = &answer.certificates.external {
        let named = external.verify(&answer.wants.hosts())?;
        let admitted = &answer.certificates.spiffe_id;
        ensure!(
            named == *admitted,
            "the certificate names {named}, but {admitted} was admitted"
        );
    }
    if let Some(carried) = &carried {
        ensure!(is_node, "this answer is not for a node: give its file");
        carried.check(&directory)?;
        errln!("warning: {}", node_directory::WARNING);
    }

    // An attacker who can replace the trust policy can forge the log.
    match confirmation {
        Confirmation::Given => (),
        Confirmation::Fingerprint(expected) => {
            ensure!(
                expected == found,
                "do not use this answer: its fingerprint is {found}, so the registrar did not \
                 write it"
            )
        }
        // A directory has private keys, so it came over a trusted channel.
        Confirmation::Prompt if carried.is_some() => {
            let question = format!(
                "Is this the first start of {}, on any machine?",
                escape(&answer.name)
            );
            ensure!(
                confirm(&question, "give --yes if this node has never run")?,
                "nothing was written"
            );
        }
        Confirmation::Prompt => {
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

    if let Some(carried) = carried {
        carried.move_to(&directory)?;
    }
    if is_node {
        node::take(&answer, &keys, step)
    } else {
        write_profile(&answer, &keys, None)
    }
}

/// Writes the profile. `operator` names a signing key that is not among `keys`.
pub(super) fn write_profile(
    answer: &JoinResponse,
    keys: &KeyFiles<'_>,
    operator: Option<NamedKey>,
) -> Result<CommandOutput> {
    let path = keys.directory.join(identity::PROFILE);
    if path.try_exists()? {
        let text = read_text(&path).with_context(|| path.display().to_string())?;
        let origin = toml::from_str::<toml::Table>(&text)
            .ok()
            .and_then(|profile| Some(profile.get("origin")?.as_str()?.to_owned()));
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

    let name = |path: PathBuf| path.file_name().map(PathBuf::from).unwrap_or_default();
    let tls = if let Some(external) = &answer.certificates.external {
        TlsConfig::from(&external.client)
    } else {
        write_private(&file("clients-root.pem"), &answer.certificates.clients_root)?;
        write_private(&file(&certificate), &answer.certificates.client)?;
        TlsConfig {
            certificate,
            key: name(keys.tls()).display().to_string(),
            roots: "clients-root.pem".to_owned(),
        }
    };

    let named = |tenant: Option<&String>, vantage: Option<&String>| NamedKey {
        id: answer.name.clone(),
        key: name(keys.signing()),
        tenant: tenant.cloned(),
        vantage: vantage.cloned(),
    };
    let own_identity = match &answer.wants {
        RequestedIdentity::Collector {
            tenant, vantages, ..
        } => ProfileIdentity {
            collector: Some(named(Some(tenant), vantages.first())),
            operator: None,
        },
        RequestedIdentity::Person { .. } if answer.wants.signs() => ProfileIdentity {
            collector: None,
            operator: Some(named(None, None)),
        },
        _ => ProfileIdentity {
            collector: None,
            operator,
        },
    };

    let mut profile = toml::Table::new();
    profile.insert("origin".to_owned(), answer.origin.clone().into());
    profile.insert("endpoints".to_owned(), answer.endpoints.clone().into());
    profile.insert("policy".to_owned(), "ledger.policy".into());
    profile.insert("tls".to_owned(), toml::Value::try_from(tls)?);
    profile.extend(toml::Table::try_from(&own_identity)?);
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

    let is_default_directory = identity::directory() == keys.directory;
    let profile = if is_default_directory {
        String::new()
    } else {
        format!(
            "export PROOFLINE_PROFILE={}\n",
            fs::canonicalize(&path)?.display()
        )
    };
    let summary = facts([
        ("ledger", answer.origin.clone()),
        ("profile", path.display().to_string()),
    ]);
    let text = format!("{summary}\nnext:\n{profile}{next}\n");

    let report = JoinReport::Client {
        origin: answer.origin.clone(),
        profile: path.display().to_string(),
    };
    Ok(CommandOutput::new(text, report))
}
