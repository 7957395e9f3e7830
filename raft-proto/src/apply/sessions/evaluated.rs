//! The sessions' part in evaluation. The leader previews their decisions, so that it evaluates only the commands that
//! will take effect. Every replica later makes the same decisions, and takes the replies from the log.

use super::{Admitted, CommandLocation, Decision, Reply, ReplyChange, ReplyChanges, Sessions};
use crate::types::{CommandOutcome, Commands, Entry, Evaluated, PackedCommand, Revision, SessionKey, Verdict};

impl Sessions {
    /// Returns what [`Sessions::admit`] will decide if these entries come next. They must be commands or a tick,
    /// because only those leave other sessions alone.
    pub fn preview(&self, entries: Vec<Entry>) -> Admitted {
        let commands = entries.iter().filter_map(|entry| Commands::read(&entry.payload));
        let ids = commands.flat_map(|commands| commands.iter()).filter_map(|command| Some(command.key?.session));
        let mut copy = Self { table: self.table.subset(ids), clock: self.clock, ..Self::default() };
        copy.admit(entries, 0).0
    }

    /// Admits the entry at position `at`, which the leader has evaluated.
    pub(super) fn admit_evaluated(
        &mut self,
        at: u32,
        entry: &Entry,
        included: Revision,
        admitted: &mut Admitted,
        changes: &mut ReplyChanges,
    ) {
        let evaluated = Evaluated::read(entry.kind, &entry.payload);
        let mut verdicts = evaluated.iter().flat_map(Evaluated::verdicts);
        let commands = evaluated.and_then(|evaluated| Commands::read(evaluated.proposed()));
        let mut commands = commands.into_iter().flat_map(|commands| commands.iter());

        for revision in entry.revision_before() + 1..=entry.last_revision {
            let key = commands.next().and_then(|command| command.key);
            let declined = key.and_then(|key| self.decline(key, revision, admitted, changes));
            let decision = match (declined, verdicts.next()) {
                (Some(decision), Some(Verdict { outcome: None, .. })) => decision,
                (None, Some(Verdict { outcome: Some(outcome), result, effect })) => {
                    if !effect.is_empty() && revision > included {
                        let client = key.map_or(u32::MAX, |key| self.list_client(key.session, admitted));
                        let place = CommandLocation::new(revision, at, &PackedCommand { key, range: effect });
                        admitted.commands.push(CommandLocation { client, ..place });
                    }
                    let (term, result) = (entry.term, entry.payload.slice(result));
                    changes.0.extend(key.and_then(|key| keep(key, outcome, (revision, term), &result)));
                    Decision::Evaluated { revision, term, outcome, result }
                }
                _ => {
                    admitted.inconsistent_at.get_or_insert(entry.index);
                    Decision::Ignored
                }
            };
            admitted.decisions.push(decision);
        }
    }
}

fn keep(
    key: SessionKey,
    outcome: CommandOutcome,
    (revision, term): (Revision, u64),
    result: &bytes::Bytes,
) -> Option<ReplyChange> {
    let rejected = match outcome {
        CommandOutcome::Applied => None,
        CommandOutcome::Rejected(code) => Some(code),
        CommandOutcome::ResultTooLarge => return None,
    };
    let reply = Box::new(Reply { revision, term, rejected, bytes: result.clone() });
    Some(ReplyChange::KeepEvaluated { session: key.session, reply })
}
