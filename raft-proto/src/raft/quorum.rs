//! Quorums: a simple majority (§5.1), or majorities of both the old and the new voters during joint consensus (§6).

use smallvec::SmallVec;

use crate::types::{Configuration, ServerId};

/// Whether the servers that satisfy `agrees` form a quorum.
pub(super) fn is_quorum(configuration: &Configuration, agrees: impl Fn(ServerId) -> bool) -> bool {
    agreed_value(configuration, |id| u64::from(agrees(id))) == 1
}

/// The highest value that a quorum has reached, where `reached` returns each voter's value.
///
/// For a simple majority, this is the lower median. For a joint configuration, it is the minimum of the two majorities'
/// values. The result is 0 for a configuration without voters, which cannot form a quorum.
pub(super) fn agreed_value(configuration: &Configuration, reached: impl Fn(ServerId) -> u64) -> u64 {
    let incoming = majority_value(configuration.voters().map(&reached).collect());
    if configuration.outgoing_voters.is_empty() {
        return incoming;
    }
    incoming.min(majority_value(configuration.outgoing_voters.iter().map(|&id| reached(id)).collect()))
}

fn majority_value(mut values: SmallVec<[u64; 7]>) -> u64 {
    values.sort();
    values.iter().rev().nth(values.len() / 2).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::MemberRole;

    /// The learners must have higher IDs than the voters.
    fn configuration(voters: &[u64], learners: &[u64], outgoing: &[u64]) -> Configuration {
        let mut configuration = crate::raft::tests::configuration([voters, learners].concat());
        for member in &mut configuration.members[voters.len()..] {
            member.role = MemberRole::Learner;
        }
        Configuration { outgoing_voters: outgoing.iter().copied().map(ServerId).collect(), ..configuration }
    }

    #[test]
    fn a_majority_is_more_than_half() {
        for (voters, needed) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)] {
            let all: Vec<u64> = (1..=voters).collect();
            let configuration = configuration(&all, &[9], &[]);
            assert!(is_quorum(&configuration, |id| id.0 <= needed));
            assert!(!is_quorum(&configuration, |id| id.0 < needed), "{voters} voters");
            assert!(!is_quorum(&configuration, |id| id.0 < needed || id.0 == 9), "learners never count");
        }
    }

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let joint = configuration(&[3, 4, 5], &[], &[1, 2, 3]);
        assert!(!is_quorum(&joint, |id| id.0 >= 3));
        assert!(!is_quorum(&joint, |id| id.0 <= 3));
        assert!(is_quorum(&joint, |id| [2, 3, 4].contains(&id.0)));
        assert_eq!(agreed_value(&joint, |id| id.0), 2);
    }

    #[test]
    fn a_configuration_without_voters_has_no_quorum() {
        assert!(!is_quorum(&configuration(&[], &[1], &[]), |_| true));
    }
}
