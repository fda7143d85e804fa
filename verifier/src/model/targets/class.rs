//! The classes of accesses.

/// What the ledger knows about an access. Each gets the first class that fits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AccessClass {
    /// The target said no.
    Refused,
    /// Its credential leads to an id in the form of an access token, which no decision granted.
    UnknownToken,
    /// Nothing leads to a call.
    NeverAsked,
    /// A containment covered its call at that time.
    AfterContainment,
    /// Its call was allowed, and named this resource and verb.
    Confirmed,
    /// The ledger had denied or held a call for it.
    AfterDenial,
    /// A call's token did something that the call did not name.
    BeyondCall,
}

impl AccessClass {
    /// In the order in which they are tried.
    pub const ALL: [Self; 7] = [
        Self::Refused,
        Self::UnknownToken,
        Self::NeverAsked,
        Self::AfterContainment,
        Self::Confirmed,
        Self::AfterDenial,
        Self::BeyondCall,
    ];

    /// The name that tables show, and options take. It is part of layout 3.
    pub fn name(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::UnknownToken => "unknown-token",
            Self::NeverAsked => "never-asked",
            Self::AfterContainment => "after-containment",
            Self::Confirmed => "confirmed",
            Self::AfterDenial => "after-denial",
            Self::BeyondCall => "beyond-call",
        }
    }

    /// The higher, the sooner somebody must look at it.
    pub fn severity(self) -> u8 {
        match self {
            Self::Confirmed => 0,
            Self::Refused => 1,
            Self::BeyondCall => 2,
            Self::NeverAsked => 3,
            Self::AfterDenial => 4,
            Self::AfterContainment => 5,
            Self::UnknownToken => 6,
        }
    }
}
