//! Surveys one group and remembers its members and elections, which a server can no longer report once it is down.

use std::time::{Duration, Instant, SystemTime};

use raft_engine::Member;

use super::elections::Elections;
use super::state::state;
use crate::arguments::Target;
use crate::output::Failure;
use crate::survey::{Scope, Survey};

/// How long a state is cached, so that many open pages put little more load on the servers than one.
const CACHE_TTL: Duration = Duration::from_millis(500);

pub(super) struct Observer {
    /// The target that the user specified.
    target: Target,
    allows_changes: bool,
    /// The members in the most recently reported configuration.
    members: Vec<Member>,
    elections: Elections,
    latest: Option<(Instant, String)>,
}

impl Observer {
    pub(super) fn new(target: Target, allows_changes: bool) -> Self {
        Self { target, allows_changes, members: Vec::new(), elections: Elections::default(), latest: None }
    }

    /// Returns the user's target extended with all known members, so that the page keeps working when the servers that
    /// the user specified are down.
    pub(super) fn target(&self) -> Target {
        let mut target = self.target.clone();
        target.address.extend(self.members.iter().map(|member| member.address.clone()));
        target
    }

    /// Returns the group's state as JSON, blocking while it takes a survey. Fails only if the arguments or credentials
    /// are unusable.
    pub(super) fn state(&mut self) -> Result<String, Failure> {
        if let Some((_, state)) = self.latest.as_ref().filter(|(at, _)| at.elapsed() < CACHE_TTL) {
            return Ok(state.clone());
        }

        let mut survey = Survey::take_with(&self.target, Scope::Everything, &self.members)?;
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

    /// Identifies unresponsive servers from the remembered members. If no server reports a configuration, the survey
    /// knows only their addresses.
    fn name_absent(&self, survey: &mut Survey) {
        for asked in survey.servers.iter_mut().filter(|asked| asked.result.is_err()) {
            asked.member = self.members.iter().find(|member| member.address == asked.address).cloned();
        }
        survey.servers.sort_by_key(|asked| (asked.id().is_none(), asked.id()));
    }
}
