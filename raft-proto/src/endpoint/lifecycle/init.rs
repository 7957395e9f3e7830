//! Handles `raftctl init`, which allows empty servers to create a cluster (`../creation.rs`).

use std::collections::BTreeSet;
use std::time::Duration;

use crate::client::OperatorAnswer;
use crate::endpoint::Endpoint;
use crate::endpoint::bootstrap::stages::Bootstrap;
use crate::types::Time;

/// How long one request allows the creation. The operator repeats it for as long as it waits.
const ALLOWED_FOR: Duration = Duration::from_secs(10);

/// The maximum number of addresses in the response to that request.
const MAX_ADDRESSES: usize = 1024;

impl Endpoint {
    /// Lets this server create a cluster until the given time, as an operator's request does.
    pub fn allow_creation(&mut self, now: Time, until: Time) {
        if !self.shared.log.creation.is_member() {
            self.shared.log.creation.allow_until(until);
            self.for_each_group(now, |group, cx| group.bootstrap.start_over(cx));
        }
    }

    /// Handles an operator's request, which allows the creation or withdraws an earlier permission.
    pub(crate) fn init(&mut self, now: Time, is_allowed: bool) -> OperatorAnswer {
        let is_member = self.shared.log.creation.is_member();
        if is_allowed {
            self.allow_creation(now, now + ALLOWED_FOR);
        } else {
            self.shared.log.creation.allow_until(now);
        }

        let overrides = &self.shared.settings.peer_addresses;
        let addresses = self.groups.iter().flat_map(|slot| match &slot.group.bootstrap {
            Bootstrap::Bootstrapping(fixed) => {
                fixed.members.iter().map(|it| overrides.get(&it.id).unwrap_or(&it.address).as_str()).collect()
            }
            Bootstrap::Joining(joining) if is_member => {
                slot.group.bootstrap.initial_addresses().into_iter().chain(joining.contacts()).collect()
            }
            other => other.initial_addresses(),
        });
        // `collect` would sort first, and each instance of the sort adds to the size of the WebAssembly build.
        let mut distinct = BTreeSet::new();
        distinct.extend(addresses);
        let initial_members = distinct.into_iter().take(MAX_ADDRESSES).map(String::from);
        OperatorAnswer::Creation { is_member, initial_members: initial_members.collect() }
    }

    /// Resumes the bootstraps that were waiting for this server to belong to a cluster.
    pub(crate) fn resume_if_new_member(&mut self, now: Time) {
        if self.shared.log.creation.take_new_membership() {
            self.for_each_group(now, |group, cx| group.bootstrap.resume(cx));
        }
    }
}
