//! Containments: the list, whether one covers a subject ([`ContainmentState`]), and what happened
//! after one began.

mod continuing;
mod effect;
mod index;
mod list;
mod outlets;
mod pseudonyms;
mod state;

pub(crate) use self::list::history;
pub use self::{
    continuing::continuing_sessions,
    effect::{
        BlockedAction, ContainmentEffect, DeliveryAttempt, EffectEntry, EffectReport, LastEvent,
    },
    index::{ContainmentIndex, VerifiedContainment, verified_containment},
    list::{
        Containment, ContainmentChange, ContainmentList, accounts, find, find_on_any_node, list,
    },
    outlets::{NotificationState, OutletNotification, notifications},
    pseudonyms::check_pseudonyms,
    state::ContainmentState,
};
