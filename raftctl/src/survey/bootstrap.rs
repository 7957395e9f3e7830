//! Judges from a survey whether a bootstrap can be abandoned.

use raft_engine::operator::Abandonment;

use super::{QueriedServer, Survey};

/// Assesses the bootstrap of the surveyed group from the responses of these servers.
pub(crate) fn assess<'a>(servers: impl IntoIterator<Item = &'a QueriedServer>) -> Abandonment {
    let answers = servers.into_iter().filter_map(QueriedServer::answer);
    let started = answers.filter_map(|answer| Some((answer.server.id, answer.server.identity, answer.group.as_ref()?)));
    Abandonment::assess(&Vec::from_iter(started))
}

/// Returns whether a server has nothing but the entry of a bootstrap attempt that lost against the running group.
pub(crate) fn has_lost_bootstrap(survey: &Survey, asked: &QueriedServer) -> bool {
    survey.leader().is_some() && survey.has_other_lineage(asked) && !matches!(assess([asked]), Abandonment::TooLate(_))
}
