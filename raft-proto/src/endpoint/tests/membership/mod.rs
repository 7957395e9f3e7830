//! Who is a member: new groups, names, copies of directories, changes and removals.

mod bootstrapping;
mod clones;
mod contacts;
mod identities;
mod members;
pub(super) mod named;
mod removal;
mod transfers;
