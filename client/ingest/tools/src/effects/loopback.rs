//! Tells from a line whether a command acts on this machine or on another.
//!
//! A tunnel that an earlier call opened is invisible.

use super::{
    Command, Walker,
    database::{DatabaseLocation, HOST_VARIABLES},
    network::{host_of, is_local},
};
use crate::{program::ProgramKind, verbs::has, workspace::Workspace};

/// Options whose value is a server, where the table declares them as targets.
const SERVER_OPTIONS: [&str; 5] = ["-h", "-S", "--endpoint-url", "--host", "--server"];
/// Options that choose something on another machine, whichever program has them.
const REMOTE_OPTIONS: &str = "--cluster --context --host --hostname --linked --remote --server";

impl Command<'_> {
    pub(super) fn opens_tunnel(&self) -> bool {
        let forwards = |word: &str| {
            ["proxy", "tunnel", "port-forward", "start-session"]
                .iter()
                .any(|name| word.ends_with(name))
        };
        let is_client = self.spec.kind.is_none() || self.spec.remote;

        self.name == "socat"
            || forwards(&self.name)
            || (is_client && self.invocation.texts().take(4).any(forwards))
            || ((self.name.ends_with("ssh") || self.spec.remote) && self.invocation.has(&["-L"]))
    }

    /// Returns the hosts that it is given. A bucket is none.
    fn hosts(&self) -> impl Iterator<Item = &str> {
        let options = self.invocation.options.iter().filter(|option| {
            SERVER_OPTIONS.contains(&option.name.as_ref())
                && self.spec.target.iter().any(|name| *name == option.name)
        });
        let servers = options.filter_map(|option| option.value).map(|value| {
            let name = value.trim_start_matches("tcp:").split([',', ':']).next();
            let name = name.filter(|_| !value.contains("://"));
            name.or_else(|| host_of(value)).unwrap_or(value)
        });

        // The connection string of a database is an operand. Elsewhere a URL may be mere data.
        let is_database = self.spec.kind == Some(ProgramKind::Sql);
        let urls = self.words.iter().filter(|word| {
            word.contains("://") && !word.starts_with("s3://") && !word.contains(' ')
        });
        let urls = urls.map(|url| host_of(url).unwrap_or(url));
        servers.chain(urls.filter(move |host| is_database || !is_local(host)))
    }

    fn has_remote_option(&self) -> bool {
        self.invocation
            .options
            .iter()
            .any(|option| has(REMOTE_OPTIONS, &option.name) && !option.value.is_some_and(is_local))
    }
}

impl Walker<'_> {
    /// Returns whether a client of servers names this machine, and nothing points beyond it.
    pub(super) fn is_on_loopback(&self, command: &Command<'_>) -> bool {
        if !command.spec.remote || command.is_production || self.may_be_elsewhere() {
            return false;
        }

        let is_named = command.hosts().next().is_some() || command.invocation.has(&["--local"]);
        let has_other_server = match command.spec.kind {
            Some(ProgramKind::Sql) => self.database_location(command) != DatabaseLocation::Local,
            None | Some(ProgramKind::Names) => {
                command.has_remote_option() || command.words.iter().any(|it| it.starts_with('$'))
            }
            Some(_) => true,
        };
        is_named && command.hosts().all(is_local) && !has_other_server
    }

    /// Returns whether a command of which little is known names another machine, or an account.
    pub(super) fn names_host(&self, command: &Command<'_>) -> bool {
        let is_host = |word: &str| {
            let word = word.rsplit('=').next().unwrap_or(word);
            let is_address = word.contains("://")
                || word
                    .split_once('@')
                    .is_some_and(|(user, _)| !user.is_empty())
                || (word.matches('.').nth(1).is_some() && !word.contains(['/', '\\']));
            is_address && !word.contains(' ') && host_of(word).is_some_and(|it| !is_local(it))
        };
        let mut targets = command.invocation.values(&command.spec.target);

        self.may_be_elsewhere()
            || command.has_remote_option()
            || command.words.iter().any(|word| is_host(word))
            || (command.spec.remote && targets.any(|it| !is_local(host_of(it).unwrap_or(it))))
    }

    /// Returns whether the line so far may send any command to another machine.
    fn may_be_elsewhere(&self) -> bool {
        self.has_tunnel
            || self.is_on_server
            || self.workspace == Workspace::remote()
            || self.variables.targets().any(|(_, value)| !is_local(value))
            || HOST_VARIABLES.iter().any(|it| self.variables.is_set(it))
    }
}
