"""The example's scheduler, with what the test needs to observe and overload it."""

import time

from raft_engine import Dict, command, query
from scheduler import Job, Scheduler, State

TTL = 1.5
"""The TTL of claims and of the election, in seconds."""


class Audited(Scheduler):
    completions: Dict[int, int]  # How often each job has been completed.
    redelivered: int = 0  # The number of completed jobs of which a claim was lost.

    def _save(self, job: Job, state: State) -> Job:
        if state is State.DONE:
            self.completions[job.id] = self.completions.get(job.id, 0) + 1
            self.redelivered += job.deliveries > 1
        return super()._save(job, state)

    @command
    def occupy(self, seconds: float) -> None:
        """Keep the leader busy, for a time that does not depend on the speed of the machine."""
        time.sleep(seconds)

    @query
    def unfinished(self) -> int:
        return len(self.jobs) - len(self.completions)

    @query
    def redeliveries(self) -> int:
        return self.redelivered

    @query
    def lock_holder(self) -> str | None:
        return self.reporter.leader

    @query
    def completed_repeatedly(self) -> list[int]:
        return [id for id, count in self.completions.items() if count > 1]
