//! The clients of a cluster: who will be shut out, and who runs an older release.

use proofline_proto::v1::{ClientStatus, Role};

use crate::{clock::SECOND_NS, describe};

/// The kind of the nodes' problem that only counts what [`warnings`] names.
pub(super) const AT_RISK: &str = "clients_at_risk";
/// How many clients a table or a message names. The JSON has all.
pub const NAMED_MAX: usize = 30;

/// Returns a client's name, roles, last call, the expiry of its certificate, and its release.
pub fn row(client: &ClientStatus) -> [String; 5] {
    let seen = |value: String| match client.last_call_unix_ns {
        0 => "unknown".to_owned(),
        _ => value,
    };
    let renewal = match client.renewal_not_after_unix_s {
        0 => "",
        _ => ", renewed",
    };

    [
        client.spiffe_id.clone(),
        roles(client),
        seen(describe::minute(client.last_call_unix_ns)),
        seen(day(client.not_after_unix_s) + renewal),
        seen(release(client).to_owned()),
    ]
}

/// Names each client that is shut out, or soon will be, with the remedy.
pub(super) fn warnings(clients: &[ClientStatus], now_s: u64) -> Vec<String> {
    let describe = |client: &ClientStatus| {
        // A node does not see a file that was copied to a client, until that client calls.
        let day = day(client.shut_out_unix_s);
        let when = if client.shut_out_unix_s < now_s {
            format!("IS SHUT OUT since {day}, unless it got a new certificate after its last call")
        } else {
            format!("will be shut out on {day}")
        };
        let remedy = if client.shut_out_unix_s == client.renewal_not_after_unix_s {
            "its last renewal ends then. Run `proofline ca renew`"
        } else if client.renewal_not_after_unix_s == 0 {
            "no node has a renewal of its certificate. Run `proofline ca renew`, or replace its file"
        } else if client.release.is_empty() {
            "it has not shown its renewal, and an old release may never fetch it. Upgrade it, or \
             copy the file from `proofline ca renew --out DIR`"
        } else if client.renewal_fetched_unix_ns == 0 {
            "it has not fetched its renewal. Let it make a call, or copy the file from `proofline \
             ca renew --out DIR`"
        } else {
            "it fetched its renewal, and still shows the old certificate. Let it write that file"
        };
        format!("{} ({}) {when}: {remedy}", client.spiffe_id, roles(client))
    };
    limited(clients.iter().filter(|it| it.at_risk).map(describe))
}

/// Describes those of the clients that `is_older` selects, each with its release.
pub fn older(clients: &[ClientStatus], is_older: impl Fn(&ClientStatus) -> bool) -> Vec<String> {
    let describe = |client: &ClientStatus| {
        let name = format!("{} ({})", client.spiffe_id, roles(client));
        if client.last_call_unix_ns == 0 {
            return format!("{name}: no call seen");
        }

        let successor = clients.iter().find(|other| {
            other.spiffe_id == client.spiffe_id
                && other.last_call_unix_ns > client.last_call_unix_ns
                && !is_older(other)
        });
        let since = successor.map(|other| format!("; {} has called since", other.release));
        format!(
            "{name}: release {}, last call {}{}",
            release(client),
            describe::minute(client.last_call_unix_ns),
            since.unwrap_or_default()
        )
    };
    limited(clients.iter().filter(|it| is_older(it)).map(describe))
}

fn limited(mut lines: impl Iterator<Item = String>) -> Vec<String> {
    let mut named: Vec<_> = lines.by_ref().take(NAMED_MAX).collect();
    let more = lines.count();
    named.extend(
        (more > 0)
            .then(|| format!("{more} more clients: see `proofline cluster status --output json`")),
    );
    named
}

fn roles(client: &ClientStatus) -> String {
    let names: Vec<_> = client.roles().map(Role::label).collect();
    names.join(", ").to_ascii_lowercase()
}

fn release(client: &ClientStatus) -> &str {
    match client.release.as_str() {
        "" => "not told",
        told => told,
    }
}

fn day(unix_s: u64) -> String {
    let time = describe::time(unix_s.saturating_mul(SECOND_NS));
    time.chars().take("2027-01-31".len()).collect()
}
