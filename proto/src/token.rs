//! Access tokens in decisions.

use crate::v1::{Decision, TokenGrant, TokenRefusal};

impl TokenGrant {
    /// Returns whether the call gets a token. An unknown refusal is one too.
    pub fn is_granted(&self) -> bool {
        self.refusal == 0 && !self.token_id.is_empty()
    }
}

impl Decision {
    /// Returns the access token that the decision grants.
    pub fn granted_token(&self) -> Option<&TokenGrant> {
        self.token.as_deref().filter(|token| token.is_granted())
    }
}

impl TokenRefusal {
    /// Says why an allowed call gets no token.
    pub const fn in_words(self) -> &'static str {
        match self {
            Self::Unspecified => "the ledger has granted none",
            Self::NotEnforced => "no rule in force stops any call",
            Self::WouldBeStopped => "a rule that only observes would have stopped the call",
            Self::OtherToolMaps => "the tool maps have changed since the call was read",
            Self::UnknownKey => "the relay's key is not registered",
            Self::Expired => "the call's token has expired",
            Self::OtherAccess => "the call has a token already, for other access or arguments",
            Self::Contained => "the call has been contained, or its agent suspended",
            Self::Ended => "the token's call has ended",
            Self::Withdrawn => "the call's approval has been withdrawn",
        }
    }
}
