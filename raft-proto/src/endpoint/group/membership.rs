//! Tracks membership changes and leadership transfers from request to completion.
//!
//! Raft decides which configuration changes are valid. This module adds a rule that Raft cannot enforce: a leader does
//! not append anything about a new server until a handshake has identified the data directory at its address. The entry
//! then permanently binds the server ID to that directory. A server that returns to the group must also have accepted
//! an invitation (`invitations.rs`).

use std::time::Duration;

use super::invitations::Invitations;
use crate::endpoint::bootstrap::named::check_voters;
use crate::endpoint::context::Context;
use crate::endpoint::requests::outcome::{NotApplied, Outcome, RequestId, Unknown};
use crate::endpoint::settings::MemberSpec;
use crate::raft::{ChangeEnd, ChangeRefusal, Directories, TransferEnd};
use crate::transport::InvitationAnswer;
use crate::types::phrases::{CATCH_UP_TIMED_OUT, TRANSFER_TIMED_OUT};
use crate::types::{Address, Configuration, Index, MemberChange, MemberRole, ServerId, ServerName, Term, Time};

/// The operator requests in progress.
#[derive(Debug, Default)]
pub(crate) struct Membership {
    /// A change that is waiting for connections to the servers it adds, or for a new leader's first commit.
    waiting: Option<Waiting>,
    /// A change that this leader has appended to the log.
    in_log: Option<Appended>,
    /// Requests to cancel the change in the log.
    cancelling: Vec<RequestId>,
    transfer: Option<Transfer>,
}

#[derive(Debug)]
struct Waiting {
    request_id: RequestId,
    changes: Vec<MemberChange>,
    deadline: Time,
    /// Why a server being added does not support the group's versions, and how long to wait for it to announce
    /// otherwise.
    unfit: Option<(String, Time)>,
    invitations: Invitations,
}

/// How long a change waits for a version announcement from a connected server that appears to be outdated.
const ANNOUNCEMENT_WAIT: Duration = Duration::from_secs(3);

impl Waiting {
    fn ends_at(&self) -> Time {
        self.unfit.as_ref().map_or(self.deadline, |&(_, until)| until.min(self.deadline))
    }
}

#[derive(Clone, Copy, Debug)]
struct Appended {
    request_id: RequestId,
    term: Term,
    /// The index of the change's first configuration entry.
    index: Index,
}

/// A leadership transfer started by this server.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    request_id: RequestId,
    term: Term,
    to: ServerId,
    deadline: Time,
}

/// The IDs and addresses of the servers added by `changes`.
fn added(changes: &[MemberChange]) -> impl Iterator<Item = (ServerId, &str)> {
    changes.iter().filter_map(|change| match change {
        MemberChange::Add { id, address, .. } => Some((*id, address.as_str())),
        _ => None,
    })
}

/// Refuses a second address for a server that some group is connected to. All groups share that connection, so the new
/// address would never be tried, and a mistake in it would later affect all of them.
fn check_known_address(cx: &Context<'_>, id: ServerId, address: &str) -> Result<(), NotApplied> {
    let is_in_use = cx.peers.peer(id).is_some() && cx.peers.identities.bound(id).is_some();
    let known = cx.peers.address_of(id).filter(|_| is_in_use && !cx.settings.peer_addresses.contains_key(&id));
    known.filter(|known| known != address).map_or(Ok(()), |known| {
        Err(NotApplied::InvalidState(format!(
            "server {id} is connected at {known}, not at {address}: add it with that address. To change the address, \
             run `raftctl move {id} HOST:PORT --all-groups` afterward"
        )))
    })
}

/// The IDs and names of the servers that become voters through `changes`.
fn new_voters<'a>(
    configuration: &'a Configuration,
    changes: &'a [MemberChange],
    directories: &'a Directories,
) -> impl Iterator<Item = (ServerId, Option<ServerName>)> + 'a {
    changes.iter().filter_map(|change| match *change {
        MemberChange::Add { id, role: MemberRole::Voter, .. } => Some((id, directories.get(&id)?.name)),
        MemberChange::SetRole { id, role: MemberRole::Voter } => {
            Some((id, configuration.member(id).map(|member| member.name).or_else(|| Some(directories.get(&id)?.name))?))
        }
        _ => None,
    })
}

/// Returns `None` if the change is valid but must wait until this leader has committed an entry in its term.
fn unless_not_ready(begun: Result<(), ChangeRefusal>) -> Result<Option<()>, ChangeRefusal> {
    match begun {
        Err(ChangeRefusal::NotReady) => Ok(None),
        begun => begun.map(Some),
    }
}

/// Checks the parts of a change that Raft never reads, and trims the addresses.
pub(super) fn tidy(changes: &mut [MemberChange]) -> Result<(), NotApplied> {
    const MAX_METADATA_BYTES: usize = MemberSpec::MAX_METADATA_BYTES;
    for change in changes {
        let (address, metadata) = match change {
            MemberChange::Add { id, .. } if id.0 == 0 => {
                return Err(NotApplied::InvalidState("server ID 0 is not valid: IDs start at 1".into()));
            }
            MemberChange::Add { address, metadata, .. } => (Some(address), Some(metadata)),
            MemberChange::SetAddress { address, .. } => (Some(address), None),
            MemberChange::SetMetadata { metadata, .. } => (None, Some(metadata)),
            _ => (None, None),
        };

        if let Some(address) = address {
            *address = Address::tidy(address).map_err(NotApplied::InvalidState)?;
        }
        if metadata.is_some_and(|metadata| metadata.len() > MAX_METADATA_BYTES) {
            return Err(NotApplied::InvalidState(format!(
                "metadata is larger than the maximum of {MAX_METADATA_BYTES} bytes"
            )));
        }
    }
    Ok(())
}

impl Membership {
    /// The earliest deadline of a pending request.
    pub(crate) fn deadline(&self) -> Time {
        let waiting = self.waiting.as_ref().map_or(Time::NEVER, |it| it.ends_at().min(it.invitations.deadline()));
        waiting.min(self.transfer.map_or(Time::NEVER, |transfer| transfer.deadline))
    }

    /// The servers that the waiting change needs a connection to.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.waiting.iter().flat_map(|change| added(&change.changes)).map(|(id, _)| id)
    }

    // ---- changes ----

    /// Handles an operator's request to change the membership.
    pub(crate) fn change(
        &mut self,
        cx: &mut Context<'_>,
        request_id: RequestId,
        changes: Vec<MemberChange>,
        abort_after: Duration,
    ) {
        let now = cx.now;
        // Validate first, to avoid dialing a server for a change that Raft would reject anyway.
        let checked = cx
            .check_open()
            .and_then(|()| cx.ask(|raft| unless_not_ready(raft.check_change(now, &changes))).map(drop))
            .and_then(|()| added(&changes).try_for_each(|(id, address)| check_known_address(cx, id, address)))
            .and_then(|()| if self.is_busy() { Err(NotApplied::Busy) } else { Ok(()) });
        if let Err(refusal) = checked {
            return cx.refuse([request_id], refusal);
        }

        for (id, address) in added(&changes) {
            cx.know_peer(id, address);
            cx.peers.dial_soon(id);
        }

        let (deadline, invitations) = (now + abort_after, Invitations::default());
        self.waiting = Some(Waiting { request_id, changes, deadline, unfit: None, invitations });
        self.begin_if_ready(cx);
    }

    /// Whether no change or transfer is in progress.
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_busy() && self.transfer.is_none() && self.cancelling.is_empty()
    }

    fn is_busy(&self) -> bool {
        self.waiting.is_some() || self.in_log.is_some()
    }

    /// Submits the change to Raft once every server that it adds is connected and this leader has committed an entry in
    /// its term.
    pub(crate) fn begin_if_ready(&mut self, cx: &mut Context<'_>) {
        let Some(change) = &mut self.waiting else { return };
        let directory = |id| cx.peers.peer(id).map(|peer| (id, peer.into()));
        let directories: Directories = added(&change.changes).filter_map(|(id, _)| directory(id)).collect();
        let until = change.unfit.take().map_or(cx.now + ANNOUNCEMENT_WAIT, |(_, until)| until);
        match change.invitations.advance(cx, &directories) {
            Ok(true) if added(&change.changes).all(|(id, _)| directories.contains_key(&id)) => {}
            Ok(_) => return,
            Err(reason) => return self.refuse_waiting(cx, reason),
        }

        let versions = cx.common.raft().map(|raft| raft.configuration().versions).unwrap_or_default();
        let mut unfit = None;
        for (&id, directory) in &directories {
            // The server's connection to this one, followed by its announcement, may arrive slightly later.
            let program = cx.program_to_add(id, directory.identity);
            unfit = unfit.or(program
                .check(versions)
                .err()
                .map(|reason| format!("server {id} cannot be added, because {reason}")));
        }
        if let Some(reason) = unfit {
            change.unfit = Some((reason, until));
            return;
        }

        let (now, abort_after) = (cx.now, change.deadline.since(cx.now));
        let settings = cx.settings;
        let begun = cx.ask(|raft| {
            let voters = new_voters(raft.configuration(), &change.changes, &directories);
            check_voters(settings, voters).map_err(ChangeRefusal::Invalid)?;
            let begun = unless_not_ready(raft.change_members(now, &change.changes, &directories, abort_after))?;
            Ok::<_, ChangeRefusal>(begun.map(|()| (raft.hard_state().term, raft.configuration_at(Index::MAX).0)))
        });
        if matches!(begun, Ok(None)) {
            return;
        }

        let Some(Waiting { request_id, .. }) = self.waiting.take() else { return };
        match begun {
            Ok(begun) => self.in_log = begun.map(|(term, index)| Appended { request_id, term, index }),
            Err(refusal) => cx.refuse([request_id], refusal),
        }
    }

    /// Fails the waiting change because the handshake with a server that it adds was rejected by either side.
    pub(crate) fn peer_refused(&mut self, cx: &mut Context<'_>, peer: ServerId, reason: &str) {
        self.refuse_waiting(cx, format!("server {peer} cannot be added: {reason}"));
    }

    fn refuse_waiting(&mut self, cx: &mut Context<'_>, reason: String) {
        if let Some(change) = self.waiting.take() {
            cx.peers.choose_again();
            cx.refuse([change.request_id], NotApplied::InvalidState(reason));
        }
    }

    pub(crate) fn on_invitation_reply(&mut self, from: ServerId, answer: InvitationAnswer) {
        if let Some(change) = self.waiting.as_mut().filter(|change| added(&change.changes).any(|(id, _)| id == from)) {
            change.invitations.on_answer(from, answer);
        }
    }

    /// Handles an operator's request to cancel the change in progress.
    pub(crate) fn cancel_change(&mut self, cx: &mut Context<'_>, request_id: RequestId) {
        if let Err(refusal) = cx.check_open() {
            return cx.refuse([request_id], refusal);
        }

        if let Some(change) = self.waiting.take() {
            cx.peers.choose_again();
            let index = cx.common.raft().map_or(0, |raft| raft.configuration_at(Index::MAX).0);
            cx.refuse([change.request_id], NotApplied::Cancelled);
            return cx.complete([request_id], Outcome::ChangeCancelled { index });
        }

        let now = cx.now;
        match cx.ask(|raft| raft.cancel_change(now)) {
            Ok(()) => self.cancelling.push(request_id),
            Err(refusal) => cx.refuse([request_id], refusal),
        }
    }

    /// Called when the entry at `index` concludes the change in the log.
    pub(crate) fn change_ended(&mut self, cx: &mut Context<'_>, index: Index, end: ChangeEnd) {
        let (change, cancel) = match end {
            ChangeEnd::Done => {
                let reason = "the change completed before it could be canceled";
                (Outcome::MembersChanged { index }, Outcome::NotApplied(NotApplied::InvalidState(reason.into())))
            }
            ChangeEnd::DeadlineExceeded => {
                let has_witness =
                    |raft: &crate::raft::Raft| raft.configuration().members.iter().any(|it| it.is_witness);
                let or = if cx.common.raft().is_some_and(has_witness) {
                    ", or too few full servers are running"
                } else {
                    ""
                };
                let reason = format!(
                    "{CATCH_UP_TIMED_OUT}{or}, so the servers added by the change were removed \
                     again. Check their status for details"
                );
                (Outcome::NotApplied(NotApplied::Aborted(reason)), Outcome::ChangeCancelled { index })
            }
            ChangeEnd::Cancelled => (Outcome::NotApplied(NotApplied::Cancelled), Outcome::ChangeCancelled { index }),
        };

        // The concluded change may belong to an earlier leader, and a new change may have started since.
        let own = self.in_log.take_if(|own| own.index <= index);
        cx.complete(own.map(|own| own.request_id), change);
        cx.complete(std::mem::take(&mut self.cancelling), cancel);
    }

    // ---- leadership transfers ----

    /// Handles an operator's request to transfer leadership.
    pub(crate) fn transfer(
        &mut self,
        cx: &mut Context<'_>,
        request_id: RequestId,
        to: Option<ServerId>,
        abort_after: Duration,
    ) {
        let now = cx.now;
        let begun = match cx.check_open() {
            // Raft may have finished the previous transfer without its result having been reported yet.
            Ok(()) if self.transfer.is_some() => Err(NotApplied::Busy),
            Ok(()) => cx.ask(|raft| {
                let to = raft.transfer(now, to, abort_after)?;
                Ok::<_, crate::raft::TransferRefusal>((to, raft.hard_state().term))
            }),
            Err(refusal) => Err(refusal),
        };

        match begun {
            Ok((to, term)) => {
                // As long as this server is the leader, Raft's own deadline expires first.
                let deadline = now + abort_after + cx.settings.election_timeout;
                self.transfer = Some(Transfer { request_id, term, to, deadline });
            }
            Err(refusal) => cx.refuse([request_id], refusal),
        }
    }

    /// Handles an operator's request to cancel the transfer in progress.
    pub(crate) fn cancel_transfer(&mut self, cx: &mut Context<'_>, request_id: RequestId) {
        let now = cx.now;
        match cx.check_open().and_then(|()| cx.ask(|raft| raft.cancel_transfer(now))) {
            Ok(to) => cx.complete([request_id], Outcome::TransferCancelled { to }),
            Err(refusal) => cx.refuse([request_id], refusal),
        }
    }

    /// Called when Raft has aborted the transfer to `to`.
    pub(crate) fn transfer_ended(&mut self, cx: &mut Context<'_>, to: ServerId, end: TransferEnd) {
        let Some(transfer) = self.transfer.take_if(|transfer| transfer.to == to) else { return };
        let reason = match end {
            TransferEnd::TimedOut => NotApplied::Aborted(format!("server {to} {TRANSFER_TIMED_OUT}")),
            TransferEnd::Silent => NotApplied::Aborted(format!("server {to} stopped responding")),
            TransferEnd::NotReady => NotApplied::Aborted(format!(
                "server {to} is not ready to serve requests: `raftctl status` shows why. Wait, or choose another server"
            )),
            TransferEnd::NotVoter => NotApplied::Aborted(format!("server {to} is no longer a voter of the group")),
            TransferEnd::Cancelled => NotApplied::Cancelled,
        };
        cx.refuse([transfer.request_id], reason);
    }

    // ---- completion ----

    /// Completes the requests that have expired or that depended on leadership this server has lost.
    pub(crate) fn resolve(&mut self, cx: &mut Context<'_>) {
        let Some(raft) = cx.common.raft() else { return };
        let (now, leader, term, is_leader) = (cx.now, raft.leader(), raft.hard_state().term, raft.is_leader());

        if let Some(change) = self.waiting.take_if(|change| !is_leader || now >= change.ends_at()) {
            cx.peers.choose_again();
            let absent: Vec<_> = added(&change.changes)
                .filter(|(peer, _)| cx.peers.peer(*peer).is_none())
                .map(|(peer, address)| format!("server {peer} could not be reached at {address}"))
                .collect();
            let reason = if !is_leader {
                NotApplied::NotLeader { leader }
            } else if absent.is_empty() {
                match (change.unfit, change.invitations.obstacle()) {
                    (Some((reason, _)), _) => NotApplied::InvalidState(reason),
                    (None, Some(reason)) => NotApplied::Aborted(reason),
                    (None, None) => NotApplied::Aborted("the leader could not commit an entry in its term".into()),
                }
            } else {
                NotApplied::Aborted(absent.join("; "))
            };
            cx.refuse([change.request_id], reason);
        }

        if let Some(Appended { request_id, .. }) = self.in_log.take_if(|own| !is_leader || own.term != term) {
            cx.complete([request_id], Outcome::Unknown(Unknown::LeadershipLost));
        }
        if !is_leader {
            cx.complete(std::mem::take(&mut self.cancelling), Outcome::Unknown(Unknown::LeadershipLost));
        }

        let is_over = |transfer: &mut Transfer| (term > transfer.term && leader.is_some()) || now >= transfer.deadline;
        if let Some(Transfer { request_id, to, .. }) = self.transfer.take_if(is_over) {
            let outcome = match leader {
                Some(leader) if leader == to => Outcome::LeadershipTransferred { to },
                Some(other) => {
                    let reason = format!("server {other} was elected instead of server {to}");
                    Outcome::NotApplied(NotApplied::Aborted(reason))
                }
                None => Outcome::Unknown(Unknown::LeadershipLost),
            };
            cx.complete([request_id], outcome);
        }
    }

    /// Fails all pending requests because the group is shutting down.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>, unknown: Unknown, not_applied: &NotApplied) {
        cx.refuse(self.waiting.take().map(|change| change.request_id), not_applied.clone());
        let mut begun = std::mem::take(&mut self.cancelling);
        begun.extend(self.in_log.take().map(|own| own.request_id));
        begun.extend(self.transfer.take().map(|transfer| transfer.request_id));
        cx.complete(begun, Outcome::Unknown(unknown));
    }
}
