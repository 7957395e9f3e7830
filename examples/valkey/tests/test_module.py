"""Test the module with real Valkey servers. Run with `make -C examples/valkey test`."""

import collections
import contextlib
import itertools
import os
import random
import re
import threading
import time

import pytest
from resp import Client, Error
from servers import BUILD, Server, leader_of, start_group, until

KILLS = int(os.environ.get("RAFT_TEST_VALKEY_KILLS", 6))
# Frequent snapshots and a short log force a restarted server to catch up from a snapshot.
SHORT_LOG = "snapshot_log_bytes", 20_000, "segment_bytes", 1 << 20, "cache_bytes", 4096
# Placeholders: K is a key, N a small number, V a value and T a TTL. All data types share the same keys.
COMMANDS = """set K V,set K V px T,set K V ex T nx get,set K V keepttl,setex K T V,psetex K T V,getex K px T
getex K persist,get K
append K V,incr K,incrbyfloat K N,mset K V K V,mget K K,getdel K,del K K,exists K,type K,rename K K,renamenx K K,dbsize
expire K T,pexpire K T gt,expire K T nx,expire K -1,pexpireat K N,persist K,set K V ex 0,set K V px x
expire K,setbit K N 1
hset K V V,hincrby K V N,hdel K V,hget K V,hlen K,lpush K V V,rpush K V,rpop K,lmove K K left right
lrange K 0 -1,ltrim K 0 N
sadd K V V V,srem K V,smove K K V,sunionstore K K K,scard K,sismember K V
zadd K N V,zincrby K N V,zpopmin K,zunionstore K 2 K K,zrange K 0 -1 withscores""".replace("\n", ",").split(",")


def random_command(rng, commands, times):
    choices = {
        "K": ["k1", "k2", "k3", "k4", "k5", "k6"],
        "N": range(1, 9),
        "V": ["1", "b", "", "ex", "c\0\r\n"],
        "T": times,
    }
    return [rng.choice(choices[word]) if word in choices else word for word in rng.choice(commands).split()]


def assert_equal_replicas(servers):
    for server in servers:
        until(lambda: isinstance(server("DBSIZE"), int), "a server that has caught up")
    result = until(
        lambda: (reply := leader_of(servers)("RAFT", "DIGESTS")) and not isinstance(reply, Error) and reply,
        "a consistency check",
    )
    assert result == "agreed"
    for server in servers:
        assert "BUG REPORT" not in server.process.log()


# ---- Commands ----


@pytest.fixture
def servers(cluster):
    """A group whose replicas must be equal at the end of the test."""
    servers = start_group(cluster)
    yield servers
    assert_equal_replicas(servers)


@pytest.fixture
def clients(cluster, servers):
    clients = [cluster.enter_context(Client(server.port)) for server in servers]
    assert clients[0]("FLUSHALL") == "OK"
    return clients


def test_every_server_replies_like_plain_valkey(cluster, clients):
    plain = Server(cluster)
    until(lambda: plain("PING") == "PONG", "a response")

    rng = random.Random(1)
    with Client(plain.port) as model:
        for step in range(1500):
            if step == 750:
                assert {client("HELLO", 3)["proto"] for client in (model, *clients)} == {3}
            # Equal TTLs would make GT depend on the milliseconds between two commands.
            words = random_command(rng, COMMANDS, [1_000_000 * (step + 1)])
            got = rng.choice(clients)(*words)
            expected = model(*words)
            if isinstance(expected, Error):
                assert (type(got), got.split()[0]) == (Error, expected.split()[0]), words
            else:
                assert got == expected, words

            if step % 5 == 0 and len(words) > 1:
                left = model("TTL", words[1])
                assert clients[0]("TTL", words[1]) == pytest.approx(left, abs=0 if left < 0 else 60)


def test_keys_expire_while_no_client_writes(clients):
    first, second, third = clients
    first("SET", "stays", 1, "EX", 1000)
    first("SET", "persists", 1, "PX", 60_000)
    first("PERSIST", "persists")
    first("RPUSH", "list", 1)
    first("SET", "old name", 1)

    began = time.time()
    # Valkey reads an option only up to a NUL.
    for words in (
        ("PEXPIRE", "list", 300),
        ("SET", "a", 1, "PX\0?", 300),
        ("PEXPIRE", "old name", 300),
        ("RENAME", "old name", "b"),
    ):
        first(*words)

    until(lambda: sorted(second("KEYS", "*")) == ["persists", "stays"], "the keys to expire")
    assert time.time() - began > 0.25
    assert third("EXPIRETIME", "stays") == pytest.approx(began + 1000, abs=60)
    assert third("TTL", "persists") == -1


def test_spop_takes_the_same_members_on_every_server(clients):
    members = [f"member {number}" for number in range(600)]
    clients[0]("SADD", "set", *members)
    taken = clients[1]("SPOP", "set", 50) + [client("SPOP", "set") for client in clients * 10]
    assert len(set(taken)) == 80
    for client in clients:
        assert sorted(client("SMEMBERS", "set") + taken) == sorted(members)
    assert [client("SPOP", "none"), client("SPOP", "none", 2), len(client("SPOP", "set", 999))] == [None, [], 520]
    client("ZADD", "sorted", 1, "a")
    assert re.search("^WRONGTYPE", client("SPOP", "sorted"))


def test_unsupported_commands_are_rejected_without_effect(clients):
    client = clients[0]
    client("SET", "k", "v")

    for command in [
        "xadd s * a 1",
        "eval return 0",
        "blpop l 0",
        "select 1",
        "swapdb 0 1",
        "copy k c db 1",
        "sort l",
        "save",
        "hexpire h 1 fields 1 f",
        "restore r 0 x",
        "config set maxmemory 1",
        "replicaof 127.0.0.1 1",
        "nonsense",
        "debug reload",
        "module unload raft",
        "raft.call debug reload",
        "raft.call",
        "watch k",
        "subscribe c",
        "client tracking on",
        "client reply off",
        "client pause 10 write",
    ]:
        assert re.search("^ERR '.*' is not available under Raft$", client(*command.split())), command

    assert [client("CLIENT", "SETNAME", "a"), client("CLIENT", "GETNAME")] == ["OK", "a"]
    assert [client("MULTI"), client("SET", "k", "w")] == ["OK", "QUEUED"]
    assert client("EXEC") == ["ERR 'MULTI' is not available under Raft"]
    assert re.search("at most 8 MiB", client("SET", "k", "x" * (8 << 20)))
    assert [client("SELECT", 0), client("KEYS", "*"), client("GET", "k")] == ["OK", ["k"], "v"]


def test_a_pipeline_keeps_its_order(clients):
    client = clients[1]
    for words in [("INCR", "n"), ("PING",), ("GET", "n")] * 50:
        client.send(*words)
    expected = [answer for number in range(1, 51) for answer in (number, "PONG", str(number))]
    assert [client.receive() for _ in expected] == expected


def test_valkey_benchmark_gets_no_error(servers, clients):
    tests = "set,get,incr,lpush,rpop,sadd,spop,hset,zadd,zpopmin,lrange_100,mset"
    assert len(servers[0].benchmark("-t", tests, "-n", 1000, "-r", 100)) >= 12
    servers[1].benchmark("-n", 5000, "INCR", "counter")
    assert clients[2]("GET", "counter") == "5000"


# ---- Failures ----


def test_killed_leaders_lose_nothing_and_replicas_stay_equal(cluster):
    servers = start_group(cluster, *SHORT_LOG)
    is_over = threading.Event()
    counts = collections.Counter()
    violations = []

    def work(name):
        """Increment a private counter through random servers, while sending random commands for the shared keys."""
        rng = random.Random(name)
        minimum = 0
        maximum = 0
        while not is_over.is_set():
            with contextlib.suppress(OSError), Client(rng.choice(servers).port) as client:
                # The previous write may have gone through a different server.
                seen = client("GET", name)
                if not isinstance(seen, Error) and not minimum <= int(seen or 0) <= maximum:
                    violations.append(f"{name} is {seen}, expected {minimum} to {maximum}")

                for _ in range(5):
                    client(*random_command(rng, [*COMMANDS, "spop K", "spop K N"], range(1, 50)))
                    maximum += 1
                    answer = client("INCR", name)
                    if isinstance(answer, int):
                        if not minimum < answer <= maximum:
                            violations.append(f"{name} became {answer} after {minimum}")
                        minimum = answer
                        counts[name] = counts[name] + 1
                    elif not answer.startswith("UNKNOWN"):
                        maximum -= 1

    workers = [threading.Thread(target=work, args=(f"counter {number}",)) for number in range(8)]
    with contextlib.ExitStack() as stack:
        for worker in workers:
            worker.start()
            stack.callback(worker.join)
        stack.callback(is_over.set)

        for _ in range(KILLS):
            leader = leader_of(servers)
            leader.kill()
            goal = sum(counts.copy().values()) + 400
            until(lambda: sum(counts.copy().values()) >= goal, "writes without the leader")
            leader.start()
            assert_equal_replicas(servers)

    assert violations == []
    assert any("Done loading RDB" in server.process.log() for server in servers), "no snapshot was restored"

    names = sorted(counts)
    before = servers[0]("MGET", *names)
    servers[0]("SET", "stays", 1, "EX", 1000)
    servers[0]("SET", "goes", 1, "PX", 200)

    for action, server in itertools.product((Server.kill, Server.start), servers):
        action(server)

    assert_equal_replicas(servers)
    assert servers[1]("MGET", *names) == before
    assert servers[2]("TTL", "stays") == pytest.approx(1000, abs=60)
    until(lambda: servers[2]("EXISTS", "goes") == 0, "a key to expire after a restart")


def test_a_diverged_replica_is_detected_and_stops_serving(cluster):
    servers = start_group(cluster)
    # A different setting keeps this server from creating a 2 MB string, which makes it diverge.
    odd = next(server for server in servers if server is not leader_of(servers))
    odd.kill()
    odd.arguments = "--proto-max-bulk-len", "1mb", *odd.arguments
    odd.start()

    assert leader_of(servers)("SETRANGE", "k", 2_000_000, "x") == 2_000_001
    until(lambda: odd("EXISTS", "k") == 0, "the replica to apply the command")
    assert leader_of(servers)("RAFT", "DIGESTS") == "diverged"
    until(lambda: isinstance(odd("EXISTS", "k"), Error), "the replica to stop")


def test_acl_permissions_are_enforced(cluster):
    address = cluster.address()
    user = "--user", "reader", "on", ">secret", "~open*", "+raft.call", "+get"
    server = Server(cluster, *user, "--loadmodule", BUILD / "raft.so", 1, address, "bootstrap", address)
    until(lambda: server("SET", "open", 1) == "OK", "a response")
    with Client(server.port) as client:
        assert [client("AUTH", "reader", "secret"), client("GET", "open")] == ["OK", "1"]
        assert re.search("NOPERM", client("SET", "open", 2))
        assert re.search("NOPERM", client("GET", "closed"))


def test_the_module_rejects_valkey_persistence_and_eviction(cluster):
    address = cluster.address()
    module = "--loadmodule", BUILD / "raft.so", 1, address, "bootstrap", address
    for arguments, reason in [
        ((*module, "--appendonly", "yes"), "only Raft may change or keep the data"),
        ((*module, "--maxmemory", "1gb"), "only Raft may change or keep the data"),
        ((*module, "no_such_setting", 1), "no_such_setting"),
        (module[:3], "usage: "),
    ]:
        server = Server(cluster, *arguments)
        assert server.process.end() == 1
        assert reason in server.process.log()

    server = Server(cluster)
    until(lambda: [server("SET", "k", 1), server("SAVE")] == ["OK", "OK"], "an RDB file")
    server.kill()
    server.arguments = module
    server.start()
    assert server.process.end() == 1
    assert "move its RDB file away" in server.process.log()
