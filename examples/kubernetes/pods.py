"""Run the pods of shop.yaml without Kubernetes, as processes in separate network namespaces on one bridge.

The arguments, probes and hook are read from shop.yaml. Host names are resolved through a file mounted over /etc/hosts.
Everything is confined to the namespaces that `isolate` creates, and disappears when the script exits.
"""

import functools
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import yaml

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests"))
from cluster import Cluster, Process  # noqa: E402
from cluster import until as until_true  # noqa: E402
from resp import Client, Error  # noqa: E402

MANIFEST = Path(__file__).with_name("shop.yaml")
# Use small segments and frequent snapshots, and replace a lost member after one second.
SETTINGS = ["segment_bytes=1048576", "snapshot_log_bytes=262144", "replace_after_ms=1000"]
PORT = 6379

until = functools.partial(until_true, interval=0.05)


def isolate():
    """Re-execute this script in new namespaces. Return None once inside them, or the reason they are unavailable."""
    if os.environ.get("RAFT_TEST_ISOLATED"):
        return None

    os.environ["PATH"] += ":/usr/sbin:/sbin"
    for tool in ["unshare", "nsenter", "ip", "redis-cli"]:
        if not shutil.which(tool):
            return f"{tool} is missing"

    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    unshare = ["unshare", *user, "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
    pair = ["sh", "-c", "ip link add name br0 type bridge && ip link add type veth"]
    tried = subprocess.run([*unshare, *pair], capture_output=True, text=True)
    if tried.returncode != 0:
        return f"network namespaces cannot be used here: {tried.stderr.strip()}"

    os.environ["RAFT_TEST_ISOLATED"] = "1"
    os.execvp("unshare", [*unshare, sys.executable, *sys.argv])


def ip(*commands, within=()):
    subprocess.run([*within, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


class Pod:
    """A named pod in the StatefulSet. Its volume survives restarts and address changes."""

    def __init__(self, cluster, name):
        self.cluster = cluster
        self.name = name
        self.volume = cluster.directory / name
        self.process = self.address = self.namespace = None

    def within(self):
        return ["nsenter", f"--net=/run/netns/{self.namespace}"]

    def create(self):
        """Create the pod with an address that has not been used recently."""
        self.cluster.pods_created += 1
        number = self.cluster.pods_created % 60_000
        self.namespace = f"pod{number}"
        self.address = f"10.77.{1 + number // 250}.{1 + number % 250}"
        link = self.namespace
        ip(
            f"netns add {link}",
            f"link add {link} type veth peer name eth0 netns {link}",
            f"link set {link} master br0 up",
        )
        ip("link set lo up", f"address add {self.address}/16 dev eth0", "link set eth0 up", within=self.within())
        self.start()

    def start(self):
        self.volume.mkdir(exist_ok=True)
        values = {"$(POD_NAME)": self.name, "/data": self.volume, "/etc/shop": self.cluster.directory}
        words = self.cluster.container["args"] + [word for setting in SETTINGS for word in ("--config", setting)]
        for old, new in values.items():
            words = [word.replace(old, str(new)) for word in words]
        self.process = Process(self.cluster, self.name, *self.within(), self.cluster.program, *words)

    def run(self, action):
        """Run a probe or hook and return whether it succeeded."""
        try:
            command = [*self.within(), *action["exec"]["command"]]
            return (
                subprocess.run(command, capture_output=True, timeout=action.get("timeoutSeconds", 30)).returncode == 0
            )
        except subprocess.TimeoutExpired:
            return False

    def is_alive(self):
        return self.run(self.cluster.container["livenessProbe"])

    def is_ready(self):
        return self.run(self.cluster.container["readinessProbe"])

    def kill(self):
        assert self.process.poll() is None, f"{self.name} exited unexpectedly"
        self.process.kill()

    def delete(self):
        """Simulate `kubectl delete pod`."""
        self.run(self.cluster.container["lifecycle"]["preStop"])
        assert self.process.end(signal.SIGTERM, 30) == 0, f"{self.name} exited with an error"
        ip(f"link delete {self.namespace}", f"netns delete {self.namespace}")

    def vanish(self):
        """Simulate a machine failure, in which peers never see their connections close."""
        ip(f"link delete {self.namespace}")
        self.kill()
        ip(f"netns delete {self.namespace}")

    def lose_volume(self):
        shutil.rmtree(self.volume)

    def call(self, *words):
        """Send a command and return the reply, or None if the pod is unreachable or returns an error."""
        try:
            with Client(PORT, self.address, 10) as client:
                reply = client(*words)
        except OSError:
            return None
        return None if isinstance(reply, Error) else reply

    def status(self):
        return fields(self.call("RAFT.STATUS") or [])


def fields(reply):
    return dict(zip(reply[::2], reply[1::2]))


class StatefulSet(Cluster):
    """The StatefulSet and its host names."""

    def __init__(self, program, raftctl):
        super().__init__()
        directory = self.directory
        self.program = program
        self.raftctl = raftctl
        self.pods_created = 0
        stateful = next(doc for doc in yaml.safe_load_all(MANIFEST.read_text()) if doc["kind"] == "StatefulSet")
        self.container = stateful["spec"]["template"]["spec"]["containers"][0]
        self.service = stateful["spec"]["serviceName"]
        self.min_ready_seconds = 2  # The pause in rollout.sh.
        self.pods = [Pod(self, f"{stateful['metadata']['name']}-{i}") for i in range(stateful["spec"]["replicas"])]

        subprocess.run([raftctl, "secret", directory / "secret"], check=True, capture_output=True)
        (directory / "hosts").touch()
        # No name server listens at this address, so lookups fail immediately.
        (directory / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        for name in ["hosts", "resolv.conf"]:
            subprocess.run(["mount", "--bind", directory / name, f"/etc/{name}"], check=True)

        subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
        ip("link set lo up", "link add name br0 address 02:00:00:00:00:01 type bridge")
        ip("address add 10.77.0.1/16 dev br0", "link set br0 up")
        self.publish([])

    def publish(self, pods=None):
        """Make only these pods' host names resolve (by default, all of them), to their current addresses."""
        lines = "".join(f"{pod.address} {pod.name}.{self.service}\n" for pod in (self.pods if pods is None else pods))
        with (self.directory / "hosts").open("r+") as hosts:
            hosts.write(f"127.0.0.1 localhost\n{lines}".ljust(500) + "\n")

    def init(self):
        """Create the cluster, as README.md does."""
        options = ["--cluster=shop", "--address=127.0.0.1:7000", f"--secret-file={self.directory}/secret"]
        subprocess.run([*self.pods[0].within(), self.raftctl, "init", *options], check=True, stdout=subprocess.DEVNULL)

    def back_up(self):
        """Run the CronJob once and return the path of the backup."""
        job = next(yaml.safe_load_all(MANIFEST.with_name("backup.yaml").read_text()))["spec"]["jobTemplate"]
        words = job["spec"]["template"]["spec"]["containers"][0]["args"]
        for old, new in {"$(POD_NAME)": "backup", "/backups": self.directory, "/etc/shop": self.directory}.items():
            words = [word.replace(old, str(new)) for word in words]
        subprocess.run([self.raftctl, *words], check=True, capture_output=True)
        return self.directory / "backup"

    def is_healthy(self):
        """Return whether every pod has caught up and lists exactly the current pods as voters."""
        ids = sorted(pod.status().get("id", 0) for pod in self.pods)
        for pod in self.pods:
            members = [fields(member) for member in pod.call("RAFT.MEMBERS") or []]
            if sorted(member["id"] for member in members) != ids or any(
                member["role"] != "voter" for member in members
            ):
                return False
        return all(pod.call("EXISTS", "ready") is not None for pod in self.pods)
