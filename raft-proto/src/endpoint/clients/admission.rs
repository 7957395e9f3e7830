//! Admission control: which connections are accepted. `eviction.rs` decides which client yields when no slot is free.
//!
//! Clients and operators use separate ports. The peer port does not admit clients and the client port does not admit
//! operators, regardless of the certificate presented. Each port has its own connection slots. A rejection never
//! reveals the cluster name. Until the dialer has passed the cluster and certificate checks, it learns only which check
//! failed, which port it reached and which protocol version the server supports. Later rejections may also include the
//! server's ID, its connection limits and the reason why the group is unavailable.
//!
//! A server that has stopped, or whose recovery is waiting for its disk, does not communicate with peers. It still
//! responds to operators, because that is when they need it most.

use std::collections::BTreeMap;
use std::time::Duration;

use super::connection::{Client, Connection, Party};
use super::{Clients, SWEEP_INTERVAL};
use crate::client::wire::{
    self, Greeting, Hello, OLDEST_VERSION, Urgency, VERSION, Violation, read_frame, write_frame, write_from_server,
};
use crate::endpoint::Endpoint;
use crate::endpoint::event::Effect;
use crate::types::{ClientName, ClusterId, ConnectionId, GroupId, ServerId, Subject, Time, cut};

/// The maximum number of operator connections, and also of connections on their port that have not completed the hello.
const MAX_OPERATORS: usize = 8;
/// The maximum number of connections on the client port that have not completed the hello.
const MAX_UNKNOWN_CLIENTS: usize = 256;
/// The number of slots guaranteed to each kind of evictable connection while file descriptors are scarce.
pub const SLOTS_WHILE_SCARCE: usize = 8;
/// A recovery that takes longer than this may never finish, so operators are admitted from then on. Before that, they
/// must reconnect, which ensures that they reach a server that is ready.
const LONG_RECOVERY: Duration = Duration::from_secs(1);

/// Builds a rejection. `is_final` indicates that retries will fail until a setting changes.
fn refusal(is_final: bool, text: String) -> Greeting {
    Greeting::Refused { is_final, text: cut(&text).into() }
}

impl Clients {
    fn operator_connections(&self) -> impl Iterator<Item = (&ConnectionId, &Connection)> {
        self.connections.range(..ConnectionId::FIRST_CLIENT)
    }

    /// Accepts a connection that has yet to send its hello. If the port has too many such connections, the oldest is
    /// closed.
    pub(in crate::endpoint) fn accept(
        &mut self,
        now: Time,
        id: ConnectionId,
        authenticated: Option<Subject>,
        effects: &mut Vec<Effect>,
    ) {
        let (unknown, limit) = if !id.is_from_client() {
            (&mut self.unknown[0], MAX_OPERATORS)
        } else if self.are_descriptors_scarce {
            (&mut self.unknown[1], SLOTS_WHILE_SCARCE)
        } else {
            (&mut self.unknown[1], MAX_UNKNOWN_CLIENTS)
        };
        unknown.insert(id);
        if let Some(&oldest) = unknown.first().filter(|_| unknown.len() > limit) {
            self.close(now, oldest, effects);
        }

        self.connections.insert(id, Connection::new(now, authenticated));
        self.sweep_by(now + SWEEP_INTERVAL);
    }
}

impl Endpoint {
    /// Handles a connection accepted on the peer port while this server is not participating in its groups. The
    /// connection is kept only if that state is expected to last and the dialer could be an operator.
    pub(in crate::endpoint) fn on_accepted_while_inactive(
        &mut self,
        now: Time,
        id: ConnectionId,
        authenticated: Option<Subject>,
    ) {
        let (server, effects) = (&self.shared.server, &mut self.shared.effects);
        let has_lasted = self.clients.first_iteration_at.is_some_and(|at| now.since(at) >= LONG_RECOVERY);
        let will_last = server.stopped.is_some() || !self.shared.log.storage.has_capacity() || has_lasted;
        if server.is_closed || !will_last || matches!(authenticated, Some(Subject::Server(_) | Subject::Named(_))) {
            return effects.push(Effect::Close { connection: id });
        }
        self.clients.accept(now, id, authenticated, effects);
    }

    pub(super) fn on_hello(
        &mut self,
        now: Time,
        id: ConnectionId,
        authenticated: Option<Subject>,
        frame: &[u8],
    ) -> Result<(), Violation> {
        // Decode only the versions first, because the rest of the hello may use a newer layout.
        let (lowest, highest): (u16, u16) = read_frame(&frame[..frame.len().min(4)])?;
        let version = highest.min(VERSION);
        let admitted = if version >= lowest.max(OLDEST_VERSION) {
            self.admit(now, id, authenticated, read_frame(frame)?)
        } else {
            let text = format!(
                "the server supports protocol versions {OLDEST_VERSION} to {VERSION}, not {lowest} to {highest}: upgrade \
                 the older side"
            );
            Err(refusal(true, text))
        };

        let server = self.shared.server.me.id;
        match admitted {
            Ok((party, view)) => {
                self.clients.unknown[usize::from(id.is_from_client())].remove(&id);
                self.clients.change(id, |connection| {
                    (connection.party, connection.version) = (party, version);
                    write_from_server(Greeting::Welcome { version, server, view }, version, &mut connection.output);
                });
            }
            Err(greeting) => {
                self.clients.change(id, |connection| write_frame(&greeting, &mut connection.output));
                self.clients.close(now, id, &mut self.shared.effects);
                self.clients.counts.refused_connections += u64::from(id.is_from_client());
            }
        }
        Ok(())
    }

    fn admit(
        &mut self,
        now: Time,
        id: ConnectionId,
        authenticated: Option<Subject>,
        Hello { cluster, party, .. }: Hello,
    ) -> Result<(Party, Option<wire::View>), Greeting> {
        let refuse = |text: String| Err(refusal(true, text));
        let is_own_cluster = ClusterId::new(cluster).is_some_and(|it| it == self.shared.server.me.cluster);
        if is_own_cluster {
            self.check_access(now, id, &party, authenticated)?;
        }

        match (party, id.is_from_client(), authenticated) {
            (wire::Party::Client { .. }, false, _) => {
                refuse("this is the peer port: clients must connect to a member's `client_listen` address".into())
            }
            (wire::Party::Operator { .. } | wire::Party::Backup { .. }, true, _) => {
                refuse("this is the client port: operators must connect to the peer port".into())
            }
            (wire::Party::Operator { .. }, _, Some(subject)) if subject != Subject::Operator => {
                refuse(format!("an operator presented the certificate of {subject}: use an operator certificate"))
            }
            (wire::Party::Backup { .. }, _, Some(subject)) if subject != Subject::Backup => refuse(format!(
                "backups contain user data, which the certificate of {subject} is not allowed to read: use a \
                 certificate for operator/backup"
            )),
            _ if !is_own_cluster => refuse(
                "the server at this address belongs to another cluster: check the cluster's name and the address"
                    .into(),
            ),
            (wire::Party::Operator { server }, ..) => {
                self.admit_operator(now, server).map(|()| (Party::Operator { takes_backups: false }, None))
            }
            (wire::Party::Backup { server }, ..) => {
                self.admit_operator(now, server).map(|()| (Party::Operator { takes_backups: true }, None))
            }
            (wire::Party::Client { group, name, writes, urgency }, _, None) => {
                self.admit_client(now, group, name.unwrap_or_else(ClientName::anonymous), false, writes, urgency)
            }
            (
                wire::Party::Client { group, name, writes, urgency },
                _,
                Some(subject @ (Subject::Client(own) | Subject::Reader(own))),
            ) if name.is_none_or(|name| name == own) => {
                self.admit_client(now, group, own, subject == Subject::Reader(own), writes, urgency)
            }
            (wire::Party::Client { .. }, _, Some(subject)) => refuse(format!(
                "this client presented the certificate of {subject}: give it credentials issued for its own name"
            )),
        }
    }

    /// Admits an operator. At the connection limit, the operator that has been idle the longest is evicted.
    fn admit_operator(&mut self, now: Time, wanted: Option<ServerId>) -> Result<(), Greeting> {
        let me = self.shared.server.me.id;
        if let Some(wanted) = wanted.filter(|wanted| *wanted != me) {
            return Err(refusal(true, format!("the server at this address is not server {wanted}: check the address")));
        }

        let operators =
            || self.clients.operator_connections().filter(|(_, it)| matches!(it.party, Party::Operator { .. }));
        if operators().count() >= MAX_OPERATORS {
            let idlest = operators().filter_map(|(id, connection)| Some((connection.idle_since()?, *id))).min();
            let busy = || {
                refusal(
                    false,
                    format!(
                        "{MAX_OPERATORS} operators are already waiting for responses from server {me}: try again later"
                    ),
                )
            };
            self.clients.close(now, idlest.ok_or_else(busy)?.1, &mut self.shared.effects);
        }
        Ok(())
    }

    fn admit_client(
        &mut self,
        now: Time,
        group: GroupId,
        name: ClientName,
        is_read_only: bool,
        writes: bool,
        urgency: Urgency,
    ) -> Result<(Party, Option<wire::View>), Greeting> {
        if self.is_deleted(group) {
            return Err(Greeting::Deleted);
        }
        let (view, versions) = self.view_for_welcome(group).map_err(|text| refusal(false, text))?;

        let (writes, urgency) = if is_read_only { (false, urgency.min(Urgency::Query)) } else { (writes, urgency) };
        self.make_room(now, name, urgency).map_err(|text| refusal(false, text))?;

        self.clients.counts.connections += 1;
        *self.clients.names.entry(name).or_default() += 1;
        let (session, queries) = (None, BTreeMap::new());
        let client = Client {
            is_expedited: false,
            group,
            name,
            is_read_only,
            writes,
            urgency,
            session,
            last_proposed: 0,
            last_rejected: 0,
            queries,
            view: versions,
        };
        Ok((Party::Client(Box::new(client)), Some(view)))
    }
}
