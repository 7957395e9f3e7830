//! Lets groups with equal configurations share one copy. Every message is checked against the configuration, so with
//! many groups, that saves several cache misses per message.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::types::Configuration;

/// Enough for every way to place three replicas on eight servers.
const MAX_CONFIGURATIONS: usize = 64;

/// The distinct configurations that groups have adopted most recently, newest first.
#[derive(Debug, Default)]
pub(crate) struct Configurations(VecDeque<Arc<Configuration>>);

impl Configurations {
    /// Returns the shared copy of a configuration.
    pub(crate) fn share(&mut self, configuration: &Arc<Configuration>) -> Arc<Configuration> {
        let known = self.0.iter().position(|known| known == configuration).and_then(|at| self.0.remove(at));
        let shared = known.unwrap_or_else(|| configuration.clone());
        self.0.truncate(MAX_CONFIGURATIONS - 1);
        self.0.push_front(shared.clone());
        shared
    }
}
