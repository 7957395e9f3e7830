# The names and the version of the library. The other scripts here read this file, with `root` set to the repository.
# shellcheck shell=sh disable=SC2034 # They use the variables.

# The number in the soname, by which the dynamic linker finds a library with the same ABI: see docs/abi.md.
abi=0

version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml" | head -n 1)
header=$root/include/raft/raft.h
name=${LIBNAME:-raft}
case $name in
    *[!A-Za-z0-9_.-]*) echo "LIBNAME=$name: use letters, digits, '.', '_' and '-', as in LIBNAME=raft" >&2; exit 2 ;;
esac
# LIBNAME is only the name that the linker reads. Another library has the soname libraft.so.0.
stem=libraft-engine
soname=$stem.so.$abi
