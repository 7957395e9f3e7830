#!/bin/sh
# Runs the browser tests in headless Chromium: the given files, or all tests by default.
#
#     BUILT=target/debug lab/tests/run.sh lab/tests/view.test.js
#
# BUILT is the directory containing the binaries built by cargo. Set CHROMIUM if the browser is not `chromium` in PATH.
set -eu

here=$(cd "$(dirname "$0")" && pwd)

not_run() {
    echo "not run: the browser tests, because $1"
    exit 0
}

CHROMIUM=$(command -v "${CHROMIUM:-chromium}") || not_run "chromium is missing"
export CHROMIUM
command -v npm >/dev/null || not_run "npm is missing"
node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' || not_run "Node.js is older than version 26"

if [ ! "$here/node_modules/.package-lock.json" -nt "$here/package-lock.json" ]; then
    (cd "$here" && npm ci --silent --ignore-scripts --no-audit --no-fund)
fi

[ $# -gt 0 ] || set -- "$here"/*.test.js
# One file at a time, because some tests measure time.
exec node --test --test-concurrency=1 --test-reporter=spec "$@"
