//! Who is a member: new groups, names, copies of directories, changes and removals.

mod bootstrapping;
mod clones;
mod contacts;
mod identities;
mod members;
mod named;
mod removal;
mod transfers;
