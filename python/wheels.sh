#!/bin/sh
# Installs the wheel in DIRECTORY into a fresh virtual environment for each CPython version on this machine, and runs
# the tests there. Used by `make wheels`. Set PYTHONS to list additional interpreters.
#
#     python/wheels.sh DIRECTORY
set -eu

root=$(cd "$(dirname "$0")/.." && pwd)
wheel=$(ls "$1"/*.whl)
environments=$root/build/wheels
rm -rf "$environments"

passed=0 failed=0 seen=
# shellcheck disable=SC2045 # ls filters out the paths that do not exist.
for python in $(ls ${PYTHONS:-} /usr/bin/python3.* /usr/local/bin/python3.* "${PYENV_ROOT:-$HOME/.pyenv}"/versions/*/bin/python3.* 2>/dev/null); do
    version=$("$python" -c 'import sys; print("%d.%d" % sys.version_info[:2])' 2>/dev/null) || continue
    case " $seen " in *" $version "*) continue ;; esac
    "$python" -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 15))' 2>/dev/null || continue
    seen="$seen $version"

    environment=$environments/$version
    echo "--- CPython $version"
    "$python" -m venv "$environment"
    "$environment/bin/pip" install --quiet --disable-pip-version-check "$wheel" pytest

    if (cd "$environment" && bin/python -m pytest "$root/python/tests" >"$environment/log" 2>&1); then
        passed=$((passed + 1))
    else
        failed=$((failed + 1))
    fi
    tail -n 3 "$environment/log"
done

echo "wheel tests on CPython$seen: $passed passed, $failed failed"
[ "$failed" -eq 0 ]
