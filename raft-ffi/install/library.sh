#!/bin/sh
# Makes libraft.so, libraft-simulator.so and libraft.a from libraft_ffi.a, which cargo has built in the same folder.
# `make library` calls this.
#
#     raft-ffi/install/library.sh FOLDER
#
# Cargo's archive shows the symbols of every dependency and of Rust's standard library. Here it becomes one object that shows
# only the functions of the headers: so a program can link libraft.a and another library written in Rust. The shared libraries
# are the same object. rustc cannot link them, because it gives the linker a version script of its own, without versions.
#
# Only tests need the simulator, which is a fifth of the code. So libraft.so does without it.
#
# For another machine, name its tools in CC, LD, OBJCOPY and AR, and in SYSTEM what `uname -s` says there.
set -eu

root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/raft-ffi/install/names.sh"
cd "$1"
archive=libraft_ffi.a
system=${SYSTEM:-$(uname -s)}
if [ "$system" = Darwin ]; then suffix=dylib; else suffix=so; fi

# Programs that use the library are built again when it changes, so leave it alone if it is current.
if [ -f "lib$name.a" ] && [ -z "$(find "$archive" "$root/include" "$root/raft-ffi/install" -type f -newer "lib$name.a")" ] &&
    [ -f "lib$name.$suffix" ] && [ -f "lib$name-simulator.$suffix" ]; then
    exit 0
fi

work=$(mktemp -d ./link.XXXXXX)
trap 'rm -rf "$work"' EXIT
# shellcheck disable=SC2086 # The headers are words, and so are the tools and their flags.
{
    version_script $frozen_headers $unstable_headers >"$work/simulator.versions"
    version_script $frozen_headers unstable/bindings.h >"$work/plain.versions"
}

# functions KIND PREFIX: the functions of a version script, each behind the prefix.
functions() {
    sed -n "s/^ *\\(raft_.*\\);\$/$2\\1/p" "$work/$1.versions"
}

# Each system has two steps. `combine` makes raft.o, and `shared KIND FILE SONAME` links a shared library from it.
# shellcheck disable=SC2086
if [ "$system" = Darwin ]; then
    combine() {
        functions simulator _ >"$work/functions"
        ${CC:-cc} -r -nostdlib -o "$work/raft.o" -Wl,-exported_symbols_list,"$work/functions" -Wl,-force_load,"$archive"
        ${AR:-ar} rcs "$work/lib.a" "$work/raft.o"
    }
    shared() {
        functions "$1" _ >"$work/functions"
        ${CC:-cc} -dynamiclib -o "$work/$2" "$work/raft.o" -Wl,-exported_symbols_list,"$work/functions" \
            -Wl,-install_name,"@rpath/$3" -Wl,-dead_strip ${LDFLAGS-}
    }
else
    combine() {
        functions simulator "" >"$work/functions"
        functions simulator --undefined= >"$work/roots"
        ${LD:-ld} -r -o "$work/raft.o" "@$work/roots" --gc-sections --force-group-allocation --whole-archive "$archive"
        # The standard library comes with LLVM's intermediate code, too, which no linker needs.
        ${OBJCOPY:-objcopy} --keep-global-symbols="$work/functions" --remove-section=.llvmbc --remove-section=.llvmcmd "$work/raft.o"
        ${AR:-ar} rcsD "$work/lib.a" "$work/raft.o"
    }
    shared() {
        ${CC:-cc} -shared -o "$work/$2" "$work/raft.o" -Wl,--version-script="$work/$1.versions" -Wl,-soname,"$3" \
            -Wl,--build-id,--gc-sections,--as-needed,-z,relro,-z,now,-z,noexecstack,-z,defs ${LDFLAGS-} -lpthread -lm -ldl
    }
fi

# library KIND NAME STEM
library() {
    if [ "$system" = Darwin ]; then runs_as=$3.$abi.dylib; else runs_as=$3.so.$abi; fi
    shared "$1" "$2.$suffix" "$runs_as"
    mv "$work/$2.$suffix" .
    # A program that is linked in this tree looks for the soname.
    ln -sf "$2.$suffix" "$runs_as"
}

combine
library plain "lib$name" "$stem"
library simulator "lib$name-simulator" "$stem-simulator"
mv "$work/lib.a" "lib$name.a"
