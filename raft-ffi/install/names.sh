# The library's names and version. Sourced by the other scripts here, with `root` set to the repository root.
# shellcheck shell=sh disable=SC2034,SC2154 # The variables are shared with those scripts.

# The ABI version in the soname. See docs/reference/abi.md.
abi=1

version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml" | head -n 1)
# The C headers in dependency order.
frozen_headers="raft.h submit.h snapshot.h client.h admin.h coordination.h evaluate.h"
unstable_headers="unstable/bindings.h unstable/simulator.h"

# version_script HEADER...: the linker's version script for these headers.
version_script() {
    (cd "$root/include/raft" && awk -v release="$version" -f "$root/raft-ffi/install/symbols.awk" "$@")
}

name=${LIBNAME:-raft}
case $name in
    *[!A-Za-z0-9_.-]*) echo "LIBNAME=$name: use letters, digits, '.', '_' and '-', as in LIBNAME=raft" >&2; exit 2 ;;
esac
# LIBNAME affects only the link-time name. The soname differs because an unrelated library uses libraft.so.0.
stem=libraft-engine
soname=$stem.so.$abi
