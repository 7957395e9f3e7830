//! Clients that request large responses and never read them, and the limit on client memory that they must not break.

use std::time::Duration;

use bytes::Bytes;
use raft_proto::client::Link;
use raft_proto::client::wire::{Party, Request, Urgency};
use raft_proto::endpoint::Event;
use raft_proto::types::{ClientName, ConnectionId, Consistency};

use super::{REMOTE, SMALL_CLIENT_BYTES, broken, encode_query};
use crate::checkers::liveness;
use crate::cluster::{Checked, World, group_id};
use crate::scenarios::{Progress, Scenario};

const RULE: &str = "clients stay within the memory limit";

const CONNECTIONS: u64 = 16;
const QUERIES_PER_CONNECTION: u64 = 4;
/// The size of each response. It is close to the maximum, so that a response on every connection exceeds the limit.
const RESPONSE_BYTES: u32 = 45 << 10;
/// The memory that each connection may use in addition to `max_client_bytes`, according to that setting's reference.
const BYTES_PER_CONNECTION: usize = 32 << 10;

/// Measures the memory that a server's endpoint and executors hold for clients.
fn held_bytes(world: &World, server: usize) -> usize {
    let Some(process) = &world.servers[server].process else { return 0 };
    process.endpoint.client_bytes() + process.hosts.iter().map(|host| host.executor.client_bytes()).sum::<usize>()
}

/// Checks the bound that holds for any clients, including those whose commands have large results.
pub(super) fn check_memory(world: &World, server: usize) -> Checked {
    let Some(endpoint) = world.endpoint(server) else { return Ok(()) };
    let (held, bound) = (held_bytes(world, server), endpoint.client_bytes_bound());
    if held > bound { broken(RULE, format!("server {server} holds {held} bytes, above {bound}")) } else { Ok(()) }
}

/// Runs in the seeds whose servers have little memory for clients.
#[derive(Default)]
pub(crate) struct GreedyClients {
    server: usize,
    connections: Vec<ConnectionId>,
}

impl Scenario for GreedyClients {
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        let remote = &world.extensions[REMOTE];
        let is_enabled = remote.count > 0 && remote.limits.1 == SMALL_CLIENT_BYTES && self.connections.is_empty();
        let Some(server) = world.leader(0).filter(|_| is_enabled) else { return Ok(Progress::Skipped) };
        self.server = server;
        world.coverage.greedy_clients += 1;

        for number in 0..CONNECTIONS {
            let name = ClientName::new(&format!("greedy-{}", number % 4));
            let party = Party::Client { group: group_id(0), name, writes: false, urgency: Urgency::Query };
            let mut link = Link::new(&World::me(0).cluster, party, None);
            for id in 1..=QUERIES_PER_CONNECTION {
                let request = Some(encode_query(0, None, Bytes::new(), RESPONSE_BYTES));
                link.call(id, Request::Query { consistency: Consistency::Stale, wait_ms: 0, timeout_ms: 0, request });
            }

            // There is no stream for this connection, so the endpoint never learns that a response was sent.
            let connection = world.extensions[REMOTE].next_connection();
            self.connections.push(connection);
            world.feed(server, Event::Accepted { connection, authenticated: None })?;
            world.feed(server, Event::Received { connection, bytes: link.take_output().expect("a hello") })?;
        }

        liveness::check_after(world, Duration::from_millis(100));
        Ok(Progress::Running)
    }

    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        liveness::check_after(world, Duration::from_millis(100));
        let Some(endpoint) = world.endpoint(self.server) else { return Ok(Progress::Finished) };
        let (held, connections) = (held_bytes(world, self.server), endpoint.server_status().clients.connections);
        if held > SMALL_CLIENT_BYTES + connections as usize * BYTES_PER_CONNECTION {
            broken(RULE, format!("server {} holds {held} bytes for {connections} connections", self.server))?;
        }

        world.extensions[REMOTE].closed_at = world.queue.now();
        for &connection in &self.connections {
            world.feed(self.server, Event::Closed { connection, refused: false })?;
        }
        Ok(Progress::Finished)
    }
}
