//! Test fixture: takes the commands that `raftctl` recommends from its output and runs them, as an operator would.

use crate::cluster::{Cluster, PRIVATE, RunResult};

/// Returns the arguments of every suggested command that starts with `beginning`, in order.
pub(crate) fn all_advised(ran: &RunResult, beginning: &str) -> Vec<String> {
    let wanted = format!("raftctl {beginning}");
    let commands = ran.text.match_indices(&wanted).map(|(at, _)| &ran.text[at + "raftctl ".len()..]);
    commands.map(|command| command.split(['`', '\n']).next().unwrap().to_owned()).collect()
}

/// Returns the arguments of the first suggested command that starts with `beginning`.
#[track_caller]
pub(crate) fn advised(ran: &RunResult, beginning: &str) -> String {
    all_advised(ran, beginning).into_iter().next().unwrap_or_else(|| panic!("no {beginning}: {}", ran.text))
}

impl Cluster {
    /// Runs the first suggested command that starts with `beginning` against server `id`, until it succeeds.
    #[track_caller]
    pub(crate) fn follow(&self, id: u64, ran: &RunResult, beginning: &str) -> RunResult {
        self.change(id, &advised(ran, beginning).replace("TEXT", PRIVATE))
    }

    /// Starts server `new` in join mode, and adds it with the suggested command.
    #[track_caller]
    pub(crate) fn follow_add(&mut self, id: u64, ran: &RunResult, new: u64) {
        self.join(new, id);
        let add = advised(ran, &format!("add {new} "));
        self.change(id, &add.replace("HOST:PORT", &self.address(new)).replace("TEXT", PRIVATE));
    }

    /// Follows the advice to fill the vacancies of the group on server `id` with new servers, which makes it healthy.
    #[track_caller]
    pub(crate) fn refill(&mut self, id: u64, new_servers: [u64; 2]) {
        for new in new_servers {
            let status = self.until_problems(id, &[("missing-voters", None)]);
            self.follow_add(id, &status, new);
        }
        self.until_healthy(id);
    }

    /// Follows the advice to give up all voters that the group on server `id` is missing, which makes it healthy.
    #[track_caller]
    pub(crate) fn give_up_missing_voters(&self, id: u64) {
        for remove in all_advised(&self.until_problems(id, &[("missing-voters", None)]), "remove") {
            self.change(id, &remove);
        }
        self.until_healthy(id);
    }
}
