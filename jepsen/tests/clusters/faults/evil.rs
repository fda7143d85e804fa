//! One Byzantine node and two honest ones, as real processes: the victim of each lie detects it and
//! names the node, and an honest cluster raises no false alarm.

mod leading;
mod serving;
mod splitting;
mod world;
