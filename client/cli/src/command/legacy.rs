//! The command names of releases up to 0.2, and `calls`, which people guess. They are hidden from the help, and work as they did,
//! without a warning.
//!
//! A command line is first parsed with the old names mounted, so that help and errors use the name
//! that was typed. If it used an old name, that is replaced, and the line is parsed again as a
//! current one.

use std::{ffi::OsString, iter};

use clap::{ArgMatches, Command};

/// Each old name with its current one. Subcommands and arguments that follow are the same under
/// both.
pub(super) const RENAMED: &[(&str, &str)] = &[
    ("join", "access join"),
    ("admit", "access admit"),
    ("role", "access role"),
    ("operator", "access operator"),
    ("collector", "access collector"),
    ("keys", "access keys"),
    ("command", "access command"),
    ("purpose", "agent purpose"),
    ("server", "agent server"),
    ("tool", "agent tool"),
    ("status", "cluster status"),
    ("backup", "cluster backup"),
    ("upgrade", "cluster upgrade"),
    ("outlet", "cluster outlet"),
    ("genesis", "cluster genesis"),
    ("node register", "cluster node register"),
    ("node retire", "cluster node retire"),
    ("node policy", "cluster trust-policy"),
    ("membership add", "cluster node add"),
    ("membership remove", "cluster node remove"),
    ("log list", "cluster logs list"),
    ("log prepare", "cluster logs prepare"),
    ("log end", "cluster logs end"),
    ("log sign", "cluster logs sign"),
    ("log confirm", "cluster logs confirm"),
    ("containment list", "contain list"),
    ("containment watch", "contain watch"),
    ("containment effect", "contain effect"),
    ("containment release", "contain release"),
    ("append", "event append"),
    ("import", "event import"),
    ("propose", "event propose"),
    ("outcome", "event outcome"),
    ("prove", "evidence prove"),
    ("verify", "evidence verify"),
    ("checkpoint", "evidence checkpoint"),
    ("decision", "evidence decision"),
    ("replay", "evidence replay"),
    ("archive", "evidence archive export"),
    ("archive-check", "evidence archive check"),
    ("entry", "log show"),
    ("tail", "log tail"),
    ("calls", "log calls"),
    ("hold", "payload hold"),
    ("retention", "payload retention"),
    ("payload erasure", "payload status"),
    ("unresolved", "review unresolved"),
    ("blast-radius", "session blast-radius"),
];

/// Parses a command line that may use an old name. The matches are those of `program`, which has
/// only the current names.
pub(super) fn try_get_matches(
    program: Command,
    mut line: Vec<OsString>,
) -> Result<ArgMatches, clap::Error> {
    let matches = with_old_names(program.clone()).try_get_matches_from(&line)?;
    let typed: Vec<_> = iter::successors(matches.subcommand(), |(_, below)| below.subcommand())
        .map(|(name, _)| name)
        .collect();
    let Some((old, current)) = RENAMED
        .iter()
        .find(|(old, _)| typed.starts_with(&words(old)))
    else {
        return Ok(matches);
    };
    for position in name_positions(&line)
        .into_iter()
        .take(words(old).len())
        .rev()
    {
        line.remove(position);
    }
    line.splice(1..1, words(current).into_iter().map(OsString::from));
    program.try_get_matches_from(line)
}

/// Mounts a copy of each renamed command under its old name.
pub(super) fn with_old_names(program: Command) -> Command {
    RENAMED.iter().fold(program, |program, (old, current)| {
        match words(current)
            .into_iter()
            .try_fold(&program, |group, name| group.find_subcommand(name))
            .cloned()
        {
            Some(command) => mount(program, &words(old), command),
            None => program,
        }
    })
}

/// Hides only the first part of `path` that is not a current name, so that the help of an old group
/// still lists its commands.
fn mount(parent: Command, path: &[&'static str], command: Command) -> Command {
    match path {
        [] => parent,
        [name] => {
            let is_in_old_group = parent.is_hide_set();
            parent.subcommand(command.name(name).hide(!is_in_old_group))
        }
        [group, rest @ ..] if parent.find_subcommand(group).is_some() => {
            parent.mut_subcommand(group, |group| mount(group, rest, command))
        }
        [group, rest @ ..] => {
            let group = Command::new(group)
                .hide(true)
                .subcommand_required(true)
                .arg_required_else_help(true);
            parent.subcommand(mount(group, rest, command))
        }
    }
}

/// Returns the positions of the words that are not options or their values. Exact up to the name of
/// the last subcommand: before it there are only global options, and all but `--details` take one value.
fn name_positions(line: &[OsString]) -> Vec<usize> {
    let mut positions = Vec::new();
    let mut rest = line.iter().enumerate().skip(1);
    while let Some((position, word)) = rest.next() {
        match word.as_encoded_bytes() {
            [b'-', b'-', option @ ..] if option.contains(&b'=') || option == b"details" => {}
            [b'-', b'-', ..] | [b'-', _] => drop(rest.next()),
            [b'-', ..] => {}
            _ => positions.push(position),
        }
    }
    positions
}

fn words(path: &'static str) -> Vec<&'static str> {
    path.split(' ').collect()
}
