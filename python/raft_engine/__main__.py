"""`raftctl`, the command for operators. It is the program that `make install` installs; `python -m raft_engine` runs it, too."""

import signal
import sys

from . import _native


def main() -> int:
    """Run the command line of this process, and return its exit code."""
    # Python would look at Ctrl-C only when the command has ended.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    return _native.raftctl(sys.argv[1:])


if __name__ == "__main__":
    sys.exit(main())
