//! Decisions to reject a client's name, or to accept it again.

use serde::{Deserialize, Serialize};

use super::{ClientName, WallTime};

/// An operator's decision about a client name. Of two decisions about a name the greater one holds, so a later
/// decision overrides an earlier one, and a revocation wins a tie.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Revocation {
    /// The name.
    pub name: ClientName,
    /// When the decision was made. It is later than every decision about the name that its server knew.
    pub time: WallTime,
    /// False if the decision lifts a revocation.
    pub is_revoked: bool,
}

/// The revocations that a change of settings lifts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Readmission {
    /// Lifts every revocation that the server knows.
    pub is_for_all: bool,
    /// Lifts the revocations of these names.
    pub names: Vec<ClientName>,
}
