"""Runs the `Application` of one module, and calls its methods on request.

    python -m stored.applications MODULE ARGUMENTS

ARGUMENTS is a JSON array for the constructor. Each input line is the array [method, argument, ...], and is answered by
a line with the result or the error.
"""

import importlib
import json
import logging
import sys
import traceback

logging.basicConfig(level=logging.INFO)
application = importlib.import_module(f"stored.applications.{sys.argv[1]}").Application(*json.loads(sys.argv[2]))

for line in sys.stdin:
    method, *arguments = json.loads(line)
    try:
        answer = {"result": getattr(application, method)(*arguments)}
    except Exception as error:
        traceback.print_exc()
        answer = {"error": type(error).__name__, "message": str(error)}
    print(json.dumps(answer), flush=True)

application.close()
