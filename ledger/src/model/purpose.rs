//! The limits of a declared purpose. A limit that is not declared is never exceeded.

use proofline_proto::v1;

/// One kind of limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum PurposeLimit {
    /// The allowed tools.
    Tools,
    /// The allowed resources.
    Resources,
    /// The highest classification.
    Classification,
    /// The allowed regions.
    Regions,
    /// The highest amount of one action.
    Amount,
}

impl PurposeLimit {
    /// Returns the name of what it limits.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Tools => "tool",
            Self::Resources => "resource",
            Self::Classification => "classification",
            Self::Regions => "region",
            Self::Amount => "amount",
        }
    }
}

/// Returns the limits of a purpose that an intent exceeds.
pub fn exceeded_limits(
    declared: &v1::DeclarePurpose,
    intent: &v1::ActionIntent,
) -> Vec<PurposeLimit> {
    use PurposeLimit::{Amount, Classification, Regions, Resources, Tools};

    let tool = intent.tool.as_ref().map_or("", |tool| &tool.name);
    let resources = Vec::from_iter(&intent.resources);
    let action = PurposeCheck {
        tool,
        resources: &resources,
        amount_minor: intent.amount_minor,
    };

    [Tools, Resources, Classification, Regions, Amount]
        .into_iter()
        .filter(|limit| action.exceeds(declared, *limit))
        .collect()
}

/// What purposes limit of an event.
pub(crate) struct PurposeCheck<'a> {
    pub(crate) tool: &'a str,
    pub(crate) resources: &'a [&'a v1::Resource],
    pub(crate) amount_minor: u64,
}

impl PurposeCheck<'_> {
    pub(crate) fn exceeds(&self, declared: &v1::DeclarePurpose, limit: PurposeLimit) -> bool {
        let mut resources = self.resources.iter();
        match limit {
            PurposeLimit::Tools => is_outside(self.tool, &declared.allowed_tools, str::eq),
            PurposeLimit::Resources => resources
                .any(|resource| is_outside(&resource.uri, &declared.allowed_resources, covers)),
            PurposeLimit::Regions => {
                resources.any(|resource| is_outside(&resource.region, &declared.regions, str::eq))
            }
            PurposeLimit::Classification => {
                declared.classification_max != 0
                    && resources
                        .map(|resource| resource.classification)
                        .max()
                        .unwrap_or(0)
                        > declared.classification_max
            }
            PurposeLimit::Amount => {
                declared.amount_max_minor != 0 && self.amount_minor > declared.amount_max_minor
            }
        }
    }
}

fn is_outside(name: &str, allowed: &[String], matches: fn(&str, &str) -> bool) -> bool {
    !name.is_empty() && !allowed.is_empty() && !allowed.iter().any(|one| matches(one, name))
}

/// Whether an allowed URI, or a prefix followed by a star, matches a URI.
fn covers(allowed: &str, uri: &str) -> bool {
    allowed
        .strip_suffix('*')
        .map_or(allowed == uri, |beginning| uri.starts_with(beginning))
}
