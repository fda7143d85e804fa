//! Why a tenant's record is rejected.

use thiserror::Error;

use crate::check::{CheckName, Outcome, Refusal};
use crate::completeness::fault::AnswerError;
use crate::completeness::key::EntryKey;
use crate::coordinate::EntryIndex;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum RecordError {
    #[error(transparent)]
    Page(#[from] AnswerError),
    #[error("the last page of log {0} is missing")]
    CutShort(u32),
    #[error("entry {0} is out of order")]
    Order(EntryIndex),
    #[error("entry {0} belongs to another tenant")]
    OtherTenant(EntryIndex),
    #[error("the genesis of log {0} is missing")]
    NoGenesis(u32),
    #[error("the list of {0} is not one of this tenant's record")]
    StrayList(EntryKey),
    #[error("the ranges of {0} overlap, or are out of order")]
    RangeOrder(EntryKey),
    #[error("the list of {0} is missing, or has a gap in the period")]
    ListGap(EntryKey),
    #[error("entry {0} is in the list of {1}, and not in the file")]
    EntryMissing(EntryIndex, EntryKey),
    #[error("entry {0} is in the list of {1}, but does not carry that key")]
    NotCarried(EntryIndex, EntryKey),
    #[error("the activities of log {0} have more events than the tenant")]
    TooManyEvents(u32),
    #[error("the sample needs the counts of the activity, and a seed")]
    SampleUncounted,
}

impl RecordError {
    pub(crate) fn check(&self) -> CheckName {
        match self {
            Self::Page(error) => error.check(),
            Self::SampleUncounted => CheckName::Question,
            Self::CutShort(_) | Self::Order(_) => CheckName::PageOrder,
            Self::OtherTenant(_) | Self::NoGenesis(_) | Self::EntryMissing(..) => {
                CheckName::PageEntries
            }
            Self::StrayList(_)
            | Self::RangeOrder(_)
            | Self::ListGap(_)
            | Self::TooManyEvents(_) => CheckName::KeyRanges,
            Self::NotCarried(..) => CheckName::KeysCarried,
        }
    }
}

impl Refusal for RecordError {
    fn outcome(&self) -> Outcome {
        if let Self::Page(error) = self {
            error.outcome()
        } else {
            Outcome::Failed
        }
    }
}
