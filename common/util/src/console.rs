//! Links into a console. Each user runs a personal console on the same port, so a link to it works
//! for all users, too.

/// The personal console's port on 127.0.0.1.
pub const PORT: u16 = 7470;

/// The gRPC metadata key of a [`NamedReader`](proofline_proto::v1::NamedReader).
pub const READER: &str = "proofline-reader-bin";

/// Builds the links to the entries of one ledger.
#[derive(Clone, Copy, Debug)]
pub struct ConsoleLinks<'a> {
    /// The address of a shared console; empty for the personal one.
    pub console_url: &'a str,
    /// The origin of any log of the ledger.
    pub origin: &'a str,
}

impl ConsoleLinks<'_> {
    /// Returns the link to the incident page of an event or a containment.
    pub fn incident(&self, tenant: &str, entry: u64) -> String {
        self.link("incident", tenant, "entry", entry)
    }

    /// Returns the link to the page that approves or denies an intent.
    pub fn approval(&self, tenant: &str, entry: u64) -> String {
        self.link("approvals", tenant, "entry", entry)
    }

    /// Returns the link to the page of any entry.
    pub fn entry(&self, tenant: &str, entry: u64) -> String {
        self.link("entry", tenant, "index", entry)
    }

    fn link(&self, page: &str, tenant: &str, parameter: &str, entry: u64) -> String {
        let console = match self.console_url.trim_end_matches('/') {
            "" => format!("http://127.0.0.1:{PORT}"),
            shared => shared.to_owned(),
        };
        format!(
            "{console}/{page}?ledger={}&tenant={}&{parameter}={entry}",
            encoded(proofline_proto::logs::split(self.origin).0),
            encoded(tenant)
        )
    }
}

fn encoded(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._/".contains(&byte);
    text.bytes()
        .map(|byte| {
            if is_plain(byte) {
                char::from(byte).to_string()
            } else {
                format!("%{byte:02X}")
            }
        })
        .collect()
}
