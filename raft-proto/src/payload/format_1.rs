//! The configurations of format 1, which 1.0.0-rc.1 wrote. They identify a vacancy only by its name.
//!
//! No group runs in format 1. Whatever has that format is read as its equivalent in [`Format::FIRST`].

use serde::Deserialize;

use crate::codec;
use crate::types::{
    self, Change, ClusterId, Format, GroupId, GroupSettings, Identity, Incarnation, Index, Lineage, Member, Position,
    Priority, QuorumRecovery, RecoveryOptions, Revision, ServerId, ServerName, Term, Vacancy, Versions,
};

/// The format of 1.0.0-rc.1.
pub(crate) const FORMAT: Format = Format(1);

/// The layout of a [`types::Configuration`] in format 1.
#[derive(Deserialize)]
pub(crate) struct Configuration {
    members: Vec<Member>,
    outgoing_voters: Vec<ServerId>,
    removed: Vec<ServerId>,
    vacant: Vec<ServerName>,
    change: Option<Change>,
    settings: GroupSettings,
    versions: Versions,
}

impl Configuration {
    /// Returns the current equivalent. `former` lists the members that the vacancies stand for, if they are known.
    pub(crate) fn convert(self, former: &[Member]) -> types::Configuration {
        let vacancy = |name: ServerName| match former.iter().find(|member| member.name == Some(name)) {
            Some(member) => Vacancy::from(member),
            // Every replica must arrive at the same ID, with which an operator can give up the vacancy.
            None => Vacancy {
                id: ServerId(u64::from(crc32c::crc32c(name.as_str().as_bytes())) + 1),
                name: Some(name),
                is_witness: false,
                priority: Priority::DEFAULT,
            },
        };

        let Self { members, outgoing_voters, removed, vacant, change, settings, versions } = self;
        let vacancies = vacant.into_iter().map(vacancy).collect();
        let versions = Versions { format: Format::FIRST, ..versions };
        types::Configuration { members, outgoing_voters, removed, vacancies, change, settings, versions }
    }
}

/// Decodes the payload of a recovery entry. Returns `None` if it does not have format 1.
pub(crate) fn read_recovery(payload: &[u8]) -> Option<QuorumRecovery> {
    type Directory = (ClusterId, GroupId, Identity, Incarnation);
    type Former = (Lineage, Configuration, Term);
    type Log = (Position, Revision, u64, Index);

    let (configuration, directory, former, log, options): (Configuration, Directory, Former, Log, RecoveryOptions) =
        codec::decode(payload).ok()?;
    if configuration.versions.format != FORMAT {
        return None;
    }

    let (cluster, group, identity, incarnation) = directory;
    let (former_lineage, former_configuration, former_term) = former;
    let (kept, kept_revision, dropped, committed) = log;
    Some(QuorumRecovery {
        configuration: configuration.convert(&former_configuration.members),
        cluster,
        group,
        identity,
        incarnation,
        former_lineage,
        former_configuration: former_configuration.convert(&[]),
        former_term,
        kept,
        kept_revision,
        dropped,
        committed,
        options,
    })
}
