//! How audit layouts 2 to 4 join and add up calls. Frozen, because released packs are compared byte for
//! byte. Every other reader uses the fold.

mod judgements;
mod reach;
mod tally;

pub(crate) use self::judgements::CallJudgements;
pub(crate) use self::reach::stated_quantities;
pub use self::reach::{Reach, ReachTally};
pub(crate) use self::tally::{CallTally, OutcomeTally};
