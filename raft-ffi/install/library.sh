#!/bin/sh
# Makes libraft.so, libraft-simulator.so and libraft.a from libraft_ffi.a, which cargo has built in the same folder.
# `make library` calls this.
#
#     raft-ffi/install/library.sh FOLDER
#
# Cargo's archive shows the symbols of every dependency and of Rust's standard library. Here it becomes one object that shows
# only the functions of the header: so a program can link libraft.a and another library written in Rust. The shared libraries
# are the same object. rustc cannot link them, because it gives the linker a version script of its own, without versions.
#
# Only tests need the simulator, which is a fifth of the code. So libraft.so does without it.
set -eu

root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/raft-ffi/install/names.sh"
cd "$1"
archive=libraft_ffi.a

# Programs that use the library are built again when it changes, so leave it alone if it is current.
current=yes
for source in "$archive" "$header" "$root"/raft-ffi/install/*; do
    [ "lib$name.so" -nt "$source" ] && [ "lib$name-simulator.so" -nt "$source" ] && [ "lib$name.a" -nt "$source" ] || current=no
done
[ $current = no ] || exit 0

work=$(mktemp -d ./link.XXXXXX)
trap 'rm -rf "$work"' EXIT
awk -f "$root/raft-ffi/install/symbols.awk" "$header" >"$work/versions"
sed -n 's/^ *\(raft_.*\);$/\1/p' "$work/versions" >"$work/functions"
sed 's/^/-Wl,--undefined=/' "$work/functions" >"$work/roots"

# shellcheck disable=SC2086 # CC and LDFLAGS are words.
${CC:-cc} -r -nostdlib -o "$work/raft.o" "@$work/roots" -Wl,--gc-sections,--force-group-allocation \
    -Wl,--whole-archive "$archive" -Wl,--no-whole-archive
# The standard library comes with LLVM's intermediate code, too, which no linker needs.
"${OBJCOPY:-objcopy}" --keep-global-symbols="$work/functions" --remove-section=.llvmbc --remove-section=.llvmcmd "$work/raft.o"
"${AR:-ar}" rcsD "$work/lib.a" "$work/raft.o"
grep -v ' raft_simulat' "$work/versions" >"$work/versions-without-simulator"

# shared LIBRARY SONAME VERSIONS: links a shared library with these functions.
shared() {
    # shellcheck disable=SC2086
    ${CC:-cc} -shared -o "$work/$1.so" "$work/raft.o" -Wl,--version-script="$3" -Wl,-soname,"$2" \
        -Wl,--build-id,--gc-sections,--as-needed,-O1,-z,relro,-z,now,-z,noexecstack,-z,defs ${LDFLAGS-} -lpthread -lm -ldl
    mv "$work/$1.so" .
    # A program that is linked in this tree looks for the soname.
    ln -sf "$1.so" "$2"
}
shared "lib$name" "$soname" "$work/versions-without-simulator"
shared "lib$name-simulator" "$stem-simulator.so.$abi" "$work/versions"
mv "$work/lib.a" "lib$name.a"
