//! Cluster-wide invariants, checked in every visited state (see docs/internals/model-checking.md for the list).

use super::state::{Committed, Facts, Known, State};

/// Adds any new leader and newly committed entries to the state's history. Returns an error that describes the violated
/// invariant, if any.
pub(super) fn remember(known: &Known, state: &mut State, stepped: usize) -> Result<(), String> {
    let facts = &known.servers[state.servers[stepped] as usize].facts;
    let id = stepped as u8 + 1;
    if facts.leads {
        let leader = &mut state.leaders[usize::from(facts.term)];
        if *leader != 0 && *leader != id {
            return Err(format!("election safety: {leader} and {id} both led in term {}", facts.term));
        }
        *leader = id;
    }

    if facts.start > state.committed_through {
        return Err(format!("the log of server {id} starts after entry {}, which is not committed", facts.start));
    }

    for index in usize::from(facts.start.max(2))..=usize::from(facts.commit) {
        let term = facts.log[index];
        if index <= usize::from(state.committed_through) {
            let committed = state.committed[index - 1].term;
            if committed != term {
                return Err(format!(
                    "state machine safety: entry {index} was committed with term {committed}, but server {id} has \
                     committed it with term {term}"
                ));
            }
        } else {
            state.committed[index - 1] = Committed { term, by: facts.term };
            state.committed_through = index as u8;
        }
    }
    Ok(())
}

/// Checks the invariants after server `stepped` has taken a step. The error describes the violated invariant.
pub(super) fn check(known: &Known, state: &State, stepped: usize) -> Result<(), String> {
    let facts: Vec<&Facts> = state.servers().iter().map(|&server| &known.servers[server as usize].facts).collect();
    for (other, theirs) in facts.iter().enumerate().filter(|&(other, _)| other != stepped) {
        check_log_matching(stepped, facts[stepped], other, theirs)?;
    }

    for (at, &matched) in facts[stepped].matched_since_added.iter().enumerate().take(facts.len()) {
        if matched > facts[at].disk_last {
            return Err(format!("an acknowledgment from an earlier membership of server {} counts", at + 1));
        }
    }

    for (index, entry) in state.committed() {
        check_durability(&facts, state, index, entry)?;

        for (at, facts) in facts.iter().enumerate().filter(|(_, facts)| facts.leads && facts.term >= entry.by) {
            if !covers(facts, index, entry) {
                return Err(format!(
                    "leader completeness: server {} leads term {} without entry {index} of term {}, committed in \
                     term {}",
                    at + 1,
                    facts.term,
                    entry.term,
                    entry.by
                ));
            }
        }
    }
    Ok(())
}

/// Whether a server's log contains a committed entry, or starts after it.
fn covers(facts: &Facts, index: usize, entry: Committed) -> bool {
    index <= usize::from(facts.last) && (index < usize::from(facts.start) || facts.log[index] == entry.term)
}

/// Every quorum includes a disk that holds the committed entry. A log start does not count as a copy.
///
/// This must be true in the configuration of each server that has all committed entries, because any of them may become
/// the leader. Quorums are computed here again, so that a bug in `quorum.rs` cannot hide itself.
fn check_durability(facts: &[&Facts], state: &State, index: usize, entry: Committed) -> Result<(), String> {
    let holds =
        |it: &Facts| (it.disk_start + 1..=it.disk_last).contains(&(index as u8)) && it.disk[index] == entry.term;
    let lacking: u8 = facts.iter().enumerate().map(|(at, it)| u8::from(!holds(it)) << at).sum();
    let is_majority = |voters: u8| voters == 0 || 2 * (lacking & voters).count_ones() > voters.count_ones();

    let is_complete = |it: &&&Facts| state.committed().all(|(index, entry)| covers(it, index, entry));
    let mut candidates = facts.iter().filter(is_complete).peekable();
    if candidates.peek().is_some() && !candidates.any(|it| it.voters.into_iter().all(is_majority)) {
        return Ok(());
    }

    let ids: Vec<_> = (1..=facts.len()).filter(|id| lacking >> (id - 1) & 1 == 1).collect();
    Err(format!("durability: entry {index} of term {} is committed, but the quorum {ids:?} lacks it", entry.term))
}

/// If two logs contain the same entry, all of their preceding entries are identical (§5.3).
fn check_log_matching(one: usize, log: &Facts, other: usize, theirs: &Facts) -> Result<(), String> {
    let (first, last) = (usize::from(log.start.max(theirs.start)), usize::from(log.last.min(theirs.last)));
    let meeting = (first..=last).rev().find(|&index| log.log[index] == theirs.log[index]).unwrap_or(0);
    let differing = (first..meeting).find(|&index| log.log[index] != theirs.log[index]);
    match differing {
        None => Ok(()),
        Some(index) => Err(format!(
            "log matching: servers {} and {} hold the same entry {meeting}, but differ at entry {index}",
            one + 1,
            other + 1
        )),
    }
}
