//! Which connections are welcome, and which give way if there is no place.
//!
//! The ports keep the parties apart. That of the servers admits no client, and that of clients no operator, whatever certificate
//! they show. Each has places of its own. A refusal tells the dialler nothing that it has not said itself.
//!
//! A server that has stopped, or whose recovery waits for its disk, talks to no peer. It still answers operators: they need it
//! most then.

use std::collections::BTreeMap;
use std::time::Duration;

use super::connection::{Client, Connection, IDLE_TIME, Party};
use super::{Clients, SWEEP_INTERVAL};
use crate::client::wire::{self, Greeting, Hello, VERSION, Violation, read_frame, write_frame};
use crate::endpoint::Endpoint;
use crate::endpoint::event::Effect;
use crate::types::{ClientName, ClusterId, ConnectionId, GroupId, ServerId, Subject, Time, cut};

/// The most connections of operators; and the most at their port whose hello is not complete.
const MAX_OPERATORS: usize = 8;
/// The most connections at the port of clients whose hello is not complete.
const MAX_UNKNOWN_CLIENTS: usize = 256;
/// While file descriptors are scarce, each kind of connection that can give way is still sure of so many places.
pub const PLACES_WHILE_SCARCE: usize = 8;
/// A recovery that takes longer may never end. Until then, an operator connects again, and so gets a server that is ready.
const LONG_RECOVERY: Duration = Duration::from_secs(1);

/// `is_final`: the server will refuse again, until a setting changes.
fn refusal(is_final: bool, text: String) -> Greeting {
    Greeting::Refused { is_final, text: cut(&text).into() }
}

impl Clients {
    fn of_operators(&self) -> impl Iterator<Item = (&ConnectionId, &Connection)> {
        self.connections.range(..ConnectionId::FIRST_OF_CLIENTS)
    }

    /// Takes a connection whose hello is to come. If there are too many such at its port, the oldest goes.
    pub(in crate::endpoint) fn accept(
        &mut self,
        now: Time,
        id: ConnectionId,
        authenticated: Option<Subject>,
        effects: &mut Vec<Effect>,
    ) {
        let (unknown, most) = match id.is_of_client() {
            true if self.are_descriptors_scarce => (&mut self.unknown[1], PLACES_WHILE_SCARCE),
            true => (&mut self.unknown[1], MAX_UNKNOWN_CLIENTS),
            false => (&mut self.unknown[0], MAX_OPERATORS),
        };
        unknown.insert(id);
        if let Some(&oldest) = unknown.first().filter(|_| unknown.len() > most) {
            self.close(now, oldest, effects);
        }
        self.connections.insert(id, Connection::new(now, authenticated));
        self.sweep_by(now + SWEEP_INTERVAL);
    }

    /// The client that gives way to one with this name, if there is one that needs its place less.
    fn displaced_by(&self, now: Time, name: ClientName, writes: bool) -> Option<ConnectionId> {
        let own_count = self.names.get(&name).copied().unwrap_or(0);
        let greatest = self.names.iter().max_by_key(|(_, count)| **count).filter(|(_, count)| **count > own_count + 1);
        let rank = |connection: &Connection| {
            let (client, idle_since) = (connection.client()?, connection.idle_since());
            let is_greatest = greatest.is_some_and(|(name, _)| *name == client.name);
            // A client that writes may hold a lease. It needs its connection again soon, also if it is idle now.
            let is_spare = idle_since.is_some_and(|since| !client.writes || now >= since + IDLE_TIME);
            let is_behind = writes && (!client.writes || idle_since.is_some());
            let order = (!is_spare, client.writes, !is_greatest, idle_since.unwrap_or(Time::NEVER));
            (is_spare || is_behind || is_greatest && (writes || !client.writes)).then_some(order)
        };
        self.connections.iter().filter_map(|(id, connection)| Some((rank(connection)?, *id))).min().map(|(_, id)| id)
    }
}

impl Endpoint {
    /// A connection was accepted at the port of the servers while this one takes no part in its groups. If that will last, the
    /// dialler may be an operator. Every other connection is closed.
    pub(in crate::endpoint) fn on_accepted_while_out(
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
        // The rest of the hello may be of a later version.
        let (lowest, highest): (u16, u16) = read_frame(&frame[..frame.len().min(4)])?;
        let admitted = match (lowest..=highest).contains(&VERSION) {
            true => self.admit(now, id, authenticated, read_frame(frame)?),
            false => Err(refusal(
                true,
                format!(
                    "the server speaks version {VERSION} of the protocol, and not {lowest} to {highest}: upgrade the older side"
                ),
            )),
        };
        let server = self.shared.server.me.id;
        match admitted {
            Ok((party, view)) => {
                self.clients.unknown[usize::from(id.is_of_client())].remove(&id);
                self.clients.change(id, |connection| {
                    connection.party = party;
                    write_frame(&Greeting::Welcome { version: VERSION, server, view }, &mut connection.output);
                });
            }
            Err(greeting) => {
                self.clients.change(id, |connection| write_frame(&greeting, &mut connection.output));
                self.clients.close(now, id, &mut self.shared.effects);
                self.clients.counts.refused_connections += u64::from(id.is_of_client());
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
        match (party, id.is_of_client(), authenticated) {
            (wire::Party::Client { .. }, false, _) => {
                refuse("this is the port of the servers: a client needs the `client_listen` of a member".into())
            }
            (wire::Party::Operator { .. } | wire::Party::Backup { .. }, true, _) => {
                refuse("this is the port of clients: an operator needs the address at which servers listen".into())
            }
            (wire::Party::Operator { .. }, _, Some(subject)) if subject != Subject::Operator => {
                refuse(format!("an operator shows the certificate of {subject}: give it one that names an operator"))
            }
            (wire::Party::Backup { .. }, _, Some(subject)) if subject != Subject::Backup => refuse(format!(
                "a backup has the data of users, and the certificate of {subject} does not allow it: use one for operator/backup"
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
            (wire::Party::Client { group, name, writes }, _, None) => {
                self.admit_client(now, group, name.unwrap_or_else(ClientName::anonymous), false, writes)
            }
            (
                wire::Party::Client { group, name, writes },
                _,
                Some(subject @ (Subject::Client(own) | Subject::Reader(own))),
            ) if name.is_none_or(|name| name == own) => {
                self.admit_client(now, group, own, subject == Subject::Reader(own), writes)
            }
            (wire::Party::Client { .. }, _, Some(subject)) => {
                refuse(format!("this client shows the certificate of {subject}: give it credentials with its own name"))
            }
        }
    }

    /// Another operator takes the place of the one that has been idle for the longest time.
    fn admit_operator(&mut self, now: Time, wanted: Option<ServerId>) -> Result<(), Greeting> {
        let me = self.shared.server.me.id;
        if let Some(wanted) = wanted.filter(|wanted| *wanted != me) {
            return Err(refusal(
                true,
                format!("another server than server {wanted} has this address: check the address"),
            ));
        }
        let operators = || self.clients.of_operators().filter(|(_, it)| matches!(it.party, Party::Operator { .. }));
        if operators().count() >= MAX_OPERATORS {
            let idlest = operators().filter_map(|(id, connection)| Some((connection.idle_since()?, *id))).min();
            let busy = || {
                refusal(false, format!("{MAX_OPERATORS} operators wait for answers of server {me}: try again later"))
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
    ) -> Result<(Party, Option<wire::View>), Greeting> {
        if self.is_deleted(group) {
            return Err(Greeting::Deleted);
        }
        let (view, versions) = self.view_for_welcome(group).map_err(|text| refusal(false, text))?;
        let (limit, writes) = (self.shared.settings.client_connections, writes && !is_read_only);
        let count = self.clients.counts.connections as usize;
        if count >= limit || self.clients.are_descriptors_scarce && count >= PLACES_WHILE_SCARCE {
            let full = || {
                let reason = match count >= limit {
                    true => format!("client_connections is {limit}"),
                    false => "it has few file descriptors left: raise its RLIMIT_NOFILE".into(),
                };
                refusal(false, format!("the member has no place for another client ({reason})"))
            };
            let displaced = self.clients.displaced_by(now, name, writes).ok_or_else(full)?;
            self.clients.close(now, displaced, &mut self.shared.effects);
        }
        self.clients.counts.connections += 1;
        *self.clients.names.entry(name).or_default() += 1;
        let (session, waits) = (None, BTreeMap::new());
        let client = Client { group, name, is_read_only, writes, session, last_proposed: 0, waits, view: versions };
        Ok((Party::Client(Box::new(client)), Some(view)))
    }
}
