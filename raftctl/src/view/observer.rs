//! Takes surveys of one group, and remembers its members and its elections. A server that has died can tell neither.

use std::time::{Duration, Instant, SystemTime};

use raft_engine::Member;

use super::elections::Elections;
use super::state::state;
use crate::arguments::Target;
use crate::output::Failure;
use crate::survey::{Scope, Survey};

/// A state is served again for so long. So many open pages cost the servers little more than one.
const FRESH: Duration = Duration::from_millis(500);

pub(super) struct Observer {
    /// What the user named.
    target: Target,
    allows_changes: bool,
    /// Those of the last configuration that a server named.
    members: Vec<Member>,
    elections: Elections,
    latest: Option<(Instant, String)>,
}

impl Observer {
    pub(super) fn new(target: Target, allows_changes: bool) -> Self {
        Self { target, allows_changes, members: Vec::new(), elections: Elections::default(), latest: None }
    }

    /// What the user named, and all known members. So the page goes on when the servers that the user named are dead.
    pub(super) fn target(&self) -> Target {
        let mut target = self.target.clone();
        target.address.extend(self.members.iter().map(|member| member.address.clone()));
        target
    }

    /// The state of the group, as JSON. Blocks for a survey. Fails only if the arguments or the credentials cannot be used.
    pub(super) fn state(&mut self) -> Result<String, Failure> {
        if let Some((_, state)) = self.latest.as_ref().filter(|(at, _)| at.elapsed() < FRESH) {
            return Ok(state.clone());
        }
        let mut survey = Survey::take(&self.target(), Scope::Everything)?;
        match &survey.configuration {
            Some(configuration) => self.members.clone_from(&configuration.members),
            None => self.name_absent(&mut survey),
        }
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        self.elections.learn(&survey, now_ms);
        let state = state(&survey, &self.elections, now_ms, self.allows_changes).to_string();
        self.latest = Some((Instant::now(), state.clone()));
        Ok(state)
    }

    /// No server named the members, so the survey knows those that did not answer only by their addresses.
    fn name_absent(&self, survey: &mut Survey) {
        for asked in survey.servers.iter_mut().filter(|asked| asked.result.is_err()) {
            asked.member = self.members.iter().find(|member| member.address == asked.address).cloned();
        }
        survey.servers.sort_by_key(|asked| (asked.id().is_none(), asked.id()));
    }
}
