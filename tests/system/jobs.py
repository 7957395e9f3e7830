"""Runs short jobs, one after the other. Each writes once and exits without closing its client, as forked workers do."""

import json
import os
import sys
import traceback

import services

for number in range(2 * services.FEW_SESSIONS):
    if os.fork() == 0:
        try:
            logs = services.connect(*json.loads(sys.argv[1]))
            logs.append("jobs", f"job-{os.getpid()}")
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    if os.wait()[1] != 0:
        sys.exit(1)
