//! Starts a new group from existing data, which is either one member's current state or a group in a backup.
//!
//! This is an ordinary bootstrap, so it has the same protection against a second lineage. In addition:
//!
//! 1. An initial member that has the data *offers* it in its introductions. If there is exactly one offer, the
//!    bootstrap entry records it as the group's *origin*.
//! 2. That member stores the data as the *first snapshot* (`group/snapshots/first.rs`). Until then, the group does not
//!    have a leader (`raft/first_snapshot.rs`).
//! 3. The other members receive the snapshot from the leader. They do not serve reads before they have it.
//!
//! Architecture invariant: a state machine that reports [`EXISTING_DATA`] enters a group only as its origin, so its
//! data is never merged with the group's state or replaced by it.

use crate::endpoint::context::{Context, GroupState};
use crate::endpoint::event::StartMode;
use crate::endpoint::life::StopCause;
use crate::stored::{BootstrapEntry, StoredGroup};
use crate::transport::PeerMessage;
use crate::types::{EXISTING_DATA, FIRST_INDEX, FirstState, MAX_REVISION_FLOOR, Origin, Revision, ServerId};

const UNEXPECTED_DATA: &str = "the state machine holds existing data from outside the group, which would be \
    overwritten. If a new group should start from this data, adopt it on this server only. Otherwise, move the data \
    elsewhere and start with an empty state";

const NOTHING_TO_ADOPT: &str = "cannot adopt the state, because the state machine does not report existing data: its \
    applied revision must be EXISTING_DATA (1) while it holds data from outside the group. If this server is empty, \
    start it without adopting";

const ALREADY_REPLICATED: &str = "cannot adopt the state, because it has applied commands of a group that is not in \
    the data directory. Put the original directory back, or move the state elsewhere and rejoin without adopting";

/// A request to start a group from existing data. An error explains why the backup cannot be read.
pub(crate) type Request = Option<Result<FirstState, String>>;

/// Splits a start mode into the underlying mode and the request to start from existing data.
pub(crate) fn split(mode: StartMode) -> (StartMode, Request) {
    match mode {
        StartMode::Adopt { members, settings } => {
            (StartMode::Bootstrap { members, settings }, Some(Ok(FirstState::Application)))
        }
        StartMode::Restore { members, settings, backup } => {
            (StartMode::Bootstrap { members, settings }, Some(backup.contents))
        }
        other => (other, None),
    }
}

/// Checks the request against the data directory and the state machine's `applied` revision. Returns the revision from
/// which the state machine continues, and the data that this server offers.
pub(crate) fn check_start(
    stored: Option<(&StoredGroup, &BootstrapEntry)>,
    me: ServerId,
    request: Request,
    applied: Revision,
) -> Result<(Revision, Option<FirstState>), String> {
    let Some((stored, payload)) = stored else {
        return check_offer(request.transpose()?, applied);
    };

    let (recovered, first) = (&stored.log, stored.bootstrap_entry.last_revision);
    let Some(origin) = payload.origin else {
        return match request {
            Some(_) => Err(StopCause::ExistsWithoutData.to_string()),
            None if applied == EXISTING_DATA && applied < first => Err(UNEXPECTED_DATA.into()),
            None => Ok((applied, None)),
        };
    };

    // A directory that was restored from a backup, and has not run yet, cannot have given the state machine this data.
    let is_unused = origin.server == ServerId(0) && stored.ends_with_recovery();
    if is_unused && applied == EXISTING_DATA {
        return Err(UNEXPECTED_DATA.into());
    }

    if recovered.last.index > FIRST_INDEX {
        // The first snapshot does not contain any revision of this group, so a state machine that has restored it still
        // reports an older one. That state is kept unless it might have changed since.
        let is_first_state = (1..=origin.state.revision()).contains(&applied);
        let is_unchanged = recovered.last_revision == first;
        let from_first_state = if is_unchanged { first } else { 0 };
        return Ok((if is_first_state { from_first_state } else { applied }, None));
    }

    match applied {
        0 => check_offer(request.filter(|_| origin.server == me).transpose()?, applied),
        // An interrupted adoption resumes even without the option, because the group cannot start in any other way.
        EXISTING_DATA if origin.server == me && origin.state == FirstState::Application => Ok((0, Some(origin.state))),
        _ => Err(UNEXPECTED_DATA.into()),
    }
}

/// Like [`check_start`], for a server that does not have any state of the group.
fn check_offer(offer: Option<FirstState>, applied: Revision) -> Result<(Revision, Option<FirstState>), String> {
    match (offer, applied) {
        (Some(FirstState::Application), 0) => Err(NOTHING_TO_ADOPT.into()),
        (Some(FirstState::Application), EXISTING_DATA) => Ok((0, offer)),
        (Some(FirstState::Application), _) => Err(ALREADY_REPLICATED.into()),
        (_, EXISTING_DATA) => Err(UNEXPECTED_DATA.into()),
        _ => Ok((applied, offer)),
    }
}

/// Records the origin in a new bootstrap entry, if this server or one of the `others` offers data. If the bootstrap
/// cannot proceed, tells the other members why.
pub(super) fn with_origin(
    cx: &mut Context<'_>,
    payload: BootstrapEntry,
    others: &[(ServerId, Option<FirstState>)],
) -> Result<BootstrapEntry, String> {
    let offers = others.iter().copied().chain([(cx.me(), cx.common.offer)]);
    let mut origins = offers.filter_map(|(server, offer)| Some(Origin { server, state: offer? }));

    let result = match (origins.next(), origins.next()) {
        (None, _) => Ok(payload),
        (Some(origin), None) => check_origin(cx, payload, origin),
        (Some(one), Some(other)) => Err(format!(
            "servers {} and {} were both started to adopt their data or restore a backup, but a group has one initial \
             state: restart all but one of them without that option, and with an empty state",
            one.server, other.server
        )),
    };
    result.inspect_err(|reason| {
        for &(to, _) in others {
            cx.send(to, &PeerMessage::BootstrapRefused { reason: reason.clone() });
        }
    })
}

fn check_origin(cx: &Context<'_>, payload: BootstrapEntry, origin: Origin) -> Result<BootstrapEntry, String> {
    let revision = cx.first_revision_after(origin.state.revision().min(MAX_REVISION_FLOOR));
    if revision > MAX_REVISION_FLOOR {
        return Err("the revisions in the backup are too high for a new group: use `raftctl restore` instead".into());
    }

    let payload = payload.with_origin(origin, revision);
    let configuration = payload.configuration();
    for member in configuration.members.iter().filter(|_| origin.state != FirstState::Application) {
        let checked = cx.program_of(member).map_or(Ok(()), |program| program.check(configuration.versions));
        checked
            .map_err(|reason| format!("server {} cannot run the group in the backup, because {reason}", member.id))?;
    }
    Ok(payload)
}

/// Returns whether this server may become a member of an existing group with this `origin`. If its offer rules that
/// out, stops the group.
pub(super) fn admits(cx: &mut Context<'_>, origin: Option<Origin>) -> bool {
    let is_admitted = match cx.common.offer {
        None => true,
        Some(state @ FirstState::Application) => origin == Some(Origin { server: cx.me(), state }),
        // The state machine is empty, so nothing is lost if another server has restored the same backup.
        Some(state) => origin.is_some_and(|origin| origin.state == state),
    };
    if !is_admitted {
        cx.common.life.stop(StopCause::ExistsWithoutData);
    }
    is_admitted
}

/// Handles a report that the group exists without this named server, which must not replace a member if it has data.
pub(crate) fn on_not_member(cx: &mut Context<'_>) {
    if cx.common.bootstrapped.is_none() && cx.common.offer == Some(FirstState::Application) {
        admits(cx, None);
    }
}

impl GroupState {
    /// The group's origin, as long as this server is waiting for the first snapshot.
    pub(crate) fn awaited_origin(&self) -> Option<Origin> {
        self.bootstrapped.as_ref().filter(|group| group.raft.awaits_first_snapshot())?.origin
    }

    /// The data that server `me` must now store as the first snapshot, if any.
    pub(crate) fn state_to_store(&self, me: ServerId) -> Option<FirstState> {
        let origin = self.awaited_origin().filter(|origin| origin.server == me)?;
        self.offer.filter(|offer| *offer == origin.state)
    }

    /// Explains why server `me` does not have the first snapshot yet.
    pub(super) fn first_snapshot_obstacle(&self, me: ServerId) -> Option<String> {
        let Origin { server, .. } = self.awaited_origin()?;
        Some(match (self.state_to_store(me), self.leader()) {
            (Some(_), _) => "this server is storing the existing data as the group's first snapshot. If that fails, \
                             `raftctl events --warnings` shows why"
                .into(),
            (None, Some(leader)) => format!("this server is receiving the group's first snapshot from server {leader}"),
            (None, None) if server == me => format!(
                "the group must start from the data or backup that this server offered: restart it with the original \
                 options. If that data is lost, run `raftctl abandon-group {}`",
                self.id
            ),
            (None, None) => format!("this server is waiting for server {server} to provide the group's first snapshot"),
        })
    }
}
