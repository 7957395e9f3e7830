//! The thread that proposes what a member owes to its group. On a follower it sleeps.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use raft_engine::service::{encode, spawn};
use raft_engine::{Group, Proposal, Role, ServerId};

use crate::clock::{lock, now};
use crate::machine::{Bell, Shared};
use crate::replica::View;

/// To drop it waits for the thread, which ends when the member is closed.
pub(crate) struct Keeper {
    bell: Arc<Bell>,
    thread: Option<JoinHandle<()>>,
}

impl Keeper {
    pub(crate) fn start(shared: Arc<Shared>, group: Group, own: ServerId) -> io::Result<Self> {
        let bell = shared.bell.clone();
        group.watch_peers(bell.clone().into());
        let thread = spawn("raft-expiry", move || {
            while !shared.is_closed() {
                let view = view(&group, own);
                let duties = lock(&shared.replica).duties(&view, now());
                for command in duties.commands {
                    // A duty stays until its command is applied. So a failure needs no handling.
                    let _ = group
                        .propose_submit([Proposal { tag: 0, data: &encode(&command), session: None }], Duration::ZERO);
                }
                shared.bell.wait(duties.next.map(|at| at.saturating_sub(now())));
            }
        })?;
        Ok(Self { bell, thread: Some(thread) })
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.bell.ring();
        self.thread.take().map(JoinHandle::join);
    }
}

fn view(group: &Group, own: ServerId) -> View {
    let leading = group.status().filter(|status| status.role == Role::Leader);
    let Some(configuration) = leading.and_then(|status| status.configuration) else { return View::default() };
    let peers = group.peers();
    let others = || configuration.members.iter().map(|member| member.id).filter(|id| *id != own);
    View {
        is_leader: true,
        unheard: others().filter(|id| !peers.heard.contains(id)).map(|id| id.0).collect(),
        dead: others().filter(|id| peers.dead.contains(id)).map(|id| id.0).collect(),
    }
}
