//! Programs that fetch from other machines, send to them, or run commands there.

use super::{Command, Stream, Walker, names_production, naming::CommandName};
use crate::{
    file_url,
    program::{Effect, Invocation, Operand, ProgramKind},
    shell::Dialect,
    workspace::Workspace,
};

const METHOD_OPTIONS: [&str; 4] = ["-X", "--request", "--method", "-method"];
const WRITE_METHODS: [&str; 4] = ["DELETE", "PATCH", "POST", "PUT"];
const OUTPUT_OPTIONS: [&str; 4] = ["-o", "--output", "--output-document", "-outfile"];
const UPLOAD_OPTIONS: [&str; 2] = ["-T", "--upload-file"];
const BODY_OPTIONS: [&str; 10] = [
    "-d",
    "-F",
    "-T",
    "--data",
    "--form",
    "--json",
    "--upload-file",
    "--post-",
    "--body-",
    "-body",
];

/// With these, `ssh` does more than run its command.
const TUNNEL_OPTIONS: [&str; 8] = ["-A", "-D", "-F", "-L", "-N", "-R", "-W", "-w"];

impl Walker<'_> {
    /// Reads the files in options such as `--body-file NAME` and `-F body=@NAME`.
    pub(super) fn read_sent_files(&mut self, command: &Command<'_>) {
        for value in command.invocation.values(&command.spec.sends) {
            let name = value.split_once("=@").map_or(value, |(_, name)| name);
            if !name.contains(['=', '\n']) {
                self.effects.uses_network = true;
                self.effects.record_read(&self.workspace.resolve(name));
            }
        }
    }

    /// Reads the words that are addresses: a `file:` one as its file, and one into which the shell
    /// substitutes something as a request, whichever program gets it.
    pub(super) fn read_addresses(&mut self, command: &Command<'_>) {
        let kind = command.spec.kind;
        if matches!(kind, Some(ProgramKind::Print | ProgramKind::Search)) {
            return;
        }

        let options = command.invocation.options.iter();
        let values = options.filter_map(|option| option.value);
        for word in command.invocation.texts().chain(values) {
            if word.starts_with("http") && word.contains("://") && word.contains("$(") {
                self.record_request(word);
            }

            let Some(file) = file_url::path(word).filter(|_| kind != Some(ProgramKind::Names))
            else {
                continue;
            };
            let file = self.workspace.resolve(&file);
            if kind == Some(ProgramKind::Download) && command.invocation.has(&UPLOAD_OPTIONS) {
                self.write_file(file, Stream::Unknown);
            } else {
                self.read_file(file);
            }
        }
    }

    /// Notes an address on another machine. A host in a variable is the developer's own choice.
    pub(super) fn record_request(&mut self, address: &str) {
        let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
        let has_own_host = (rest.starts_with('$') && !rest.starts_with("$("))
            || host_of(address).is_some_and(is_local);

        if !has_own_host && self.count_words(1) {
            self.effects.outline.requests.insert(address.to_owned());
        }
    }

    pub(super) fn download(&mut self, command: &Command<'_>) -> Stream {
        let (invocation, is_wget) = (&command.invocation, command.name == "wget");
        let is_body = |name: &str| {
            BODY_OPTIONS
                .iter()
                .any(|known| name == *known || (known.starts_with("--") && name.starts_with(known)))
                || name == "-infile"
        };
        let bodies: Vec<_> = invocation
            .options
            .iter()
            .filter(|option| is_body(&option.name) && !(is_wget && option.name.len() == 2))
            .collect();
        for body in &bodies {
            let is_file = body.name.ends_with("file") || body.name == "-T";
            let file = body.value.and_then(|value| {
                if is_file {
                    Some(value)
                } else {
                    Some(value.split_once('@')?.1)
                }
            });
            file.map(|file| self.read_file(self.workspace.resolve(file)));
        }
        let word_method = invocation
            .texts()
            .next()
            .filter(|word| WRITE_METHODS.contains(word));
        let sends = !bodies.is_empty() && !invocation.has(&["-G", "--get"]);
        let method = invocation
            .values(&METHOD_OPTIONS)
            .last()
            .or(word_method)
            .unwrap_or(if sends { "POST" } else { "GET" })
            .to_uppercase();
        let urls: Vec<_> = invocation
            .texts()
            .filter(|word| Some(*word) != word_method)
            .chain(invocation.values(&["--url", "-uri"]))
            .collect();

        for (url, host) in urls
            .iter()
            .filter_map(|url| Some((url, host_of(url)?)))
            .filter(|(_, host)| !is_local(host))
        {
            (self.effects.reads_pages, self.effects.uses_network) = (true, true);

            // Without a scheme, any word with a dot passes for a host.
            let is_host = url.contains("://") && self.shown_target(url).is_some();
            let known_method = WRITE_METHODS.into_iter().find(|known| *known == method);
            if let Some(method) = known_method {
                self.effects.outline.add_word(method);
            }
            if is_host {
                self.effects.outline.add_target(host);
            }

            let effect = match method.as_str() {
                "GET" | "HEAD" | "OPTIONS" => {
                    // With `-G` the data goes into the query, and with `-X GET` beside it.
                    let data = bodies.iter().filter_map(|body| body.value);
                    let query: String = data.flat_map(|value| ["?", value]).collect();
                    if self.spend(query.len()) {
                        self.record_request(&format!("{url}{query}"));
                    }
                    continue;
                }
                "DELETE" => Effect::Discard,
                _ => Effect::Publish,
            };
            let mut name = CommandName::new(&command.name);
            name.push(&method, known_method);
            name.push(host, is_host.then_some(host));
            let risk = self
                .risk_of_step(command, effect)
                .filter(|_| is_host && known_method.is_some());
            self.effects
                .add_named(effect, name.uri("command", ""), false, risk);
        }

        let named = invocation
            .values(if is_wget {
                &["-O", "--output-document"][..]
            } else {
                &OUTPUT_OPTIONS
            })
            .last();
        let by_url: Vec<_> = urls
            .iter()
            .filter(|_| named.is_none() && (is_wget || invocation.has(&["-O", "--remote-name"])))
            .filter_map(|url| url.split('?').next()?.rsplit('/').next())
            .collect();

        // The path of a URL may be a secret, unless the command repeats it as the name of its
        // output.
        self.hidden_names
            .extend(by_url.iter().map(|file| (*file).to_owned()));
        if let Some(file) = named.filter(|file| command.words.iter().any(|word| word == file)) {
            self.hidden_names.retain(|name| !file.ends_with(name));
        }
        for file in named
            .into_iter()
            .chain(by_url)
            .filter(|file| *file != "-" && !file.is_empty())
        {
            self.write_file(self.workspace.resolve(file), Stream::Download);
        }
        Stream::Download
    }

    pub(super) fn ssh(&mut self, command: &Command<'_>) -> Stream {
        let Some(destination) = command.invocation.operands.first() else {
            return Stream::Unknown;
        };

        let had_other_commands = std::mem::take(&mut self.effects.has_other_commands);
        let had_reads = std::mem::take(&mut self.effects.has_reads);
        let earlier_changes = std::mem::take(&mut self.effects.change_count);
        let local = std::mem::replace(&mut self.workspace, Workspace::remote());
        let was_on_server = std::mem::replace(&mut self.is_on_server, true);
        match (
            command
                .invocation
                .operands
                .get(1)
                .and_then(|first| command.words.get(first.position..)),
            &command.context.input,
        ) {
            (Some(words), input) => {
                self.subshell(&words.join(" "), Dialect::Posix);
                if let Stream::Text(script) = input {
                    self.subshell(script, Dialect::Posix);
                }
            }
            (None, input) => self.run_script(input, Dialect::Posix),
        }
        (self.workspace, self.is_on_server) = (local, was_on_server);

        let effect = if self.effects.only_reads() && sends_only_its_words(command) {
            Effect::RemoteRead
        } else {
            Effect::Publish
        };
        self.effects.has_other_commands |= had_other_commands;
        self.effects.has_reads |= had_reads;
        self.effects.change_count += earlier_changes;

        if !destination.text.starts_with("git@") {
            self.reach(command, destination, destination.text, effect);
        }
        Stream::Unknown
    }

    /// Notes the hosts in operands such as `user@host:path`.
    pub(super) fn copy_remote(&mut self, command: &Command<'_>) {
        for operand in command
            .invocation
            .operands
            .iter()
            .filter(|_| command.spec.remote)
        {
            let destination = operand
                .text
                .split_once(':')
                .map(|(destination, _)| destination);
            if let Some(destination) = destination
                .filter(|destination| destination.len() > 1 && !destination.contains('/'))
            {
                self.reach(command, operand, destination, Effect::Publish);
            }
        }
    }

    /// `destination` is the part of the operand that names user and host.
    fn reach(
        &mut self,
        command: &Command<'_>,
        operand: &Operand<'_>,
        destination: &str,
        effect: Effect,
    ) {
        let host = destination.rsplit('@').next().unwrap_or(destination);
        // In `user:password@host:path`, what precedes the first colon is no host.
        let is_host = operand.text.matches('@').count() == destination.matches('@').count()
            && !command.may_be_secret(operand);

        let mut name = CommandName::new(&command.name);
        let shown = self.shown_target(host).filter(|_| is_host);
        name.push(host, shown.as_deref());
        if let Some(host) = &shown {
            self.effects.outline.add_target(host);
        }
        let risk = shown.and_then(|_| self.risk_of_step(command, effect));

        self.effects.uses_network = true;
        self.effects.add_named(
            effect,
            name.uri("command", ""),
            names_production(host),
            risk,
        );
    }
}

/// Returns whether `ssh` opens no tunnel, runs nothing here, and sends no file or variable of this
/// machine.
fn sends_only_its_words(command: &Command<'_>) -> bool {
    let own = command
        .invocation
        .operands
        .get(1)
        .map_or(command.words.len(), |first| first.position);
    let options = Invocation::parse(command.spec, command.words.split_at(own).0, Dialect::Posix);
    let acts_here = |option: &str| {
        let option = option.to_lowercase();
        ["command", "forward", "sendenv"]
            .iter()
            .any(|word| option.contains(word))
    };

    matches!(command.context.input, Stream::Terminal | Stream::Text(_))
        && !options.has(&TUNNEL_OPTIONS)
        && !options.values(&["-o"]).any(acts_here)
        && !command.words.iter().any(|word| word.contains(['$', '`']))
}

/// A URL in a variable has an unknown host.
pub(super) fn host_of(url: &str) -> Option<&str> {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.split(['/', '?', '#']).next()?.rsplit('@').next()?;
    let host = if authority.starts_with('[') {
        authority.split_inclusive(']').next()?
    } else {
        authority.split(':').next()?
    };
    (url.contains("://") || host.contains('.') || host.starts_with('$'))
        .then_some(host)
        .filter(|host| !host.is_empty() && !host.contains(char::is_whitespace))
}

pub(super) fn is_local(host: &str) -> bool {
    let is_loopback = host
        .parse::<std::net::Ipv4Addr>()
        .is_ok_and(|address| address.is_loopback() || address.is_unspecified());
    is_loopback
        || ["localhost", "[::1]", "host.docker.internal"].contains(&host)
        || host.ends_with(".localhost")
}
