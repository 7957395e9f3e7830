//! Tracks which formats and versions this server and its peers support, and restricts what a group sends and accepts
//! accordingly.
//!
//! The format is announced in the handshake. State machine versions are announced in a separate frame that precedes all
//! other messages for the group. Both announcements are valid for one connection only, which is sufficient because a
//! downgraded server has to reconnect.
//!
//! Architecture invariant: a server never stores an entry or a snapshot with a format or version that it does not
//! support. It is *outdated* for as long as the group offers it such data. An outdated server still votes and does not
//! stop, because the peer may be wrong.

use super::context::{Context, GroupState, Outdated};
use super::event::Abilities;
use super::event_throttle::Topic;
use super::settings::Settings;
use crate::apply::Work;
use crate::raft::configuration_in;
use crate::transport::PeerMessage;
use crate::types::{
    Configuration, Entry, Format, Identity, Member, ServerId, SupportedVersions, Version, VersionRange, Versions,
};

/// The number of election timeouts for which a server remains outdated after it was last offered unsupported data. A
/// leader repeats its offer more often than this.
const OUTDATED_TIMEOUTS: u32 = 5;

impl Settings {
    /// The formats and versions that this server supports, given those of its state machine.
    pub(super) fn program(&self, Abilities { versions, evaluates }: Abilities) -> SupportedVersions {
        let versions = (!self.is_witness).then_some(versions);
        SupportedVersions { format: self.newest_format, versions, version_limit: self.version_limit, evaluates }
    }
}

impl GroupState {
    /// The formats and versions that this server supports.
    pub(super) fn program(&self, settings: &Settings) -> SupportedVersions {
        settings.program(Abilities { versions: self.machine.versions, evaluates: self.machine.evaluates })
    }
}

impl Context<'_> {
    /// The formats and versions that this server supports.
    pub(super) fn program(&self) -> SupportedVersions {
        self.common.program(self.settings)
    }

    /// The formats and versions that a member supports, if it is this server or is connected.
    pub(super) fn program_of(&self, member: &Member) -> Option<SupportedVersions> {
        if member.id == self.me() {
            Some(self.program())
        } else {
            self.peers.program(self.id(), member.id, member.identity)
        }
    }

    /// The formats and versions supported by a server that is not yet a member. It is assumed to be at version 0 until
    /// it announces otherwise.
    pub(super) fn program_to_add(&self, id: ServerId, identity: Identity) -> SupportedVersions {
        self.peers.program(self.id(), id, identity).unwrap_or_else(|| {
            let (format, is_witness) =
                self.peers.peer(id).map(|peer| (peer.format, peer.is_witness)).unwrap_or_default();
            SupportedVersions { format, versions: (!is_witness).then(VersionRange::default), ..Default::default() }
        })
    }

    /// The format and version with which `members` bootstrap a group: the highest that all of them allow.
    pub(super) fn first_versions(&self, members: &[Member]) -> Versions {
        let programs = || {
            members.iter().map(|member| {
                self.program_of(member).unwrap_or_else(|| self.program_to_add(member.id, member.identity))
            })
        };
        let oldest = programs().filter_map(|program| program.versions).map(|versions| versions.oldest).max();
        let allowed = programs().map(|program| program.allowed_version()).min().max(oldest).unwrap_or_default();
        let others = members.iter().filter(|member| member.id != self.me());
        let formats = others.map(|member| self.peers.first_format(self.id(), member.id, member.identity));
        let format = formats.chain(programs().map(|program| program.format)).fold(self.first_format(), Format::min);
        // A state machine that evaluates may be unable to apply plain commands, so it does not wait for the format.
        let evaluates = programs().all(|program| program.allows_evaluation());
        let format = if evaluates { format.max(Format::THIRD) } else { format };
        Versions { format, host: allowed.min(self.common.machine.versions.newest), ready_since: None, evaluates }
    }

    /// The newest format in which this server lets a group start. If the directory holds other groups, a newer format
    /// than its own would keep an older release from opening it, although those groups still allow a downgrade.
    fn first_format(&self) -> Format {
        let storage = &self.log.storage;
        if storage.has_groups() { storage.format() } else { self.settings.newest_format }
    }

    /// Checks that the members of a new group can all run it.
    pub(super) fn check_first_members(&self, configuration: &Configuration) -> Result<(), String> {
        Configuration::check_witnesses(&configuration.members)?;
        for member in &configuration.members {
            let Some(program) = self.program_of(member) else { continue };
            let (id, host) = (member.id, configuration.versions.host);
            if program.check(configuration.versions).is_err() {
                return Err(format!(
                    "server {id} has no state machine version in common with all other members: start all members \
                     with the same application release"
                ));
            }
            if program.allowed_version() < host {
                return Err(format!(
                    "the `version_limit` of server {id} is below {host}, the oldest version that all members support: \
                     raise or remove the limit"
                ));
            }
        }
        Ok(())
    }

    /// Announces the state machine's versions to a peer, or that the group has stopped. Version 0 does not need to be
    /// announced, unless the group may still be bootstrapped in a newer format than the first.
    pub(super) fn announce(&mut self, to: ServerId) {
        let versions = self.common.machine.versions;
        let has_format = self.settings.newest_format == Format::FIRST || self.common.bootstrapped.is_some();
        let Some(peer) = self.peers.peer(to) else { return };
        let evaluates = self.common.machine.evaluates && peer.format >= Format::THIRD;
        if versions.newest == 0 && !self.settings.is_witness && has_format && !evaluates {
            return;
        }
        let range = (!self.common.life.is_stopped()).then_some(versions);
        let message = PeerMessage::Versions {
            range,
            limit: self.settings.version_limit,
            first_format: self.first_format(),
            evaluates,
        };
        // If the message cannot be sent, reconnect, because every new connection starts with the announcement.
        if !self.peers.send(self.id(), None, (to, None), &message) {
            self.peers.hang_up(to, self.effects);
        }
    }

    /// Calls [`Context::announce`] for every peer.
    pub(super) fn announce_to_all(&mut self) {
        for peer in self.peers.ids() {
            self.announce(peer);
        }
    }

    /// Tells the executor which version the application's state has when the group starts running.
    pub(super) fn start_at_version(&mut self, version: Version) {
        if version > 0 {
            self.execute(Work::StartAtVersion(version));
        }
    }

    /// The format of the group.
    pub(super) fn format(&self) -> Format {
        self.common.raft().map_or(Format::FIRST, |raft| raft.versions().format)
    }

    /// The substitute message to send to a peer that does not support the format of the group or of `message`.
    pub(super) fn substitute_for(&self, message: &PeerMessage, to: ServerId) -> Option<PeerMessage> {
        // These are the only messages that a server without the group reads.
        if matches!(message, PeerMessage::NotMember { .. } | PeerMessage::BootstrapRefused { .. }) {
            return None;
        }
        let known = self.peers.peer(to).map(|peer| peer.format).filter(|known| *known < self.settings.newest_format)?;
        let format = self.format().max(message.first_format());
        (known < format).then(|| PeerMessage::FormatNeeded { format, release: format.first_release().into() })
    }

    /// Discards the first upgrade that this server does not support, and all entries after it. Returns false if that
    /// leaves no entries.
    pub(super) fn keep_known(&mut self, from: ServerId, entries: &mut Vec<Entry>) -> bool {
        let program = self.program();
        let is_unknown =
            |(at, entry)| Some((at, program.check_new_enough(configuration_in(entry).ok()??.versions).err()?));
        let Some((at, reason)) = entries.iter().enumerate().find_map(is_unknown) else { return true };
        entries.truncate(at);
        self.note_outdated(from, &reason);
        !entries.is_empty()
    }

    /// Marks this server as outdated because a peer offered data that it does not support.
    pub(super) fn note_outdated(&mut self, from: ServerId, reason: &str) {
        let reason = format!("server {} cannot replicate the group's log, because {reason}", self.me());
        self.warn_about(from, Topic::Outdated(self.id()), &reason);
        self.common.outdated =
            Some(Outdated { reason, until: self.now + self.settings.election_timeout * OUTDATED_TIMEOUTS });
    }
}
