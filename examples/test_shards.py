"""Run shards.py. See `make shards`."""

import subprocess
import sys
from pathlib import Path

from cluster import SECONDS


def test_a_shard_is_placed_moved_and_split():
    program = Path(__file__).with_name("shards.py")
    output = subprocess.run(
        [sys.executable, program], stdout=subprocess.PIPE, text=True, timeout=3 * SECONDS, check=True
    )
    assert output.stdout.splitlines() == [
        'placed     shard 1 on server 1: {"apple": 5, "pear": 4}',
        'moved      shard 1 on server 4: {"apple": 5, "pear": 4}',
        'moved back shard 1 on server 1: {"apple": 5, "pear": 4}',
        'split      shard 1 on server 1: {"apple": 5} and shard 2 on server 4: {"pear": 4}',
    ]
