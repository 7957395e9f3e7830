//! What goes wrong in a run: processes, power, links, disks, clocks, and peers that lie.
//!
//! `schedule` and `moments` draw the faults from the seed; the other files carry them out. A fault changes only what a real one
//! can change. It never reaches into a server.

mod attacks;
pub(crate) mod damage;
pub(crate) mod forgery;
pub(crate) mod full_disks;
mod injection;
pub(crate) mod moments;
pub(crate) mod schedule;
pub(crate) mod unknown_peers;
pub(crate) mod wall_clocks;
