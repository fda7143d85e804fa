//! How a client tells the nodes its release, and the newest apply version that it reads:
//! `proofline-go/0.6.0 (apply 6)`, at the start of its `user-agent`.

use proofline_proto::feature::Feature;

const RELEASE_BYTES_MAX: usize = 64;

/// Returns the `user-agent` of this release's programs and of its Rust library.
pub fn own() -> String {
    let release = env!("CARGO_PKG_VERSION");
    format!("proofline/{release} (apply {})", Feature::NEWEST_VERSION)
}

/// Returns the release and the apply version in a `user-agent`, if it has them.
pub fn parse(user_agent: &str) -> Option<(&str, u32)> {
    let (release, rest) = user_agent.split_once(" (apply ")?;
    let version = rest.split_once(')')?.0.parse().ok()?;

    let is_name = (1..=RELEASE_BYTES_MAX).contains(&release.len())
        && release.bytes().all(|byte| byte.is_ascii_graphic());
    is_name.then_some((release, version))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn only_the_stated_form_names_a_release() {
        let sent = format!("{} tonic/0.14", own());
        assert_eq!(parse(&sent).unwrap().1, Feature::NEWEST_VERSION);
        assert_eq!(parse("mine/2 (apply 5)"), Some(("mine/2", 5)));

        let long = format!("{} (apply 6)", "x".repeat(65));
        for other in [
            "tonic/0.14",
            " (apply 6)",
            "a b (apply 6)",
            "a (apply x)",
            &long,
        ] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
