//! Filters what operators and readers write into the log: reasons, purposes, titles and addresses of
//! outlets.

use proofline_proto::v1::{self, outlet::Kind};

use crate::{
    EventFilter, PseudonymKey, Redactor, filter::replace_addresses, has_address, home,
    text::replace,
};

/// Ends an outlet's endpoint whose remainder is a secret, in a file on the nodes.
pub const SECRET_REMAINDER: &str = "...";
/// The shortest run of letters and digits in a URL that is taken for a token.
const TOKEN_CHARACTERS_MIN: usize = 20;

/// Masks the secrets, user names and e-mail addresses in a text. With a key, names and addresses get
/// their pseudonyms. A text that had at most `bytes_max` bytes is cut to that if it grows, so that
/// the filter never makes the ledger refuse a command.
pub fn filter_free_text(text: &str, key: Option<PseudonymKey>, bytes_max: usize) -> String {
    let mut filtered = match key {
        Some(key) => EventFilter::new(&Redactor::default(), key)
            .text(text)
            .into_owned(),
        None => mask(text),
    };

    if text.len() <= bytes_max {
        filtered.truncate(filtered.floor_char_boundary(bytes_max));
    }
    filtered
}

fn mask(text: &str) -> String {
    let redacted = Redactor::default().strict().redact(text);
    let names = home::ranges(&redacted).into_iter();
    let without_names = replace(&redacted, names.map(|name| (name, "[user]".to_owned())));
    replace_addresses(&without_names, |_| "[address]".to_owned()).into_owned()
}

/// Refuses an outlet with a secret in one of its URLs. They cannot be masked, since the nodes use
/// them. The error does not repeat the secret.
pub fn check_outlet(outlet: &v1::Outlet) -> Result<(), &'static str> {
    let (endpoint, others) = match &outlet.kind {
        Some(Kind::Webhook(hook)) => (hook.endpoint.as_str(), ["", ""]),
        Some(Kind::SharedSignals(it)) => (it.endpoint.as_str(), [&*it.issuer, &*it.audience]),
        None => ("", ["", ""]),
    };

    let public_part = endpoint.strip_suffix(SECRET_REMAINDER).unwrap_or(endpoint);
    let redactor = Redactor::default().strict();
    if redactor.has_secret(public_part) || has_address(public_part) || has_token(public_part) {
        return Err(
            "the endpoint seems to contain a secret, and the log keeps it for ever. End it with \
             `...` in place of the secret and all that follows, and put the whole URL into the file \
             <ID>.url among the outlet keys of every node",
        );
    }

    let mut others = others.into_iter().chain([outlet.console_url.as_str()]);
    if others.any(|url| redactor.has_secret(url)) {
        return Err("the outlet's issuer, audience or console contains a secret: leave it out");
    }
    Ok(())
}

/// Many receivers know their senders only by a random part of the URL, which has no name.
fn has_token(url: &str) -> bool {
    let path = url.splitn(4, ['/', '?']).nth(3).unwrap_or_default();
    let is_random = |word: &str| {
        word.len() >= TOKEN_CHARACTERS_MIN
            && word.contains(|it: char| it.is_ascii_digit())
            && word.contains(|it: char| it.is_ascii_alphabetic())
    };
    let is_uuid =
        |part: &str| part.len() == 36 && part.chars().all(|it| it.is_ascii_hexdigit() || it == '-');

    path.split(|it: char| !it.is_ascii_alphanumeric())
        .any(is_random)
        || path.split(['/', '?', '&', '=']).any(is_uuid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn webhook(endpoint: &str) -> v1::Outlet {
        v1::Outlet {
            kind: Some(Kind::Webhook(v1::Webhook {
                endpoint: endpoint.to_owned(),
                ..Default::default()
            })),
            ..Default::default()
        }
    }

    #[test]
    fn text_loses_secrets_and_names_with_or_without_a_key() {
        let text = "dana@acme.example ran PGPASSWORD=Reason7Xq9z psql in /home/danareyes/shop";
        assert_eq!(
            filter_free_text(text, None, 1_024),
            "[address] ran PGPASSWORD=[REDACTED:password] psql in /home/[user]/shop"
        );

        let keyed = filter_free_text(text, Some(PseudonymKey::new([7; 32])), 1_024);
        assert!(
            !keyed.contains("dana") && !keyed.contains("7Xq9z"),
            "{keyed}"
        );
        assert_eq!(filter_free_text(&keyed, None, 1_024), keyed);
    }

    #[test]
    fn text_stays_within_its_limit() {
        let text = "é a@b.example ".repeat(8);
        for key in [None, Some(PseudonymKey::new([7; 32]))] {
            for bytes_max in text.len()..text.len() + 40 {
                assert!(filter_free_text(&text, key.clone(), bytes_max).len() <= bytes_max);
            }
        }
        assert_eq!(filter_free_text("too long", None, 3), "too long");
    }

    #[test]
    fn endpoint_with_a_secret_is_refused() {
        for endpoint in [
            "https://pager.example/hook?token=Outlet7Xq9z",
            "https://pager.example?api_key=Outlet7Xq9z",
            "https://pager.example/integration/0f3a9c1d2b4e5f60718293a4b5c6d7e8/enqueue",
            "https://pager.example/hooks/3f2b8c1e-9d4a-4e7b-8a6c-0d1e2f3a4b5c",
            "https://pager.example/hook?token=Outlet7Xq9z&more=...",
        ] {
            assert!(check_outlet(&webhook(endpoint)).is_err(), "{endpoint}");
        }

        for endpoint in [
            "https://pager.example/proofline?channel=ops",
            "https://a1b2c3d4e5f6a7b8c9d0e1.pager.example/security/api/v1/security-events",
            "https://pager.example/hook?token=...",
            "https://pager.example/integration/...",
        ] {
            assert_eq!(check_outlet(&webhook(endpoint)), Ok(()), "{endpoint}");
        }
    }
}
