# The names and the version of the library. The other scripts here read this file, with `root` set to the repository.
# shellcheck shell=sh disable=SC2034 # They use the variables.

# The number in the soname, by which the dynamic linker finds a library with the same ABI: see docs/reference/abi.md.
abi=1

version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml" | head -n 1)
# The headers for C, each behind those that it includes.
frozen_headers="raft.h submit.h snapshot.h client.h admin.h coordination.h"
unstable_headers="unstable/bindings.h unstable/simulator.h"

# version_script HEADER...: the linker's version script for these headers.
version_script() {
    (cd "$root/include/raft" && awk -v release="$version" -f "$root/raft-ffi/install/symbols.awk" "$@")
}

name=${LIBNAME:-raft}
case $name in
    *[!A-Za-z0-9_.-]*) echo "LIBNAME=$name: use letters, digits, '.', '_' and '-', as in LIBNAME=raft" >&2; exit 2 ;;
esac
# LIBNAME is only the name that the linker reads. Another library has the soname libraft.so.0.
stem=libraft-engine
soname=$stem.so.$abi
