"""Implements `python -m raft_engine serve MODULE:CLASS`, which runs a group member that clients can connect to."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import glob
import importlib
import logging
import os
import signal
import sys
import threading
from collections.abc import Sequence
from typing import Any, NoReturn

from . import recover, replicated
from ._log import escape_record
from ._monitor import Monitor
from ._text import printable, printable_traceback
from .config import Config
from .errors import ConfigError, OpenError, RaftError
from .machine import StateMachine
from .server import Node
from .types import GroupSettings

_EXAMPLE = """\
run a single member on this machine:
  python -m raft_engine serve shop:Shop --data-dir shop-data

run the second of three members:
  python -m raft_engine serve shop:Shop --id 2 --members 10.0.0.1:7101,10.0.0.2:7101,10.0.0.3:7101 \\
      --data-dir /var/lib/shop --client-listen 10.0.0.2:7201 \\
      --secret-file members.secret --client-secret-file clients.secret

run a named member, which rejoins automatically if it loses its data directory:
  python -m raft_engine serve shop:Shop --name b --initial-members a=10.0.0.1:7101,b=10.0.0.2:7101,c=10.0.0.3:7101 \\
      --data-dir /var/lib/shop --client-listen 10.0.0.2:7201 --http-listen 10.0.0.2:9100 \\
      --secret-file members.secret --client-secret-file clients.secret"""

_DEFAULT_CLIENT_LISTEN = "127.0.0.1:7201"


def _id(text: str) -> int:
    if text != "auto" and not text.isdecimal():
        raise argparse.ArgumentTypeError(f"expected a number or auto, but got {text!r}")
    return 0 if text == "auto" else int(text)


def _addresses(text: str) -> list[str]:
    return [address.strip() for address in text.split(",")]


def _setting(text: str) -> tuple[str, str]:
    key, separator, value = text.partition("=")
    if not separator:
        raise argparse.ArgumentTypeError("expected NAME=VALUE")
    return key, value


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        "python -m raft_engine serve",
        description="Run one member of a group until SIGTERM or Ctrl-C. Use the same arguments on every start.",
        epilog=_EXAMPLE,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )

    add = parser.add_argument
    add("kind", metavar="MODULE:CLASS", help="a subclass of Replicated or StateMachine")
    add("--id", type=_id, help="this server's position in --members, starting at 1 (default: 1)")
    add("--members", type=_addresses, metavar="HOST:PORT,...", help="the initial members (default: 127.0.0.1:7101)")
    add("--name", help="the name of a named server, whose ID is generated (replaces --id)")
    add("--initial-members", metavar="NAME=HOST:PORT,...", help="the voters of a group of named servers")
    add(
        "--join",
        type=_addresses,
        metavar="HOST:PORT,...",
        help="join an existing group through these members, instead of using --members (requires --listen)",
    )
    add(
        "--listen",
        metavar="HOST:PORT",
        help="the address for peer connections (default: this server's entry in --members or --initial-members)",
    )
    add(
        "--client-listen",
        metavar="HOST:PORT",
        help=f"the address for client connections (default: {_DEFAULT_CLIENT_LISTEN}, or none if the members have "
        "credentials and the clients do not)",
    )
    add("--http-listen", metavar="HOST:PORT", help="serve /metrics, /ready and /live here, without authentication")
    add("--cluster", help="the cluster name (default: the class name in lowercase)")
    add("--data-dir", metavar="DIRECTORY", help="the data directory (required)")
    add("--secret-file", metavar="FILE", help="the secret shared by the members, created with `raftctl secret`")
    add("--client-secret-file", metavar="FILE", help="a separate secret for client credentials")
    add(
        "--set",
        type=_setting,
        action="append",
        default=[],
        metavar="NAME=VALUE",
        help="any other setting, such as max_sessions",
    )
    return parser


def _load(parser: argparse.ArgumentParser, name: str) -> Any:
    module, _, attribute = name.partition(":")
    if not module or not attribute:
        parser.error(f"expected MODULE:CLASS, such as shop:Shop, but got {name}")

    sys.path.insert(0, os.getcwd())
    try:
        kind = getattr(importlib.import_module(module), attribute, None)
    except ModuleNotFoundError as error:
        parser.error(str(error))
    if not isinstance(kind, type) or not issubclass(kind, (replicated.Replicated, StateMachine)):
        parser.error(f"{name} is not a subclass of Replicated or StateMachine")
    return kind


def _take_group_settings(settings: dict[str, str]) -> GroupSettings | None:
    """Remove the group settings from `settings` and return them, or return None if there are none."""
    values: dict[str, Any] = {}
    for field in dataclasses.fields(GroupSettings):
        if field.name in settings:
            text, kind = settings.pop(field.name), float if isinstance(field.default, float) else int
            try:
                values[field.name] = kind(text)
            except ValueError:
                raise ConfigError(f"{field.name} must be a number, such as {field.default}, but got {text!r}") from None
    return GroupSettings(**values) if values else None


def _own_address(name: str, initial_members: str) -> str | None:
    """Return a server's address in `initial_members`, whose entries have the form NAME=ADDRESS[/METADATA]."""
    for entry in _addresses(initial_members):
        other, _, address = entry.partition("=")
        if other == name:
            return address.partition("/")[0]
    return None


def _has_only_member_credentials(settings: dict[str, str]) -> bool:
    """Return whether a client port would let in anyone, although the peer port does not."""
    has_own = any(key.startswith(("secret", "tls_")) for key in settings)
    return has_own and not any(key.startswith(("client_secret", "client_tls_", "client_plaintext")) for key in settings)


def _missing_data_dir(cluster: str, member: str) -> ConfigError:
    """Return the error that leads a member of 1.0.0-rc.2, which had a default directory, back to its data."""
    former = os.path.abspath(f"{cluster}-{member}")
    if os.path.isdir(former):
        return ConfigError(f"--data-dir is required. To keep using the former default, pass --data-dir {former}")

    others = [os.path.abspath(path) for path in sorted(glob.glob(f"*-{glob.escape(member)}/"))]
    return ConfigError(
        f"--data-dir is required. The former default, {former}, does not exist. If this member has run before, pass "
        "the directory that was named after its class in the working directory of that run"
        + (f", which may be {' or '.join(others)}" if others else "")
    )


def _refuse_renamed_class(config: Config) -> None:
    """Explain a directory of another cluster. The engine would advise a new directory, which would be empty."""
    try:
        stored = recover.inspect(config.data_dir).cluster
    except RaftError:
        return
    if stored != config.cluster:
        raise ConfigError(
            f"{config.data_dir} belongs to cluster {stored}, but the class name implies {config.cluster}. If you "
            f'renamed the class, pass --cluster {stored} here and cluster="{stored}" to `connect`'
        )


def _config(options: argparse.Namespace, kind: type) -> Config:
    cluster = options.cluster or kind.__name__.lower()
    keys = ("client_listen", "secret_file", "client_secret_file", "name", "initial_members")
    settings = {key: value for key in keys if (value := getattr(options, key))}
    if issubclass(kind, replicated.Replicated):
        settings["dispatch"] = "threaded"  # Saves a thread switch per call. A replicated object works on any thread.
    settings.update(options.set)
    if not _has_only_member_credentials(settings):
        settings.setdefault("client_listen", _DEFAULT_CLIENT_LISTEN)
    group_settings = _take_group_settings(settings)

    name = settings.get("name")
    if name is None:
        id, listen = 1 if options.id is None else options.id, options.listen
        members = options.members or (None if options.join else ["127.0.0.1:7101"])
    else:
        id, members = options.id or 0, options.members
        listen = options.listen or _own_address(name, settings.get("initial_members", ""))
        if listen is None:
            raise ConfigError(f"no listen address: pass --listen, or add {name} to --initial-members")

    if not options.data_dir:
        raise _missing_data_dir(cluster, name or str(id))

    return Config(
        cluster=cluster,
        id=id,
        data_dir=options.data_dir,
        members=members and dict(enumerate(members, 1)),
        listen=listen,
        join=options.join,
        group_settings=group_settings,
        settings=settings,
    )


def _object_metrics(instance: replicated.Replicated) -> str:
    metrics = (
        ("timer_failures_total", "counter", "Timers whose command raised an exception.", instance.timer_failures),
        (
            "release_unusable",
            "gauge",
            "Whether this release conflicts with the data, or its migration has failed.",
            int(instance._core.context().fit.problem is not None),
        ),
    )
    labels = f'{{group="{instance.node.group_id}"}}'
    return "".join(
        f"# HELP raft_{name} {text}\n# TYPE raft_{name} {kind}\nraft_{name}{labels} {value}\n"
        for name, kind, text, value in metrics
    )


def _run(kind: Any, config: Config, http_listen: str | None) -> NoReturn:
    """Run a member until its group stops, and raise the reason."""
    with contextlib.ExitStack() as stack:
        # Start the HTTP server first, so that it answers liveness probes while the log is being replayed.
        monitor = None if http_listen is None else stack.enter_context(Monitor(http_listen).running())

        if issubclass(kind, StateMachine):
            node = stack.enter_context(Node(kind(), config))
        else:
            instance = stack.enter_context(replicated.open(kind, config))
            node = instance.node
            if monitor is not None:
                monitor.application_metrics = lambda: _object_metrics(instance)
        if monitor is not None:
            monitor.node = node

        has_stopped, bridge = threading.Event(), node._requester.bridge
        bridge.at_end = has_stopped.set
        status = node.server.status()
        name = config.settings.get("name", status.id)
        if status.client_listen:
            state = f"is listening for clients on {status.client_listen}"
        else:
            state = "is running without a client port: pass --client-secret-file to open one"
        print(f"member {name} of {config.cluster} {state}", flush=True)

        if bridge.ended() is None:
            has_stopped.wait()
        raise bridge.ended() or RaftError("the group has stopped")


def serve(arguments: Sequence[str]) -> int:
    """Run a member. Return 0 after SIGTERM or Ctrl-C, or 1 if the group stops or fails to start."""
    parser = _parser()
    options = parser.parse_args(arguments)
    kind = _load(parser, options.kind)

    handler = logging.StreamHandler()
    handler.addFilter(escape_record)  # The application's commands may log their arguments too.
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s", handlers=[handler])
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    try:
        config = _config(options, kind)
        try:
            _run(kind, config, options.http_listen)
        except OpenError:
            if not options.cluster:
                _refuse_renamed_class(config)
            raise
    except KeyboardInterrupt:
        return 0
    except RaftError as error:
        print(f"error: {printable(str(error))}", file=sys.stderr)
        return 1
    except Exception as error:
        print(printable_traceback(error), file=sys.stderr)
        return 1
