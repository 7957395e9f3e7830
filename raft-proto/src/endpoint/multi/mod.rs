//! Many groups on one server: which have work, how many campaign at once, and how many this server leads.

pub(super) mod balance;
pub(super) mod campaigns;
pub(super) mod groups;
