"""Tests state machines that run their commands on the leader."""

import json
import os
import signal
import subprocess
import sys
import uuid

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import EVALUATION_FAILED, Deadline, Evaluated, Rejected, testing
from support import Journal, Replicas, open_leader, open_node, undo


class Tickets(raft_engine.EvaluatingStateMachine):
    """A list of effects. `draw` adds a random one, and returns its position."""

    def __init__(self):
        self.applied, self.evaluated, self.due = [], 0, None

    def evaluate(self, commands):
        if commands[0].is_tick:
            yield from [Evaluated(b"fired")] * 3
            return

        count = len(self.applied)
        for command in commands:
            self.evaluated += 1
            if command.data == b"reject":
                yield Rejected("no", 7)
                continue
            if command.data == b"fail":
                raise ValueError("failure on request")
            if command.data == b"count":
                yield Evaluated(result=b"%d" % count)
                continue
            count += 1
            size = int(command.data) if command.data.isdigit() else None
            effect = bytes(size) if size else uuid.uuid4().bytes if command.data == b"draw" else command.data
            yield Evaluated(effect, b"%d" % count)

    def apply_command(self, command):
        self.applied.append((command.revision, command.is_effect, command.data))
        if command.data in (b"timer", b"fired"):
            self.due = command.log_time if command.data == b"timer" else None

    def deadline(self):
        return Deadline(self.due)

    def query(self, request):
        return b"%d" % len(self.applied)

    def snapshot(self):
        return json.dumps([self.due, [[*rest, data.hex()] for *rest, data in self.applied]]).encode()

    def restore(self, reader):
        self.due, applied = json.load(reader)
        self.applied = [(*rest, bytes.fromhex(data)) for *rest, data in applied]


def outcomes(node, commands):
    futures = [node.propose_submit(command, timeout=SECONDS) for command in commands]
    return [getattr(future.exception(), "rejection_code", None) or future.result().result for future in futures]


def equal_states(replicas):
    for node in replicas.nodes.values():
        node.read_barrier(timeout=SECONDS)
    first, *others = (machine.applied for machine in replicas.machines.values())
    assert others == [first, first]
    return first


@pytest.mark.parametrize("dispatch", [{}, {"dispatch": "threaded"}])
def test_commands_run_once_on_the_leader_wherever_they_are_proposed(cluster, dispatch):
    replicas = Replicas(cluster, Tickets, election_timeout_ms=2000, **dispatch)
    replicas.leader()
    results = [outcomes(node, [b"draw", b"reject", b"draw", b"count"]) for node in replicas.nodes.values()]
    assert results == [[b"1", 7, b"2", b"2"], [b"3", 7, b"4", b"4"], [b"5", 7, b"6", b"6"]]
    assert len({data for _, _, data in equal_states(replicas)}) == 6
    assert sorted(machine.evaluated for machine in replicas.machines.values()) == [0, 0, 12]


def test_an_exception_rejects_only_its_command(cluster, caplog):
    node = open_leader(cluster, Tickets())
    assert outcomes(node, [b"draw", b"fail", b"draw"] * 2) == [
        b"1",
        EVALUATION_FAILED,
        b"2",
        b"3",
        EVALUATION_FAILED,
        b"4",
    ]
    with pytest.raises(Rejected, match=r"ValueError: failure on request \(test_evaluation.py"):
        node.propose(b"fail", timeout=SECONDS)
    assert [record.exc_info[0] for record in caplog.records if record.exc_info] == [ValueError]


def test_an_effect_can_be_larger_than_an_entry_up_to_a_limit(cluster):
    replicas = Replicas(cluster, Tickets, max_entry_bytes=100_000, log_target_bytes=64 << 20)
    too_large = b"%d" % (256 * 2**20 + 1)
    assert outcomes(replicas.leader(), [b"3000000", too_large, b"draw"]) == [b"1", EVALUATION_FAILED, b"2"]
    assert [len(data) for _, _, data in equal_states(replicas)] == [3_000_000, 16]


def test_each_effect_of_a_tick_has_its_own_revision(cluster):
    machine = Tickets()
    open_leader(cluster, machine).propose(b"timer", timeout=SECONDS)
    until(lambda: len(machine.applied) == 4, "the tick")
    first = machine.applied[1][0]
    assert machine.applied[1:] == [(first + offset, True, b"fired") for offset in range(3)]


@pytest.mark.parametrize("wrong", [None, Evaluated(), [], [b"bytes"], [Evaluated("text")], [Evaluated()] * 2])
def test_a_wrong_outcome_rejects_the_command(cluster, wrong):
    machine = Tickets()
    machine.evaluate = lambda commands: wrong
    with pytest.raises(Rejected, match="`evaluate`"):
        open_leader(cluster, machine).propose(b"draw", timeout=SECONDS)


def test_a_method_named_evaluate_means_nothing_in_a_plain_state_machine(cluster):
    class Calculator(Journal):
        def evaluate(self, expression):
            raise AssertionError("the engine must not call this")

    assert open_leader(cluster, Calculator()).propose(b"1 + 1", timeout=SECONDS).result == b"1"


def test_a_group_switches_once_all_members_evaluate(cluster):
    class Plain(raft_engine.StateMachine):
        __init__, apply_command = Tickets.__init__, Tickets.apply_command

    def restart(id):
        replicas.nodes[id].close()
        return replicas.start(id)

    replicas = Replicas(cluster, Plain)
    replicas.create = Tickets
    for id in (1, 2):
        restart(id).session().propose(b"draw", timeout=SECONDS)
    assert [rest for _, *rest in equal_states(replicas)] == [[False, b"draw"]] * 2
    status = ["--cluster", "test", "--address", replicas.members[0].address, "status"]
    assert "The switch to `evaluate` is waiting for server 3, which is running older" in raftctl(*status, check=False)

    session = restart(3).session()
    until(lambda: session.propose(b"draw", timeout=SECONDS).result, "a result from `evaluate`")
    assert equal_states(replicas)[-1][1]
    assert (replicas.nodes[3].status().version, replicas.nodes[3].status().evaluates) == (0, True)
    assert "every build also needs `evaluate`" in raftctl(*status, check=False)

    replicas.create = Plain
    with pytest.raises(raft_engine.RaftError, match="does not evaluate commands"):
        restart(3)


def raftctl(*words, check=True):
    command = [sys.executable, "-m", "raft_engine", *map(str, words)]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=check).stdout


def test_the_log_shows_commands_and_results_and_can_be_cut_before_a_large_effect(cluster):
    with open_leader(cluster, Tickets(), max_entry_bytes=10_000) as node:
        for command in (b"draw", b"reject", b"50000", b"draw"):
            outcomes(node, [command])
    directory = cluster.directory / "1"
    shown = [line.split(None, 3)[3] for line in raftctl("log", directory).splitlines()[-4:]]
    shown = [line.removeprefix("[not known to be committed] ") for line in shown]
    assert shown == ["draw => 1", "reject => rejected (7): no", "50000 => 2", "draw => 3"]

    undo(directory, lambda record: record["result"] == "2")
    node = open_leader(cluster, Tickets(), restart=True)
    assert outcomes(node, [b"count", b"20000"]) == [b"1", b"2"]


def test_the_simulator_checks_only_the_effects():
    class Leaking(Tickets):
        def evaluate(self, commands):
            self.due = 1 << 62
            return super().evaluate(commands)

    def command(_, random):
        return random.choice([b"draw", b"reject", b"count", b"timer"])

    report = testing.simulate(Tickets, command, seeds=range(5))
    assert report.difference is None, report.text
    assert testing.simulate(Leaking, command, seeds=range(5)).difference == "evaluation"


def test_a_directory_with_effects_can_be_replayed(cluster):
    machine = Tickets()
    with open_leader(cluster, machine) as node:
        outcomes(node, [b"draw"] * 3)
    assert testing.replay(cluster.directory / "1", Tickets).applied == machine.applied
    testing.determinism_check(Tickets, cluster.directory / "1", hash_seeds=(1, 2))


# ---- Commands that crash the process


class Crashing(Tickets):
    def evaluate(self, commands):
        if any(command.data == b"crash" or command.is_tick for command in commands):
            os.kill(os.getpid(), signal.SIGKILL)
        return super().evaluate(commands)


def run_server(cluster, call):
    """Open a server in a new process, and return the value of `call(node)`, or "crashed"."""
    program = f"""if True:
        import contextlib, logging, pathlib, sys, threading
        from test_evaluation import *
        logging.basicConfig(stream=sys.stdout)
        cluster = contextlib.ExitStack()
        cluster.directory = pathlib.Path({str(cluster.directory)!r})
        with cluster:
            node = open_node(cluster, Crashing())
            print(repr({call}))
    """
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    ended = subprocess.run([sys.executable, "-c", program], env=environment, stdout=subprocess.PIPE, timeout=SECONDS)
    assert ended.returncode in (0, -signal.SIGKILL)
    return ended.stdout.decode() if ended.returncode == 0 else "crashed"


def together(node, commands):
    """Propose commands as one entry. Return the result of each, or the reason for its rejection."""
    return [getattr(end, "reason", None) or end.result for end in node.propose_many(commands, timeout=SECONDS)]


def test_a_command_that_crashes_the_process_twice_is_rejected_and_its_neighbors_are_not(cluster):
    runs = [run_server(cluster, "together(node, [b'draw', b'crash', b'other'])") for _ in range(3)]
    assert runs[:2] == ["crashed"] * 2
    assert """[b'1', "the server's process has ended twice while evaluating this command", b'2']""" in runs[2]
    assert "was rejected, because" in runs[2]
    assert outcomes(open_leader(cluster, Tickets()), [b"crash"]) == [b"3"], "a fixed release runs the command"


def test_timers_that_crash_the_process_twice_are_paused_until_the_operator_resumes_them(cluster):
    assert run_server(cluster, "(outcomes(node, [b'timer']), threading.Event().wait())") == "crashed"
    assert run_server(cluster, "threading.Event().wait()") == "crashed"
    paused = run_server(cluster, "outcomes(node, [b'count'])")
    assert "has ended twice while evaluating a tick" in paused
    assert "its timers are paused" in paused
    assert "[b'1']" in paused

    machine = Tickets()
    node = open_leader(cluster, machine)
    assert outcomes(node, [b"count"]) == [b"1"]
    node.server.set({"paused_timers": "-"})
    until(lambda: len(machine.applied) == 4, "the tick")


def test_timers_can_be_paused_without_a_leader(cluster):
    members = [raft_engine.Member(id, address) for id, address in cluster.addresses(3).items()]
    open_node(cluster, Tickets(), members=members)
    raftctl("--cluster", "test", "--address", members[0].address, "set", "paused_timers=1")
    until(lambda: (cluster.directory / "1" / "paused-timers-1").exists(), "the pause to be stored")
