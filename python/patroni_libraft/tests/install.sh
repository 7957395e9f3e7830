#!/bin/sh
# Creates a virtual environment with Patroni and patroni_libraft, installed as a user would install them. raft_engine is
# omitted because the tests use the copy in this source tree.
#
#     install.sh ENVIRONMENT PYTHON_WITH_PIP
set -eu

tests=$(cd "$(dirname "$0")" && pwd)
environment=$1
pip="$2 -m pip --python $environment/bin/python --quiet --disable-pip-version-check"

# PostgreSQL's unprivileged user must be able to run the interpreter, so do not reach it through links in root's home.
python=$(realpath "$2")

if ! cmp -s "$tests/requirements.txt" "$environment/requirements.txt"; then
    "$python" -m venv --clear --without-pip "$environment"
    $pip install -r "$tests/requirements.txt"
    cp "$tests/requirements.txt" "$environment"
fi
$pip install --no-deps --force-reinstall "$tests/.."
