"""A server of the system test. member.cpp has the same arguments and requests.

    member.py SERVICE ID DIRECTORY LISTEN MODE PEERS GROUPS VERSION MAX_SESSIONS [SETTING=VALUE]...

MODE is `bootstrap` or `join`. PEERS is a list of ID=ADDRESS, which is `-` for a named server. Lists are separated by
commas.

The server prints `ready`, and then uses its own handles to serve the requests on standard input, until the input ends.
A request is `append KEY TOKEN` or `last KEY`, for group 1. The response is `ok`, `not-applied` or `unknown`, followed
by the result or the error message.
"""

import contextlib
import logging
import sys

import raft_engine
import services
from raft_engine.coordination import Kv


def start(stack, service, id, directory, listen, mode, peers, groups, version, max_sessions, *settings):
    """Open the server, and return the operations of group 1."""
    addresses = {int(id): address for id, address in (peer.split("=") for peer in peers.split(",") if peer != "-")}
    members, join = (None, list(addresses.values())) if mode == "join" else (addresses or None, None)
    common = {"cluster": services.CLUSTER, "id": int(id), "data_dir": directory, "listen": listen}
    common["settings"] = dict(setting.split("=", 1) for setting in settings)
    group_settings = raft_engine.GroupSettings(lease=services.LEASE_SECONDS, max_sessions=int(max_sessions))
    how = {"join": join} if join else {"members": members, "group_settings": group_settings}

    if service == "coordination":
        return services.KvLogs(stack.enter_context(Kv.open(raft_engine.Config(**common, members=members, join=join))))
    if service == "object":
        logs = stack.enter_context(raft_engine.open(services.Logs, raft_engine.Config(**common, **how)))
        return services.ObjectLogs(logs)

    server = stack.enter_context(raft_engine.Server(**common))
    machine = services.EvaluatingMachine if service == "evaluating" else services.Machine
    first, *_ = [
        server.start_group(machine(int(version), has_faults=group == 1), group=group, **how)
        for group in map(int, groups.split(","))
    ]
    return services.MachineLogs(first, first.session())


def main():
    logging.basicConfig(format="%(created).3f %(levelname)s: %(message)s", level=logging.INFO)
    with contextlib.ExitStack() as stack:
        logs = start(stack, *sys.argv[1:])
        print("ready", flush=True)

        for line in sys.stdin:
            verb, *words = line.split()
            try:
                print("ok", getattr(logs, verb)(*words) or "", flush=True)
            except raft_engine.RequestError as error:
                outcome = "not-applied" if isinstance(error, raft_engine.NotAppliedError) else "unknown"
                print(outcome, repr(error), flush=True)


main()
