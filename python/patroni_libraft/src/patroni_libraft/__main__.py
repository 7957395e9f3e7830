"""Runs a member of libraft without PostgreSQL and Patroni: the third vote in a cluster of two databases."""

from __future__ import annotations

import argparse
import logging
import signal
import sys

import yaml

from raft_engine import RaftError

from .section import open_client

ENDING = {signal.SIGINT, signal.SIGTERM}


def main() -> None:
    """Run the member until SIGTERM or SIGINT."""
    parser = argparse.ArgumentParser(prog="patroni_libraft_member", description=__doc__)
    parser.add_argument("file", help="a file in YAML with the section `libraft`, as Patroni has it")
    path = parser.parse_args().file
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s: %(message)s")
    signal.pthread_sigmask(signal.SIG_BLOCK, ENDING)  # Before any thread starts: all inherit it.
    try:
        with open(path, "rb") as file:
            config = yaml.safe_load(file)
        section = config.get("libraft") if isinstance(config, dict) else None
        if not isinstance(section, dict) or "id" not in section:
            sys.exit(f"{path}: give the section `libraft`, with `id`, `members` and `data_dir`")
        with open_client(section):
            signal.sigwait(ENDING)
    except (OSError, yaml.YAMLError, RaftError) as error:
        sys.exit(f"{path}: {error}")


if __name__ == "__main__":
    main()
