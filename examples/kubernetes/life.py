"""Validate shop.yaml and simulate its life cycle with real servers.

The simulation covers deleted pods, lost machines and volumes, address changes and rolling restarts.

    life.py RAFTCTL_DIRECTORY KV_C                 inject each kind of failure once, as `make test-all` does
    life.py RAFTCTL_DIRECTORY KV_C --losses 1000   inject this many random failures and enforce the time limits

A client writes continuously. The cluster must recover automatically and must not lose an acknowledged write.
"""

import argparse
import gc
import os
import random
import signal
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path

from pods import MANIFEST, PORT, Client, Error, StatefulSet, isolate, until

# Limits on the recovery time after host names resolve, and on the write pause during a rolling restart. Timings are
# unreliable on a busy machine, so a run without --losses only prints them.
MAX_RECOVERY_SECONDS = 2
MAX_PAUSE_SECONDS = 0.05
# A single-block write that takes longer than this counts as a disk stall.
STALL_SECONDS = 0.02


class Writer(threading.Thread):
    """Writes consecutive numbers to one key through any pod. Each write returns the previous value."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.endpoints = list(cluster.pods)
        self.interval = 0.02
        self.acknowledged = []  # (start, end) times of each write
        self.lost = []
        self.last = None
        self.unknown = set()

    def run(self):
        connection = None
        for number in map(str, range(sys.maxsize)):
            began = time.monotonic()
            try:
                connection = connection or Client(PORT, random.choice(self.endpoints).address, 0.2)
                self.unknown.add(number)
                before = connection("SET", "chain", number, "GET")
            except OSError as error:
                before = Error(error)

            if isinstance(before, Error):
                if connection:
                    connection.close()
                connection = None
                time.sleep(self.interval)
                continue

            self.unknown.remove(number)
            if before != self.last and before not in self.unknown:
                self.lost.append(f"write {number} found {before}, but {self.last} was acknowledged")
            self.last = number
            self.acknowledged.append((began, time.monotonic()))
            time.sleep(self.interval)

    def wait(self):
        """Wait until a write that starts after this call is acknowledged. Return the elapsed seconds."""
        now = time.monotonic()
        count = len(self.acknowledged)

        def ends():
            return [ended for began, ended in self.acknowledged[count:] if began >= now]

        until(ends, "a write is acknowledged")
        return ends()[0] - now


class DiskProbe(threading.Thread):
    """Writes directly to the pods' disk to detect stalls, during which no server can acknowledge a write."""

    def __init__(self, directory):
        super().__init__(daemon=True)
        self.file = os.open(directory / "probe", os.O_WRONLY | os.O_CREAT | os.O_DSYNC)
        self.stalls = []  # (start, end) times of each stall

    def run(self):
        while True:
            began = time.monotonic()
            os.pwrite(self.file, bytes(4096), 0)
            if time.monotonic() - began > STALL_SECONDS:
                self.stalls.append((began, time.monotonic()))
            time.sleep(0.005)

    def stalled(self, start, end):
        """Return how many seconds the disk was stalled between `start` and `end`."""
        return sum(max(0, min(end, ended) - max(start, began)) for began, ended in self.stalls)


def cpu_ticks():
    """Return the CPU time that the hypervisor has given to other machines, and the total CPU time, in clock ticks."""
    ticks = [int(field) for field in Path("/proc/stat").read_text().split(maxsplit=9)[1:9]]
    return ticks[7], sum(ticks)


def steal_since(before):
    """Return the fraction of CPU time that was stolen since `cpu_ticks` returned `before`."""
    stolen, total = (now - then for now, then in zip(cpu_ticks(), before))
    return stolen / max(total, 1)


class Life:
    def __init__(self, cluster, seed):
        self.cluster = cluster
        self.pods = cluster.pods
        self.random = random.Random(seed)
        self.writer = Writer(cluster)
        self.disk = DiskProbe(cluster.directory)
        self.marks = []
        self.recoveries = []
        self.pauses = []  # (length, disk stall) of the pauses in each rolling restart
        self.steals = []  # The CPU steal in each rolling restart

    def bootstrap(self):
        """Create the pods one at a time, and publish their host names only afterward."""
        for pod in self.pods:
            pod.create()
            until(pod.is_alive, f"{pod.name} is alive")
            assert not pod.is_ready()
        self.writer.start()
        self.disk.start()
        self.cluster.publish()
        self.expect_no_cluster()
        self.cluster.init()
        self.settle()

    def expect_no_cluster(self):
        """Check that the pods say what to run, and that none accepts a write."""
        until(lambda: any("raftctl init" in pod.process.log() for pod in self.pods), "a pod logs why it is waiting")
        for pod in self.pods:
            assert pod.call("SET", "key", "value") is None and pod.status()["role"] == "bootstrapping"

    def empty(self, pod):
        """Restart a pod on an empty volume."""
        pod.kill()
        pod.lose_volume()
        pod.process.log_file.write_text("")
        pod.start()

    def settle(self):
        until(self.cluster.is_healthy, "all pods are voters")
        mark = f"mark-{len(self.marks)}"
        until(lambda: self.random.choice(self.pods).call("SET", mark, mark), "a mark is written")
        self.marks.append(mark)
        assert not self.writer.lost, self.writer.lost

    def lose(self, how, count, has_lost_volume):
        """Fail the process or the whole machine of `count` pods. Optionally, one of them also loses its volume."""
        lost = self.random.sample(self.pods, count)
        for pod in lost:
            if how == "process":
                pod.kill()
            else:
                pod.vanish()
        if has_lost_volume:
            lost[0].lose_volume()
        if how == "machine" and self.random.random() < 0.5:
            # Without this, the host names keep resolving to the old addresses for a while.
            self.cluster.publish([pod for pod in self.pods if pod not in lost])

        for pod in lost:
            if how == "process":
                pod.start()
            else:
                pod.create()
        if how == "machine":
            time.sleep(self.random.uniform(0, 1))
            self.cluster.publish()

        began, ticks = time.monotonic(), cpu_ticks()
        seconds = self.writer.wait()
        conditions = (self.disk.stalled(began, began + seconds), steal_since(ticks))
        self.recoveries.append((seconds, how, count, has_lost_volume, conditions))
        self.settle()

    def rolling_restart(self):
        """Simulate `kubectl rollout restart`."""
        self.writer.interval = 0.001
        self.writer.wait()
        first, ticks = len(self.writer.acknowledged), cpu_ticks()

        for pod in reversed(self.pods):
            self.writer.endpoints = [other for other in self.pods if other is not pod]
            pod.delete()
            pod.create()
            self.cluster.publish()
            until(pod.is_ready, f"{pod.name} is ready")
            time.sleep(self.cluster.min_ready_seconds)

        self.writer.wait()
        ends = [ended for _, ended in self.writer.acknowledged[first:]]
        self.pauses.append(
            [(later - earlier, self.disk.stalled(earlier, later)) for earlier, later in zip(ends, ends[1:])]
        )
        self.steals.append(steal_since(ticks))

        self.writer.endpoints = list(self.pods)
        self.writer.interval = 0.02
        self.settle()

    def check_data(self):
        for pod in self.pods:
            until(lambda: pod.call("MGET", *self.marks) == self.marks, f"{pod.name} has every mark")

        def is_agreed(reply):
            return reply and reply[1] == "agreed" and all(row[1] == "given" for row in reply[2:])

        until(lambda: any(is_agreed(pod.call("RAFT.DIGEST")) for pod in self.pods), "all replicas agree")

    def restore(self):
        """Take a backup, delete all volumes, and restore the backup onto the first volume."""
        file = self.cluster.back_up()
        for pod in self.pods:
            pod.kill()
            pod.lose_volume()

        self.pods[0].volume.mkdir()
        restore = ["restore", file, self.pods[0].volume / "raft", "--name", self.pods[0].name]
        subprocess.run([self.cluster.raftctl, *restore], check=True, capture_output=True)
        for pod in reversed(self.pods):
            pod.start()

        until(self.cluster.is_healthy, "all pods are voters")
        self.check_data()

    def lose_the_majority(self):
        """Check that two empty servers neither bootstrap nor replace a member, although all three are connected."""
        for pod in self.pods[:2]:
            pod.kill()
        for pod in self.pods[:2]:
            pod.lose_volume()
            pod.process.log_file.write_text("")
            pod.start()

        for pod in self.pods[:2]:
            reasons = ("is the current member named", "was running the group but did not know of a leader")
            until(lambda: any(reason in pod.process.log() for reason in reasons), f"{pod.name} logs why it is waiting")
            assert pod.status()["role"] == "bootstrapping" and pod.is_alive() and not pod.is_ready()
        assert len(self.pods[2].call("RAFT.MEMBERS")) == 3

    def lose_everything(self):
        """Lose the last volume, and then all volumes of a new cluster at once. The empty servers must wait."""
        self.empty(self.pods[2])
        self.expect_no_cluster()
        self.cluster.init()
        until(self.cluster.is_healthy, "all pods are voters")

        for pod in self.pods:
            pod.process.send_signal(signal.SIGSTOP)
        for pod in self.pods:
            self.empty(pod)
        self.expect_no_cluster()


def play(life, losses, restarts):
    life.bootstrap()
    kinds = [(how, count, volume) for how in ("process", "machine") for count in (1, 2, 3) for volume in (False, True)]
    sample = [("process", 1, True), ("machine", 1, False), ("machine", 3, True)]
    for number, kind in enumerate(life.random.choices(kinds, k=losses) if losses is not None else sample, 1):
        life.lose(*kind)
        if number % 100 == 0:
            print(f"{number} losses", flush=True)

    for _ in range(restarts):
        life.rolling_restart()
    life.check_data()
    life.restore()
    life.lose_the_majority()
    life.lose_everything()


def describe(stalled, steal):
    return f"(disk stalled for {1000 * stalled:.0f} ms, CPU steal {steal:.0%})"


def report(life):
    """Print the timings and return whether they are within the limits."""
    times = [recovery[0] for recovery in life.recoveries]
    volumes = sum(recovery[3] for recovery in life.recoveries)
    print(
        f"{len(times)} losses, {volumes} with a volume; {len(life.writer.acknowledged)} writes acknowledged, none lost"
    )
    if times:
        print(f"recovery time after names resolve: median {statistics.median(times):.2f} s, maximum {max(times):.2f} s")

    late = [recovery for recovery in life.recoveries if recovery[0] > MAX_RECOVERY_SECONDS]
    for seconds, how, count, volume, conditions in late:
        loss = f"{count} pods lost their {how}{', and one its volume' if volume else ''}"
        print(f"  late: {seconds:.2f} s after {loss} {describe(*conditions)}")

    longest = [f"{1000 * max(pauses)[0]:.0f} ms" for pauses in life.pauses]
    print("longest write pause in each rolling restart:", ", ".join(longest) or "none")
    every_pause = [(*pause, steal) for pauses, steal in zip(life.pauses, life.steals) for pause in pauses]
    long = [pause for pause in every_pause if pause[0] >= MAX_PAUSE_SECONDS]
    for pause, stalled, steal in long:
        print(f"  a pause of {1000 * pause:.0f} ms {describe(stalled, steal)}")
    return not late and not long


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("built", type=Path)
    parser.add_argument("program", type=Path)
    parser.add_argument("--losses", type=int)
    parser.add_argument("--restarts", type=int, default=1, help="number of rolling restarts after the failures")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()

    skip_reason = isolate()
    validator = Path(sys.executable).with_name("kubernetes-validate")
    subprocess.run([validator, "--strict", MANIFEST, MANIFEST.with_name("backup.yaml")], check=True)
    if skip_reason:
        print(f"not run: the Kubernetes life cycle simulation, because {skip_reason}")
        return 0

    # A full garbage collection pauses the writer for tens of milliseconds, which would look like a server pause.
    gc.disable()
    with StatefulSet(arguments.program.resolve(), arguments.built / "raftctl") as cluster:
        life = Life(cluster, arguments.seed)
        play(life, arguments.losses, arguments.restarts)

    # Only a campaign enforces the time limits, because the short run in `make test-all` may be on a busy machine.
    is_in_time = report(life) or arguments.losses is None
    print("2 passed, 0 failed" if is_in_time else "1 passed, 1 failed")
    return 0 if is_in_time else 1


if __name__ == "__main__":
    sys.exit(main())
