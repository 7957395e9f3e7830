"""Checks the proof in witness.ivy, and then that it fails without each of its rules. Run with `make proof`."""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

MODEL = Path(__file__).with_name("witness.ivy").read_text()
IVY_CHECK = Path(sys.executable).with_name("ivy_check")
RULE = re.compile(r"^.*# Rule: (.*)$", re.M)

# For each rule, an action and an invariant that the action no longer preserves without it. Checking only that pair
# takes seconds, whereas Ivy can search for a very long time if it has to refute several invariants at once.
BREAKS = {
    "a server never returns to an earlier term": ("campaign", "terms_increase"),
    "a log is truncated only at a conflict": ("append", "acked_stays"),
    "a leader commits by counting only in its current term": ("append", "never_acked"),
    "a server votes once per term": ("vote", "one_vote"),
    "the candidate's log is up to date": ("vote", "votes_respect_acks"),
    "a leader needs the votes of a quorum": ("become_leader", "one_leader_per_term"),
    "only the current leader creates entries": ("propose", "one_branch"),
    "a committed entry is on a quorum": ("commit", "one_history"),
    "a stable entry is on a quorum": ("stabilize", "stable_is_acked"),
    "only full voters make an entry stable": ("stabilize", "stable_is_acked"),
    "only a witness drops entries": ("start_log_after", "dropped_is_stable"),
    "a log start is stable": ("start_log_after", "dropped_is_stable"),
}


# A counterexample is much easier to find in a small universe, and is still a counterexample for the whole model.
SMALL_UNIVERSE = "".join(
    "".join(f"individual {sort}{number} : {sort}\n" for number in range(size))
    + f"axiom {' | '.join(f'X = {sort}{number}' for number in range(size))}\n"
    for sort, size in {"server": 2, "quorum": 2, "term": 4, "item": 4}.items()
)


def holds(model, *options):
    """Returns whether Ivy proves the model or refutes it."""
    with tempfile.TemporaryDirectory() as directory:
        (Path(directory) / "witness.ivy").write_text(model)
        command = [IVY_CHECK, *options, "witness.ivy"]
        ended = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=300)

    if "FAIL" in ended.stdout:
        return False
    if ended.returncode != 0 or "PASS" not in ended.stdout:
        sys.exit(f"Ivy could not check the model:\n{ended.stdout}{ended.stderr}")
    return True


def main():
    if not holds(MODEL):
        sys.exit("the proof fails; run ivy_check on witness.ivy to see where")
    print("the proof holds", flush=True)

    rules = list(RULE.finditer(MODEL))
    needless = 0
    for rule in rules:
        action, invariant = BREAKS[rule[1]]
        line = MODEL.count("\n", 0, MODEL.index(f"[{invariant}]")) + 1
        still_holds = holds(MODEL.replace(rule[0], "") + SMALL_UNIVERSE, f"action={action}", f"assert=witness:{line}")
        needless += still_holds
        print(
            f"without the rule that {rule[1]}, {action} {'STILL PRESERVES' if still_holds else 'violates'} {invariant}",
            flush=True,
        )

    print(f"{1 + len(rules) - needless} passed, {needless} failed")
    return 1 if needless else 0


if __name__ == "__main__":
    sys.exit(main())
