//! Passes the members' version announcements to Raft so that it can raise the group's format and version
//! (`raft/upgrade.rs`).

use std::time::Duration;

use crate::endpoint::context::Context;
use crate::endpoint::requests::outcome::{NotApplied, Outcome, RequestId, Unknown};
use crate::raft::{Announced, Raft};
use crate::types::{Configuration, Format, ServerId, Time, Version};

/// The upgrade state of a group.
#[derive(Debug, Default)]
pub(crate) struct Upgrade {
    /// Pending operator requests, each with the format that it is waiting for.
    waiting: Vec<(RequestId, Format)>,
    /// When the delay before a format upgrade expires.
    due_at: Option<Time>,
    /// Whether an upgrade was blocked, as last reported to Raft.
    is_blocked: bool,
    /// Whether this leader may take the next step at any time, and not only at `due_at`.
    is_waiting_for_members: bool,
}

fn announced(cx: &Context<'_>, configuration: &Configuration) -> Announced {
    let own = cx.program();
    let mut announced = Announced {
        format: own.format,
        host: own.allowed_version(),
        evaluates: own.allows_switch(configuration.versions.host),
        is_complete: true,
    };
    for program in configuration.members.iter().map(|member| cx.program_of(member)) {
        announced.is_complete &= program.is_some();
        announced.format = announced.format.min(program.unwrap_or(own).format);
        announced.host = announced.host.min(program.unwrap_or(own).allowed_version());
        announced.evaluates &= program.unwrap_or(own).allows_switch(configuration.versions.host);
    }
    announced
}

/// Whether the log contains an uncommitted upgrade, and the voters that might support it do not form a quorum.
fn is_blocked(cx: &Context<'_>, raft: &Raft) -> bool {
    let (configuration, committed) = (raft.configuration(), raft.versions());
    let raised = configuration.versions;
    let program = |id: ServerId| cx.program_of(configuration.member(id)?);
    (raised.format, raised.host, raised.evaluates) != (committed.format, committed.host, committed.evaluates)
        && !raft.is_quorum(|id| program(id).is_none_or(|program| program.check_new_enough(raised).is_ok()))
}

/// Checks that a command proposed now will be applied at version `least` or later.
///
/// A committed upgrade precedes every entry that a leader appends afterward, so this server does not need to ask the
/// leader. However, it rejects a command permanently only if it knows the group's current version.
pub(crate) fn check_version(raft: &Raft, least: Version) -> Result<(), NotApplied> {
    let present = raft.versions().host;
    let is_recent = || raft.leader().is_some() && raft.term_at(raft.commit_index()) == Some(raft.hard_state().term);
    if least <= present {
        Ok(())
    } else if raft.removed().is_some() {
        Err(NotApplied::Removed)
    } else if is_recent() && raft.configuration().versions.host == present {
        Err(NotApplied::VersionTooLow { present })
    } else {
        Err(NotApplied::NotLeader { leader: None })
    }
}

impl Upgrade {
    /// When [`Upgrade::advance`] must next be called, even if no event occurs.
    pub(crate) fn deadline(&self) -> Time {
        self.due_at.unwrap_or(Time::NEVER)
    }

    /// Whether nothing but an event or the deadline can advance an upgrade.
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && !self.is_blocked && !self.is_waiting_for_members
    }

    /// Handles an operator's request to upgrade to the newest format that all members support.
    pub(crate) fn request(&mut self, cx: &mut Context<'_>, request_id: RequestId) {
        match cx.check_open().and_then(|()| Self::newest(cx)) {
            Ok(format) => self.waiting.push((request_id, format)),
            Err(refusal) => cx.refuse([request_id], refusal),
        }
    }

    /// Returns the newest format that all members support, or an error if a member prevents the upgrade.
    fn newest(cx: &Context<'_>) -> Result<Format, NotApplied> {
        let raft = cx.common.raft().filter(|raft| raft.is_leader() && !raft.is_witness());
        let raft = raft.ok_or(NotApplied::NotLeader { leader: cx.common.leader().filter(|id| *id != cx.me()) })?;

        let (present, own) = (raft.versions().format, cx.program().format);
        for member in raft.configuration().members.iter().filter(|_| own > present) {
            let obstacle = match cx.program_of(member) {
                None => "is not connected: start it, or remove it",
                Some(program) if program.format <= present => "does not support a newer format: upgrade its library",
                Some(_) => continue,
            };
            return Err(NotApplied::InvalidState(format!(
                "the group stays at format {present}, because server {} {obstacle}",
                member.id
            )));
        }

        Ok(announced(cx, raft.configuration()).format.max(present))
    }

    /// Advances the upgrade. Called before Raft handles its timeouts.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) {
        let now = cx.now;
        self.due_at = cx.common.outdated.as_ref().map(|outdated| outdated.until).filter(|until| now < *until);
        cx.common.outdated.take_if(|_| self.due_at.is_none());

        let Some(raft) = cx.common.raft() else { return };
        let (own, versions, is_blocked) = (cx.program(), raft.versions(), is_blocked(cx, raft));
        let may_rise = own.format > versions.format
            || own.allowed_version() > versions.host
            || versions.ready_since.is_some()
            || (own.allows_evaluation() && !versions.evaluates);
        let announced = (may_rise && raft.is_leader()).then(|| announced(cx, raft.configuration()));

        if std::mem::replace(&mut self.is_blocked, is_blocked) || is_blocked {
            cx.common.run(|raft| raft.note_blocked_raise(now, is_blocked));
        }
        self.is_waiting_for_members = false;
        if let Some(announced) = announced {
            let wait = if self.waiting.is_empty() { cx.settings.upgrade_after } else { Some(Duration::ZERO) };
            let due_at = cx.common.run(|raft| raft.upgrade(now, announced, wait)).unwrap_or(Time::NEVER);
            self.due_at = Some(due_at.min(self.deadline()));

            let has_step = announced.host > versions.host || announced.evaluates && !versions.evaluates;
            let has_format = announced.format > versions.format || versions.ready_since.is_some();
            self.is_waiting_for_members = !announced.is_complete || has_step || has_format && due_at == Time::NEVER;
        }

        if versions.format > Format::FIRST {
            cx.log.storage.allow_format(versions.format);
        }
    }

    /// Completes the requests whose format is committed, and fails those that this server can no longer serve.
    pub(crate) fn resolve(&mut self, cx: &mut Context<'_>) {
        let Some(raft) = cx.common.raft().filter(|_| !self.waiting.is_empty()) else { return };
        let (index, format) = (raft.configuration_at(raft.commit_index()).0, raft.versions().format);
        let (is_leader, is_appended) = (raft.is_leader(), raft.configuration().versions.format > format);
        let done = Vec::from_iter(self.waiting.extract_if(.., |(_, wanted)| *wanted <= format).map(|(id, _)| id));
        cx.complete(done, Outcome::MembersChanged { index });
        match Self::newest(cx) {
            _ if !is_leader => self.end(cx, Unknown::LeadershipLost),
            Err(refusal) if !is_appended => cx.refuse(self.waiting.drain(..).map(|(id, _)| id), refusal),
            _ => {}
        }
    }

    /// Fails all pending requests.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>, unknown: Unknown) {
        cx.complete(self.waiting.drain(..).map(|(id, _)| id), Outcome::Unknown(unknown));
    }
}
