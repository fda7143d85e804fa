//! A Byzantine node among two honest ones, as real processes: whoever is lied to detects it and names the node, and an honest cluster
//! raises no false alarm.

mod leading;
mod serving;
mod splitting;
mod world;
