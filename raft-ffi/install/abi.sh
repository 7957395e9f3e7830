#!/bin/sh
# Compares the C ABI with the baseline in raft-ffi/install/libraft.abi, which records the soname, the versioned
# functions and every type that they use. `make update-abi-baseline` replaces the baseline with the current ABI.
#
#     raft-ffi/install/abi.sh keep|compare
#
# The debug information in libraft.so describes the Rust types. To get the C view of the ABI, this script compiles a
# stub library from the stable headers. Other tests verify that libraft.so exports the functions in the headers.
set -eu

root=$(cd "$(dirname "$0")/../.." && pwd)
unset LIBNAME
. "$root/raft-ffi/install/names.sh"
kept=$root/raft-ffi/install/libraft.abi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if ! command -v abidw >/dev/null; then
    echo "not run: C ABI comparison, because abidw (libabigail) is not installed"
    [ "$1" = compare ]
    exit
fi
# shellcheck disable=SC2086 # Word splitting is intended.
version_script $frozen_headers >"$work/versions"
# shellcheck disable=SC2086
(cd "$root/include/raft" && awk '/^[a-z].*[ *]raft_[a-z0-9_]+\(/ && !/^typedef/ { declares = 1 }
    declares && sub(/;$/, " { for (;;) {} }") { declares = 0 }
    !/^#include "/ { print }' $frozen_headers) >"$work/raft.c"
(
    cd "$work"
    ${CC:-cc} -std=c23 -w -g -O0 -fPIC -shared -Wl,--version-script=versions -Wl,-soname,"$soname" -o libraft.so raft.c
    abidw --no-architecture --no-corpus-path --no-comp-dir-path --no-show-locs --no-elf-needed --no-parameter-names \
        --type-id-style hash --out-file libraft.abi libraft.so
)

if [ "$1" = keep ]; then
    cp "$work/libraft.abi" "$kept"
elif ! abidiff --no-architecture --no-added-syms "$kept" "$work/libraft.abi"; then
    echo "The C ABI has changed. See docs/reference/abi.md for the allowed changes and when the soname must change." \
        "Then run: make update-abi-baseline" >&2
    exit 1
else
    echo "C ABI: compatible with the baseline, 1 passed, 0 failed"
fi
