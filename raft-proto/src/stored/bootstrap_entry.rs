//! A group's bootstrap entry, which records the initial arguments, each initial member's data directory and the first
//! revision.
//!
//! The entry is byte-for-byte identical on every member, and its hash is the group's *lineage*. Recovering a group from
//! quorum loss gives it a new lineage.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::codec;
use crate::payload::format_1;
use crate::types::{
    Ballot, ClusterId, Configuration, Entry, EntryKind, FIRST_INDEX, FirstState, Format, GroupId, GroupSettings,
    Lineage, LogTime, MAX_REVISION_FLOOR, Member, NewEntry, Origin, Position, Priority, Revision, ServerId, Versions,
    check_configuration, check_received_configuration,
};

/// The payload of the bootstrap entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct BootstrapEntry {
    cluster: ClusterId,
    group: GroupId,
    configuration: Configuration,
    /// The ballot under which named servers bootstrapped the group.
    pub(crate) ballot: Option<Ballot>,
    /// The first command gets the revision after this one.
    revision: Revision,
    /// Set if the group starts from existing data. It is encoded after the other fields, and omitted if it is not set.
    #[serde(skip)]
    pub(crate) origin: Option<Origin>,
}

/// The bootstrap arguments in the form that is hashed. Members are sorted by ID.
#[derive(Serialize)]
struct Arguments<'a> {
    cluster: &'a ClusterId,
    group: GroupId,
    members: Vec<(ServerId, Priority, &'a str, &'a [u8])>,
    settings: &'a GroupSettings,
}

impl BootstrapEntry {
    /// Creates the payload for a group with these members. There must be at least one.
    pub(crate) fn of_members(
        cluster: &ClusterId,
        group: GroupId,
        mut members: Vec<Member>,
        settings: &GroupSettings,
        revision: Revision,
    ) -> Self {
        members.sort_by_key(|member| member.id);
        let configuration = Configuration {
            members,
            outgoing_voters: Vec::new(),
            removed: Vec::new(),
            vacancies: Vec::new(),
            change: None,
            settings: settings.clone(),
            versions: Versions::default(),
        };
        Self { cluster: cluster.clone(), group, configuration, ballot: None, revision, origin: None }
    }

    /// Sets the group's format and version, which `versions_for` computes from the members.
    pub(crate) fn with_versions(mut self, versions_for: impl FnOnce(&[Member]) -> Versions) -> Self {
        self.configuration.versions = versions_for(&self.configuration.members);
        self
    }

    /// Makes the group start from existing data, at `revision`.
    pub(crate) fn with_origin(mut self, origin: Origin, revision: Revision) -> Self {
        if let FirstState::Backup { version, .. } = origin.state {
            self.configuration.versions.host = version;
        }
        Self { origin: Some(origin), revision, ..self }
    }

    /// Decodes and validates the payload of a bootstrap entry.
    pub(crate) fn read(entry: &Entry) -> Result<Self, String> {
        let is_first = entry.index == FIRST_INDEX && entry.term == 0 && entry.log_time == LogTime(0);
        if !is_first || entry.kind != EntryKind::BootstrapEntry || !entry.is_intact() {
            return Err("the received entry is not a bootstrap entry".into());
        }

        let with_origin = |error| match codec::decode::<(Self, Origin)>(&entry.payload) {
            Ok((payload, origin)) => Ok(Self { origin: Some(origin), ..payload }),
            Err(_) => Err(format!("cannot decode the bootstrap entry: {error}")),
        };
        let mut payload: Self = codec::decode(&entry.payload).or_else(with_origin)?;
        // A bootstrap entry has no vacancies, so only this number tells that it has format 1.
        if payload.configuration.versions.format == format_1::FORMAT {
            payload.configuration.versions.format = Format::FIRST;
        }
        check_configuration(&payload.configuration).map_err(|what| format!("the bootstrap entry has {what}"))?;
        if payload.revision != entry.last_revision || payload.revision > MAX_REVISION_FLOOR {
            return Err("the bootstrap entry has an invalid initial revision".into());
        }
        Ok(payload)
    }

    /// Creates the log entry that contains this payload.
    pub(crate) fn to_entry(&self) -> Entry {
        let position = Position { term: 0, index: FIRST_INDEX };
        let mut payload = codec::encode(self);
        if let Some(origin) = &self.origin {
            codec::encode_into(origin, &mut payload);
        }
        let new = NewEntry::of_engine(EntryKind::BootstrapEntry, Bytes::from(payload));
        Entry::numbered(position, LogTime(0), self.revision, new)
    }

    /// Returns the hash of the group's bootstrap arguments.
    pub(crate) fn digest(&self) -> [u8; 32] {
        let members = self.configuration.members.iter();
        let members = members.map(|it| (it.id, it.priority, it.address.as_str(), it.metadata.as_slice()));
        digest_of(&self.cluster, self.group, members, &self.configuration.settings)
    }

    /// Returns the leader lease duration that the group was bootstrapped with.
    pub(crate) fn lease(&self) -> Duration {
        self.configuration.settings.lease
    }

    /// Checks that this entry is valid and belongs to the group that this server is joining.
    pub(crate) fn check_join(&self, cluster: &ClusterId, group: GroupId) -> Result<(), String> {
        if self.cluster == *cluster && self.group == group {
            return check_received_configuration(&self.configuration)
                .map_err(|what| format!("the bootstrap entry has {what}"));
        }
        let (their_group, their_cluster) = (self.group, self.cluster.as_str());
        Err(format!(
            "the peer sent the bootstrap entry of group {their_group} in cluster {their_cluster:?}, not of group \
             {group}"
        ))
    }

    /// Returns the initial configuration.
    pub(crate) fn configuration(&self) -> &Configuration {
        &self.configuration
    }
}

/// Hashes the bootstrap arguments of servers with fixed IDs. `members` must be sorted by ID.
pub(crate) fn digest_of<'a>(
    cluster: &ClusterId,
    group: GroupId,
    members: impl Iterator<Item = (ServerId, Priority, &'a str, &'a [u8])>,
    settings: &'a GroupSettings,
) -> [u8; 32] {
    let arguments = Arguments { cluster, group, members: members.collect(), settings };
    Sha256::digest(codec::encode(&arguments)).into()
}

/// Returns the lineage that starts with `entry`, which is a bootstrap entry or a recovery entry.
pub(crate) fn lineage_of(entry: &Entry) -> Lineage {
    Lineage(Sha256::digest(&entry.payload).into())
}
