//! Membership tests: bootstrapping, named servers, copied directories, membership changes and removal.

mod abandonment;
mod adoption;
mod bootstrapping;
mod clones;
mod contacts;
mod creation;
mod identities;
mod members;
pub(super) mod named;
mod rejoining;
mod removal;
mod transfers;
mod vacancies;
