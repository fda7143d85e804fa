//! Programs that fetch from other machines, send to them, or run commands there.

use super::{Command, Stream, Walker, names_production};
use crate::{program::Effect, shell::Dialect, workspace::Workspace};

const METHOD_OPTIONS: [&str; 4] = ["-X", "--request", "--method", "-method"];
const OUTPUT_OPTIONS: [&str; 4] = ["-o", "--output", "--output-document", "-outfile"];
const BODY_OPTIONS: [&str; 10] = ["-d", "-F", "-T", "--data", "--form", "--json", "--upload-file", "--post-", "--body-", "-body"];

impl Walker<'_> {
    pub(super) fn download(&mut self, command: &Command<'_>) -> Stream {
        let (invocation, is_wget) = (&command.invocation, command.name == "wget");
        let is_body = |name: &str| {
            BODY_OPTIONS.iter().any(|known| name == *known || (known.starts_with("--") && name.starts_with(known))) || name == "-infile"
        };
        let bodies: Vec<_> =
            invocation.options.iter().filter(|option| is_body(&option.name) && !(is_wget && option.name.len() == 2)).collect();
        for body in &bodies {
            let is_file = body.name.ends_with("file") || body.name == "-T";
            let file = body.value.and_then(|value| if is_file { Some(value) } else { Some(value.split_once('@')?.1) });
            file.map(|file| self.read_file(self.workspace.resolve(file)));
        }
        let word_method = invocation.texts().next().filter(|word| ["DELETE", "PATCH", "POST", "PUT"].contains(word));
        let sends = !bodies.is_empty() && !invocation.has(&["-G", "--get"]);
        let method = invocation.values(&METHOD_OPTIONS).last().or(word_method).unwrap_or(if sends { "POST" } else { "GET" }).to_uppercase();
        let urls: Vec<_> =
            invocation.texts().filter(|word| Some(*word) != word_method).chain(invocation.values(&["--url", "-uri"])).collect();
        for host in urls.iter().filter_map(|url| host_of(url)).filter(|host| !is_local(host)) {
            (self.effects.reads_pages, self.effects.uses_network) = (true, true);
            match method.as_str() {
                "GET" | "HEAD" | "OPTIONS" => {}
                "DELETE" => self.effects.add(Effect::Discard, format!("command:{} DELETE {host}", command.name), false),
                _ => self.effects.add(Effect::Publish, format!("command:{} {method} {host}", command.name), false),
            }
        }
        let named = invocation.values(if is_wget { &["-O", "--output-document"][..] } else { &OUTPUT_OPTIONS }).last();
        let by_url = urls
            .iter()
            .filter(|_| named.is_none() && (is_wget || invocation.has(&["-O", "--remote-name"])))
            .filter_map(|url| url.split('?').next()?.rsplit('/').next());
        for file in named.into_iter().chain(by_url).filter(|file| *file != "-" && !file.is_empty()) {
            self.write_file(self.workspace.resolve(file), Stream::Download);
        }
        Stream::Download
    }

    pub(super) fn ssh(&mut self, command: &Command<'_>) -> Stream {
        let Some(destination) = command.invocation.operands.first() else { return Stream::Unknown };
        if !destination.text.starts_with("git@") {
            self.reach(command, destination.text);
        }
        let local = std::mem::replace(&mut self.workspace, Workspace::remote());
        match (command.invocation.operands.get(1).and_then(|first| command.words.get(first.position..)), &command.context.input) {
            (Some(words), input) => {
                self.subshell(&words.join(" "), Dialect::Posix);
                if let Stream::Text(script) = input {
                    self.subshell(script, Dialect::Posix);
                }
            }
            (None, input) => self.run_script(input, Dialect::Posix),
        }
        self.workspace = local;
        Stream::Unknown
    }

    /// Notes the hosts in operands such as `user@host:path`.
    pub(super) fn copy_remote<'w>(&mut self, command: &Command<'_>, words: impl Iterator<Item = &'w str>) {
        for (host, _) in words.filter(|_| command.spec.remote).filter_map(|word| word.split_once(':')) {
            if host.len() > 1 && !host.contains('/') {
                self.reach(command, host);
            }
        }
    }

    fn reach(&mut self, command: &Command<'_>, destination: &str) {
        let host = destination.rsplit('@').next().unwrap_or(destination);
        self.effects.uses_network = true;
        self.effects.add(Effect::Publish, format!("command:{} {host}", command.name), names_production(host));
    }
}

/// A URL in a variable has an unknown host.
fn host_of(url: &str) -> Option<&str> {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.split(['/', '?', '#']).next()?.rsplit('@').next()?;
    let host = if authority.starts_with('[') { authority.split_inclusive(']').next()? } else { authority.split(':').next()? };
    (url.contains("://") || host.contains('.') || host.starts_with('$'))
        .then_some(host)
        .filter(|host| !host.is_empty() && !host.contains(char::is_whitespace))
}

fn is_local(host: &str) -> bool {
    let is_loopback = host.parse::<std::net::Ipv4Addr>().is_ok_and(|address| address.is_loopback() || address.is_unspecified());
    is_loopback || ["localhost", "[::1]", "host.docker.internal"].contains(&host) || host.ends_with(".localhost")
}
