//! The bootstrap protocol for named servers (docs/internals/protocol.md, "Names and replacement").
//!
//! All servers are started with the same *initial members*. An empty server cannot know whether the group already
//! exists, so it always asks to join, and participates in a bootstrap only until it learns of the group. Three rules
//! ensure that empty servers never bootstrap a second group:
//!
//! 1. The initial member whose name sorts first is the *bootstrap coordinator*. It creates the bootstrap entry only
//!    while *every* other initial member reports being empty. A member that has the group, or has learned of it, never
//!    reports being empty.
//! 2. A name can move to another directory at any time, so there may be two coordinators. They are ordered like
//!    proposers in Paxos. An initial member reports being empty only under the highest *ballot* that it has promised,
//!    and rejects entries from any other ballot. Because every initial member has promised the later entry's ballot,
//!    the earlier entry cannot reach a majority.
//! 3. An entry accepted by a majority is *chosen*. Those members never report being empty, so no later entry can be
//!    created. An initial member accepts a chosen entry regardless of its promises, because the group may need its
//!    vote.
//!
//! The application may *place* a group on some of the initial members, which then follow these rules among themselves.
//! The group may have moved to the other initial members since, so the coordinator also needs each of those to report
//! that it has never had the group, and is not bootstrapping it.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use crate::codec;
use crate::endpoint::context::{Bootstrapped, Context};
use crate::endpoint::event::ConnectionId;
use crate::endpoint::peers::Peers;
use crate::endpoint::settings::{InitialMember, Settings};
use crate::stored::BootstrapEntry;
use crate::transport::{Peer, PeerMessage, Presence};
use crate::types::{
    Ballot, ClusterId, FirstState, GroupId, GroupSettings, Member, MemberRole, Priority, ServerId, ServerName, Time,
};

/// The number of election timeouts for which the coordinator trusts a member's report that it is empty. Members repeat
/// the report once per election timeout.
const EMPTY_REPORT_TIMEOUTS: u32 = 3;

/// The maximum increase in the ballot number from one promise to the next, which prevents a peer from exhausting the
/// ballot numbers.
const MAX_BALLOT_STEP: u64 = 1 << 16;

/// An initial member's bootstrap state for a group that may not exist yet.
#[derive(Debug)]
pub(crate) struct NamedBootstrap {
    me: ServerName,
    /// The group's initial members, sorted by name.
    initial_members: Vec<InitialMember>,
    /// The server's other initial members, on which the group is not placed.
    outsiders: Vec<InitialMember>,
    /// The first of the group's initial members. A witness does not know them, and follows any coordinator.
    coordinator: ServerName,
    /// Coordinator only: when each outsider last reported that it has never had the group, or `None` if it has.
    absent: BTreeMap<ServerName, Option<Time>>,
    /// Coordinator only: whether another of the group's initial members has reported that it belongs to a cluster.
    has_cluster: bool,
    settings: GroupSettings,
    /// The hash of all arguments. A witness adopts the coordinator's hash because it does not know the group's
    /// settings.
    digest: [u8; 32],
    /// Coordinator only: the current ballot number.
    number: u64,
    /// Coordinator only: the connection, time and offer of each initial member's latest report, under this ballot, that
    /// it is empty.
    empty: BTreeMap<ServerName, (ConnectionId, Time, Option<FirstState>)>,
}

impl NamedBootstrap {
    /// Places the group on the servers in `names`, or on all of them if it is empty. Returns `None` if `me` is not one
    /// of those.
    pub(crate) fn new(
        (cluster, group): (&ClusterId, GroupId),
        me: ServerName,
        (mut servers, names): (Vec<InitialMember>, &[ServerName]),
        settings: GroupSettings,
    ) -> Option<Self> {
        servers.sort_by_key(|server| server.name);
        let (initial_members, outsiders): (Vec<_>, _) =
            servers.into_iter().partition(|server| names.is_empty() || names.contains(&server.name));
        initial_members.iter().find(|initial_member| initial_member.name == me)?;

        Some(Self {
            me,
            digest: digest_of_initial_members(cluster, group, &initial_members, &settings),
            coordinator: initial_members[0].name,
            initial_members,
            outsiders,
            absent: BTreeMap::new(),
            has_cluster: false,
            settings,
            number: 0,
            empty: BTreeMap::new(),
        })
    }

    /// The name under which storage keeps the promise to the coordinator.
    fn promisee(&self, settings: &Settings) -> Option<ServerName> {
        Some(self.coordinator).filter(|name| settings.initial_members.iter().any(|other| other.name < *name))
    }

    pub(crate) fn has_cluster(&self) -> bool {
        self.has_cluster
    }

    /// The addresses of all initial members.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.initial_members.iter().map(|initial_member| &*initial_member.address)
    }

    fn is_initial_member(&self, name: ServerName) -> bool {
        self.initial_members.iter().any(|initial_member| initial_member.name == name)
    }

    /// Returns this server's ballot if it is the bootstrap coordinator.
    fn ballot(&self, cx: &Context<'_>) -> Option<Ballot> {
        (self.me == self.coordinator).then(|| Ballot { number: self.number, coordinator: cx.me() })
    }

    /// Reports that this server is empty. The coordinator reports to every initial member. The other initial members
    /// report to every coordinator, once their promise is durable.
    pub(crate) fn introduce(&self, cx: &mut Context<'_>, to: ServerId) {
        let Some(name) = cx.peers.peer(to).and_then(|peer| peer.name).filter(|&name| name != self.me) else { return };
        if self.me == self.coordinator && !self.outsiders.is_empty() {
            cx.peers.send_if_supported(cx.common.id, to, &PeerMessage::PresenceQuery { number: 0 });
        }

        let promised = cx.log.storage.promised(self.promisee(cx.settings));
        let ballot = match self.ballot(cx) {
            // The promise may need a newer format on disk, which an outsider that has never answered may not support.
            Some(own) => (self.is_initial_member(name) && self.silent_outsider().is_none()).then_some(own),
            None => promised.filter(|_| name == self.coordinator && cx.log.storage.is_promise_durable()),
        };
        if let Some(ballot) = ballot {
            cx.send(to, &PeerMessage::NamedBootstrap { digest: self.digest, ballot, offer: cx.common.offer });
        }
    }

    /// An outsider that has never responded to this coordinator.
    fn silent_outsider(&self) -> Option<ServerName> {
        let mut names = self.outsiders.iter().map(|outsider| outsider.name);
        names.find(|name| self.me == self.coordinator && !self.absent.contains_key(name))
    }

    /// Coordinator only: handles a peer's report of what it knows about the group.
    pub(crate) fn on_presence(&mut self, cx: &mut Context<'_>, peer: &Peer, presence: &Presence) {
        let Some(name) = peer.name else { return };
        if self.is_initial_member(name) {
            self.has_cluster |= matches!(presence, Presence::Absent { has_cluster: true, .. });
        } else if self.outsiders.iter().any(|outsider| outsider.name == name) {
            let is_absent = matches!(presence, Presence::Absent { is_bootstrapping: false, .. });
            if self.absent.insert(name, is_absent.then_some(cx.now)).is_none() && self.silent_outsider().is_none() {
                cx.peers.ids().into_iter().for_each(|to| self.introduce(cx, to));
            }
        }
    }

    /// Handles a peer's report that it is empty. An error explains why the peer cannot bootstrap the group with this
    /// server.
    pub(crate) fn on_named_bootstrap(
        &mut self,
        cx: &mut Context<'_>,
        (peer, connection): (&Peer, ConnectionId),
        digest: [u8; 32],
        (ballot, offer): (Ballot, Option<FirstState>),
    ) -> Result<(), String> {
        if let Some(name) = peer.name.filter(|&name| cx.settings.is_witness && self.is_initial_member(name)) {
            (self.coordinator, self.digest) = (name, digest);
        }
        let Some(name) = peer.name.filter(|&name| digest == self.digest && self.is_initial_member(name)) else {
            let (group, me, other) = (cx.id(), self.me, peer.id);
            return Err(format!(
                "{me} and server {other} were started for group {group} with different `initial_members` or \
                 member lists: use the same values on all servers"
            ));
        };

        if let Some(own) = self.ballot(cx) {
            // The higher ballot is sent with the next periodic report. If it were sent immediately, two coordinators
            // would outbid each other at the speed of the network, and every bid costs each member a disk sync.
            if ballot > own {
                self.number = ballot.number.saturating_add(u64::from(ballot.coordinator != own.coordinator));
                self.empty.clear();
            }
            if Some(ballot) == self.ballot(cx) {
                self.empty.insert(name, (connection, cx.now, offer));
            }
        } else if name == self.coordinator {
            // A former coordinator that no longer owns its address may still dial in. Without this check, the two
            // coordinators would outbid each other forever.
            let is_reached = cx.peers.peer(peer.id).is_some_and(|dialed| dialed.identity == peer.identity);
            let promisee = self.promisee(cx.settings);
            let promised = cx.log.storage.promised(promisee);
            let highest = promised.map_or(0, |promised| promised.number).saturating_add(MAX_BALLOT_STEP);
            let ballot = Ballot { number: ballot.number.min(highest), coordinator: peer.id };
            if Some(ballot) > promised && (is_reached || promised.is_none()) {
                cx.log.storage.promise(promisee, ballot);
            }
            self.introduce(cx, peer.id);
        }
        Ok(())
    }

    /// Returns the bootstrap entry if this server is the bootstrap coordinator and every other initial member is
    /// connected in both directions and reports being empty.
    pub(crate) fn bootstrap_entry(&self, cx: &Context<'_>) -> Option<BootstrapEntry> {
        let is_fresh = |at| cx.now.since(at) < cx.settings.election_timeout * EMPTY_REPORT_TIMEOUTS;
        let is_absent =
            |outsider: &InitialMember| self.absent.get(&outsider.name).copied().flatten().is_some_and(is_fresh);
        if !self.outsiders.iter().all(is_absent) {
            return None;
        }

        let empty = |name| {
            let &(connection, at, _) = self.empty.get(&name)?;
            let said = cx.peers.peer_at(connection)?;
            let is_reached = cx.peers.peer(said.id).is_some_and(|peer| peer.identity == said.identity);
            (is_fresh(at) && is_reached).then_some((said.id, said.identity, said.is_witness))
        };

        let member = |initial_member: &InitialMember| {
            let InitialMember { name, address, metadata } = initial_member.clone();
            let (id, identity, is_witness) =
                if name == self.me { (cx.me(), cx.server.identity, false) } else { empty(name)? };
            let (role, priority) = (MemberRole::Voter, Priority::DEFAULT);
            Some(Member { id, role, priority, identity, address, metadata, name: Some(name), is_witness })
        };

        let (ballot, members) = (self.ballot(cx)?, self.initial_members.iter().map(member).collect::<Option<_>>()?);
        let mut payload =
            BootstrapEntry::of_members(&cx.server.me.cluster, cx.id(), members, &self.settings, cx.first_revision());
        payload.ballot = Some(ballot);
        Some(payload.with_versions(|members| cx.first_versions(members)))
    }

    /// Coordinator only: the other initial members that have reported being empty, and the data that they offer.
    pub(crate) fn offers(&self, peers: &Peers) -> Vec<(ServerId, Option<FirstState>)> {
        self.empty.values().filter_map(|&(connection, _, offer)| Some((peers.peer_at(connection)?.id, offer))).collect()
    }

    /// Explains why the group has not been bootstrapped yet.
    pub(crate) fn obstacle(&self, peers: &Peers) -> String {
        let connected: Vec<_> = peers.connected().filter_map(|id| peers.peer(id)?.name).collect();
        let servers = self.initial_members.iter().chain(&self.outsiders);
        let missing = servers.filter(|it| it.name != self.me && !connected.contains(&it.name));
        let missing: Vec<_> =
            missing.map(|it| format!("{} ({})", it.name, peers.describe_unreached(None, &it.address))).collect();
        let is_coordinator = |peer: &&Peer| peer.name == Some(self.coordinator);
        if peers.connected().filter_map(|id| peers.peer(id)).find(is_coordinator).is_some_and(|peer| peer.is_witness) {
            format!("{} is a witness, so its name must not sort first among the group's members", self.coordinator)
        } else if let Some((name, _)) = self.absent.iter().find(|(_, since)| since.is_none()) {
            format!("{name} has or has had a group with this ID, or was started with other members for it")
        } else if let Some(name) = self.silent_outsider().filter(|_| missing.is_empty()) {
            format!("{name} has not confirmed that the group is new. If it runs an older release, upgrade it")
        } else if missing.is_empty() {
            "not all initial members have started the group, or they cannot reach this server at the address in their \
             `initial_members`"
                .into()
        } else {
            format!("there is no connection to {}, where the group may already exist", missing.join(" and "))
        }
    }
}

/// Returns whether this server knows that a majority of the initial members has accepted its bootstrap entry. This is
/// the case if the group has elected a leader, or if the bootstrap coordinator and this server form a majority.
pub(crate) fn is_chosen(bootstrapped: &Bootstrapped) -> bool {
    let are_majority = |payload: BootstrapEntry| {
        let (me, configuration) = (bootstrapped.raft.id(), payload.configuration());
        let is_second =
            configuration.member(me).is_some() && payload.ballot.is_some_and(|ballot| ballot.coordinator != me);
        is_second && configuration.members.len() <= 3
    };
    bootstrapped.raft.last().term > 0 || BootstrapEntry::read(&bootstrapped.bootstrap_entry).is_ok_and(are_majority)
}

/// Checks a bootstrap entry received from a peer. If the entry lists this server as an initial member, it must either
/// be chosen or carry the promised ballot.
pub(crate) fn check_ballot(cx: &Context<'_>, payload: &BootstrapEntry, is_chosen: bool) -> Result<(), String> {
    if is_chosen || payload.configuration().member(cx.me()).is_none() || cx.log.storage.is_promised(payload.ballot) {
        return Ok(());
    }
    Err("the first initial member lost its directory during bootstrap, and the group has not elected a leader since. \
         If this persists while all initial members are running, run `raftctl status` against all of \
         them, which shows how to abandon this bootstrap"
        .into())
}

/// Checks the names of the servers on which the application places a new group.
pub(crate) fn check_names(settings: &Settings, names: &[ServerName]) -> Result<(), String> {
    for (at, &name) in names.iter().enumerate() {
        if settings.initial_member(name).is_none() {
            return Err(format!("the member list contains {name}, which is not in the `initial_members` setting"));
        }
        if names[..at].contains(&name) {
            return Err(format!("the member list contains {name} twice"));
        }
    }
    Ok(())
}

/// Checks that `initial_members`, if set, includes all of these voters. The initial members bootstrap a new group if
/// they all lose their directories, so there must not be any other voters that could keep the old group running.
pub(crate) fn check_voters(
    settings: &Settings,
    mut voters: impl Iterator<Item = (ServerId, Option<ServerName>)>,
) -> Result<(), String> {
    let is_initial_member = |name: Option<_>| name.is_some_and(|name| settings.initial_member(name).is_some());
    let Some((id, name)) = voters.find(|(_, name)| !settings.initial_members.is_empty() && !is_initial_member(*name))
    else {
        return Ok(());
    };

    let name = name.map_or_else(|| "unnamed".into(), |name| name.to_string());
    Err(format!(
        "the `initial_members` setting does not include server {id} ({name}). With unlisted voters, initial members \
         that lose their directories could bootstrap a second group: add that server to `initial_members` on every \
         server, and restart the servers one at a time"
    ))
}

/// Hashes the bootstrap arguments of named servers. `initial_members` must be sorted by name.
pub(crate) fn digest_of_initial_members(
    cluster: &ClusterId,
    group: GroupId,
    initial_members: &[InitialMember],
    settings: &GroupSettings,
) -> [u8; 32] {
    let initial_members: Vec<_> = initial_members.iter().map(|it| (it.name, &it.address, &it.metadata)).collect();
    Sha256::digest(codec::encode(&("initial_members", cluster, group, initial_members, settings))).into()
}
