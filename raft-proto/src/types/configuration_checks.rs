//! Validates configurations and the addresses of their members.

use super::{Configuration, Member, is_plain};

impl Member {
    /// Maximum length of an address, in bytes.
    pub(crate) const MAX_ADDRESS_BYTES: usize = 512;
    /// Maximum size of the metadata, in bytes.
    pub(crate) const MAX_METADATA_BYTES: usize = 1024;
}

/// Validates a configuration received from another server, including that its addresses are safe to display. The
/// address check is not part of [`check_configuration`], because configurations already in a log must remain loadable.
pub(crate) fn check_received_configuration(configuration: &Configuration) -> Result<(), &'static str> {
    check_configuration(configuration)?;
    let targets = configuration.change.iter().flat_map(|change| &change.target);
    let is_plain = configuration.members.iter().chain(targets).all(|member| is_plain(&member.address));
    if is_plain { Ok(()) } else { Err("a configuration with an address that has control characters") }
}

/// Validates a configuration that another server created or that this server is about to create.
pub(crate) fn check_configuration(configuration: &Configuration) -> Result<(), &'static str> {
    let Configuration { members, outgoing_voters, removed, change, .. } = configuration;
    let all = || members.iter().chain(change.iter().flat_map(|change| &change.target));
    let targets = change.as_ref().map_or(&[][..], |change| &change.target);

    if members.len() > 2 * Configuration::MAX_MEMBERS || targets.len() > Configuration::MAX_MEMBERS {
        return Err("a configuration with too many members");
    }
    if removed.len() > Configuration::MAX_REMOVED || configuration.vacancies.len() > Configuration::MAX_MEMBERS {
        return Err("a configuration with too many removed servers");
    }

    if !members.is_sorted_by(|a, b| a.id < b.id) || !targets.is_sorted_by(|a, b| a.id < b.id) {
        return Err("a configuration whose members are not in order");
    }
    if all().any(|member| member.id.0 == 0 || removed.contains(&member.id)) {
        return Err("a configuration with an invalid server ID");
    }

    if configuration.voters().next().is_none() {
        return Err("a configuration without voters");
    }
    if Configuration::check_witnesses(members).is_err() {
        return Err("a configuration whose full voters are not a majority");
    }
    if !outgoing_voters.is_sorted_by(|a, b| a < b)
        || outgoing_voters.iter().any(|id| configuration.member(*id).is_none())
    {
        return Err("a joint configuration whose outgoing voters are not members");
    }

    let is_too_long = |address: &str, metadata: &[u8]| {
        address.len() > Member::MAX_ADDRESS_BYTES || metadata.len() > Member::MAX_METADATA_BYTES
    };
    if all().any(|member| is_too_long(&member.address, &member.metadata)) {
        return Err("a configuration with an address or metadata that is too long");
    }
    Ok(())
}
