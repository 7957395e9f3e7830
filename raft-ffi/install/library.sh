#!/bin/sh
# Builds libraft.so, libraft-simulator.so and libraft.a from the libraft_ffi.a that cargo built in DIRECTORY. Called by
# `make library`.
#
#     raft-ffi/install/library.sh DIRECTORY
#
# Cargo's archive exports the symbols of every dependency and of the Rust standard library. This script merges it into
# one object that exports only the functions in the headers, so that libraft.a can be linked alongside other Rust
# libraries. The shared libraries are linked from the same object. rustc cannot link them because it passes its own
# version script, which has no symbol versions.
#
# libraft.so omits the simulator, which accounts for a fifth of the code and is needed only by tests.
#
# To cross-compile, set CC, LD, OBJCOPY and AR to the target's tools, and SYSTEM to the target's `uname -s`.
set -eu

root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/raft-ffi/install/names.sh"
cd "$1"
archive=libraft_ffi.a
system=${SYSTEM:-$(uname -s)}
if [ "$system" = Darwin ]; then suffix=dylib; else suffix=so; fi

# soname STEM
soname() {
    if [ "$system" = Darwin ]; then echo "$1.$abi.dylib"; else echo "$1.so.$abi"; fi
}

# Programs linked in the build tree load a library by its soname, which a build with another LIBNAME may have taken.
link_sonames() {
    ln -sf "lib$name.$suffix" "$(soname "$stem")"
    ln -sf "lib$name-simulator.$suffix" "$(soname "$stem-simulator")"
}

# Leave an up-to-date library untouched, to avoid rebuilding the programs that depend on it.
if [ -f "lib$name.a" ] &&
    [ -z "$(find "$archive" "$root/include" "$root/raft-ffi/install" -type f -newer "lib$name.a")" ] &&
    [ -f "lib$name.$suffix" ] && [ -f "lib$name-simulator.$suffix" ]; then
    link_sonames
    exit 0
fi

work=$(mktemp -d ./link.XXXXXX)
trap 'rm -rf "$work"' EXIT
# shellcheck disable=SC2086 # Word splitting is intended for the headers, tools and flags.
{
    version_script $frozen_headers $unstable_headers >"$work/simulator.versions"
    version_script $frozen_headers unstable/bindings.h >"$work/plain.versions"
}

# functions KIND PREFIX: prints the functions in a version script, each preceded by PREFIX.
functions() {
    sed -n "s/^ *\\(raft_.*\\);\$/$2\\1/p" "$work/$1.versions"
}

# Each platform defines two steps: `combine` creates raft.o, and `shared KIND FILE SONAME` links a shared library from
# it.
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
        # Strip the LLVM bitcode embedded in the standard library, which the linker does not need.
        ${OBJCOPY:-objcopy} --keep-global-symbols="$work/functions" \
            --remove-section=.llvmbc --remove-section=.llvmcmd "$work/raft.o"
        ${AR:-ar} rcsD "$work/lib.a" "$work/raft.o"
    }
    shared() {
        ${CC:-cc} -shared -o "$work/$2" "$work/raft.o" -Wl,--version-script="$work/$1.versions" -Wl,-soname,"$3" \
            -Wl,--build-id,--gc-sections,--as-needed,-z,relro,-z,now,-z,noexecstack,-z,defs \
            ${LDFLAGS-} -lpthread -lm -ldl
    }
fi

# library KIND NAME STEM
library() {
    shared "$1" "$2.$suffix" "$(soname "$3")"
    mv "$work/$2.$suffix" .
}

combine
library plain "lib$name" "$stem"
library simulator "lib$name-simulator" "$stem-simulator"
link_sonames
mv "$work/lib.a" "lib$name.a"
