//! Who is a member: new groups, names, copies of directories, changes and removals.

mod clones;
mod contacts;
mod forming;
mod identities;
mod members;
mod named;
mod removal;
mod transfers;
