use std::fmt;

macro_rules! predicates {
    ($($(#[$doc:meta])* $name:ident = $label:literal, $words:literal;)*) => {
        /// The predicates that must hold for a run.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Predicate {
            $($(#[$doc])* $name,)*
        }

        impl Predicate {
            /// Every predicate, in the order of its number.
            pub const ALL: [Self; 22] = [$(Self::$name),*];

            /// Returns its number and name.
            pub const fn label(self) -> &'static str {
                match self { $(Self::$name => $label,)* }
            }

            /// Returns what it says.
            pub const fn words(self) -> &'static str {
                match self { $(Self::$name => $words,)* }
            }
        }
    };
}

predicates! {
    /// P1
    Agreement = "P1 agreement", "all nodes have the same log and state, and the state is that of the log";
    /// P2
    NothingLost = "P2 nothing lost", "everything acknowledged is in the log at its index, as it was sent";
    /// P3
    NothingInvented = "P3 nothing invented", "everything in the log was sent before anybody saw it, and nothing refused is there";
    /// P4
    AtMostOnce = "P4 at most once", "nothing is in the log twice, and every answer to the same request is the same";
    /// P5
    RealTime = "P5 real-time order", "what began after an acknowledgement comes after it in the log";
    /// P6
    SessionOrder = "P6 session order", "sessions and lanes have no gap, and their trees are those of their entries";
    /// P7
    Linearizable = "P7 linearizable reads", "an opening of a lane reports every batch before it, and none after it";
    /// P8
    Reads = "P8 reads", "what was read is a part of the log, and no node goes back on what it said";
    /// P9
    Streams = "P9 streams", "who follows gets everything once, in order";
    /// P10
    CheckpointTruth = "P10 checkpoint truth", "every checkpoint is signed and is the root of the log";
    /// P11
    NoEquivocation = "P11 no equivocation", "no two checkpoints contradict each other, and proofs show it";
    /// P12
    CheckpointProgress = "P12 checkpoint progress", "checkpoints grow, and soon cover what was acknowledged";
    /// P13
    ProofsHold = "P13 proofs", "every proof verifies, and no altered one does";
    /// P14
    Containment = "P14 containment", "nothing below what was revoked is allowed, and verdicts can be recomputed";
    /// P15
    Durable = "P15 durability", "P2 and P14 hold though disks lost what was not synced";
    /// P16
    Corruption = "P16 corruption", "damage is noticed or does no harm";
    /// P17
    Recovery = "P17 recovery", "soon after everything is healed every node has caught up, and in the end all have the same state";
    /// P18
    Liveness = "P18 liveness", "a stable majority takes writes";
    /// P19
    Overload = "P19 overload", "memory stays bounded";
    /// P20
    NotVacuous = "P20 not vacuous", "what was scheduled was seen to happen";
    /// P21.
    Payloads = "P21 payloads", "no payload is lost before its time without a report";
    /// P22.
    Spare = "P22 spare", "after status has said that one node may fail, the cluster writes without any one";
}

impl fmt::Display for Predicate {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.label())
    }
}
