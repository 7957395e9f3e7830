//! Which formats and versions the programs of this server and its peers know, and what that lets a group send and take.
//!
//! The handshake tells the format. The versions of a state machine come in a frame of their own, before anything else of the group.
//! Both hold for one connection: a server that goes back to an older program has new connections.
//!
//! Architecture invariant: no server stores an entry or a snapshot with numbers that its program does not know. It is *outdated*
//! for as long as the group offers it such things. It still votes, and stops nothing: a peer may be wrong.

use super::context::{Common, Context};
use super::host_events::Topic;
use super::settings::Settings;
use crate::raft::configuration_in;
use crate::transport::PeerMessage;
use crate::types::{
    Configuration, Entry, Format, Identity, Member, Program, ServerId, Time, Version, VersionRange, Versions,
};

/// A server is outdated for so many election timeouts after the last sign of it. A leader repeats its offer sooner.
const TIMEOUTS_OF_A_SIGN: u32 = 5;

/// The program of this server cannot follow its group.
#[derive(Debug)]
pub(super) struct Outdated {
    /// Why, and what to do.
    pub(super) reason: String,
    /// When this ends, unless there is another sign of it.
    pub(super) until: Time,
}

impl Settings {
    /// The program of this server, if its state machine has these versions.
    pub(super) fn program(&self, versions: VersionRange) -> Program {
        let versions = Some(versions).filter(|_| !self.is_witness);
        Program { format: self.newest_format, versions, version_limit: self.version_limit }
    }
}

impl Common {
    /// The program of this server.
    pub(super) fn program(&self, settings: &Settings) -> Program {
        settings.program(self.machine.versions)
    }
}

impl Context<'_> {
    /// The program of this server.
    pub(super) fn program(&self) -> Program {
        self.common.program(self.settings)
    }

    /// The program of a member, if it is this server or is connected.
    pub(super) fn program_of(&self, member: &Member) -> Option<Program> {
        if member.id == self.me() {
            Some(self.program())
        } else {
            self.peers.program(self.id(), member.id, member.identity)
        }
    }

    /// The program of a server that is no member yet. Until it has announced more, it has version 0.
    pub(super) fn program_to_add(&self, id: ServerId, identity: Identity) -> Program {
        self.peers.program(self.id(), id, identity).unwrap_or_else(|| {
            let (format, is_witness) =
                self.peers.peer(id).map(|peer| (peer.format, peer.is_witness)).unwrap_or_default();
            Program { format, versions: (!is_witness).then(VersionRange::default), version_limit: None }
        })
    }

    /// The numbers with which these members bootstrap a group: the highest that they all allow.
    pub(super) fn first_versions(&self, members: &[Member]) -> Versions {
        let programs = || {
            members.iter().map(|member| {
                self.program_of(member).unwrap_or_else(|| self.program_to_add(member.id, member.identity))
            })
        };
        let oldest = programs().filter_map(|program| program.versions).map(|versions| versions.oldest).max();
        let allowed = programs().map(|program| program.allowed_version()).min().max(oldest).unwrap_or_default();
        let format = programs().map(|program| program.format).min().unwrap_or_default();
        Versions { format, host: allowed.min(self.common.machine.versions.newest), ready_since: None }
    }

    /// Checks that the members of a new group can all run it.
    pub(super) fn check_first_members(&self, configuration: &Configuration) -> Result<(), String> {
        Configuration::check_witnesses(&configuration.members)?;
        let unfit = |member: &Member| Some((member.id, self.program_of(member)?.check(configuration.versions).err()?));
        let Some((id, _)) = configuration.members.iter().find_map(unfit) else { return Ok(()) };
        Err(format!(
            "server {id} has no version of its state machine in common with all others: start all with the same program"
        ))
    }

    /// Tells a peer the versions of the state machine, or that the group has stopped. Version 0 needs no word.
    pub(super) fn announce(&mut self, to: ServerId) {
        let versions = self.common.machine.versions;
        if versions.newest == Version::default() || self.peers.peer(to).is_none() {
            return;
        }
        let range = Some(versions).filter(|_| self.common.stopped.is_none());
        let message = PeerMessage::Versions { range, limit: self.settings.version_limit };
        // The next connection begins with it.
        if !self.peers.send(self.id(), None, (to, None), &message) {
            self.peers.hang_up(to, self.effects);
        }
    }

    /// The same for all peers.
    pub(super) fn announce_to_all(&mut self) {
        self.peers.ids().into_iter().for_each(|peer| self.announce(peer));
    }

    /// The format of the group.
    pub(super) fn format(&self) -> Format {
        self.common.raft().map_or(Format::FIRST, |raft| raft.versions().format)
    }

    /// What a peer gets in place of a message, if it does not know the format of the group or of the message.
    pub(super) fn in_place_of(&self, message: &PeerMessage, to: ServerId) -> Option<PeerMessage> {
        // A server without the group reads only these.
        if matches!(message, PeerMessage::NotMember { .. } | PeerMessage::BootstrapRefused { .. }) {
            return None;
        }
        let known = self.peers.peer(to).map(|peer| peer.format).filter(|known| *known < self.settings.newest_format)?;
        let format = self.format().max(message.first_format());
        (known < format).then(|| PeerMessage::FormatNeeded { format, release: format.first_release().into() })
    }

    /// Drops the entries from the first raise on that this server does not know. Returns false if none is left.
    pub(super) fn keep_known(&mut self, from: ServerId, entries: &mut Vec<Entry>) -> bool {
        let program = self.program();
        let is_unknown =
            |(at, entry)| Some((at, program.check_new_enough(configuration_in(entry).ok()??.versions).err()?));
        let Some((at, reason)) = entries.iter().enumerate().find_map(is_unknown) else { return true };
        entries.truncate(at);
        self.note_outdated(from, &reason);
        !entries.is_empty()
    }

    /// A peer has offered what this server cannot take.
    pub(super) fn note_outdated(&mut self, from: ServerId, reason: &str) {
        let reason = format!("server {} cannot follow the group, because {reason}", self.me());
        self.warn_about(from, Topic::Outdated(self.id()), &reason);
        self.common.outdated =
            Some(Outdated { reason, until: self.now + self.settings.election_timeout * TIMEOUTS_OF_A_SIGN });
    }
}
