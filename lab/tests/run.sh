#!/bin/sh
# Runs the tests of the pages in headless Chromium: all of them, or the files that are named.
#
#     BUILT=target/debug lab/tests/run.sh lab/tests/view.test.js
#
# BUILT is the folder with the programs that cargo built. CHROMIUM names the browser, if it is not `chromium` in PATH.
set -eu

here=$(cd "$(dirname "$0")" && pwd)

not_run() {
    echo "not run: the tests in a browser, because $1"
    exit 0
}

CHROMIUM=$(command -v "${CHROMIUM:-chromium}") || not_run "chromium is missing"
export CHROMIUM
command -v npm >/dev/null || not_run "npm is missing"
node -e 'process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)' || not_run "Node.js is older than version 20"

if [ ! "$here/node_modules/.package-lock.json" -nt "$here/package-lock.json" ]; then
    (cd "$here" && npm ci --silent --ignore-scripts --no-audit --no-fund)
fi

[ $# -gt 0 ] || set -- "$here"/*.test.js
# One file at a time, because some tests measure time.
exec node --test --test-concurrency=1 --test-reporter=spec "$@"
