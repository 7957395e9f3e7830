//! Loads and unloads groups, and decides whether a group may run on this server.
//!
//! A group is either *stored* or *loaded*. A stored group has a [`Standing`](crate::stored::Standing), which says
//! whether it can start. A loaded group has a [`Life`](super::life::Life), which says whether it has stopped and why.
//! Only this module moves a group between the two, and nothing that a group runs depends on it.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `stored_groups` | Keeping the groups that are not loaded |
//! | `start`, `witness` | Loading a group for the application, or on a witness |
//! | `init` | Allowing empty servers to create a cluster |
//! | `unload` | Unloading a group that has stopped |
//! | `placement` | Telling the application which groups belong on this server |
//! | `discard` | Discarding the copy of a group that this server has left |
//! | `deletion` | Deleting a group on all servers |
//! | `superseded` | Stopping a group that was recovered or restored without this server |
//! | `omitted` | Keeping a group from starting empty after a restore |

mod deletion;
mod discard;
mod init;
mod omitted;
mod placement;
mod start;
mod stored_groups;
mod superseded;
mod unload;
mod witness;

pub(super) use self::discard::Discards;
pub(super) use self::placement::Placements;
pub(super) use self::stored_groups::StoredGroups;
pub(super) use self::superseded::recovered_lineages;
