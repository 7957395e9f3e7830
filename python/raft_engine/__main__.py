"""`raftctl`, the command for operators. It is the program that `make install` installs; `python -m raft_engine` runs it, too.

The package adds one command: `serve`, which runs a member.
"""

import signal
import sys

from . import _native
from ._serve import serve


def main() -> int:
    """Run the command line of this process, and return its exit code."""
    if sys.argv[1:2] == ["serve"]:
        return serve(sys.argv[2:])
    # Python would look at Ctrl-C only when the command has ended.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    return _native.raftctl(sys.argv[1:])


if __name__ == "__main__":
    sys.exit(main())
