#!/bin/sh
# Builds what the page needs beside its sources, into lab/built/: the engine for WebAssembly, one more build that runs
# seeds, one for each rule that the page breaks, and the files that the page quotes. Afterwards any web server can serve lab/.
#
# The mutants are applied to a copy of the sources in build/lab/. `tests/tools.sh wasm32` gets the standard library.
set -eu

root=$(cd "$(dirname "$0")/.." && pwd)
work=$root/build/lab
built=$root/lab/built
target=wasm32-unknown-unknown
mutants="votes-twice commit-counts-old-terms"

has_target() {
    [ -d "$(rustc --print target-libdir --target $target 2>/dev/null)" ]
}

has_target || PATH=$root/.tools/wasm32/bin:$PATH
if ! has_target; then
    rm -rf "$built"
    echo "not run: the build of the page in lab/, because Rust has no standard library for $target (rustup target add $target)"
    exit 0
fi

# Builds the copy as it is, under a name, with these features.
build() {
    (cd "$work/tree" && CARGO_TARGET_DIR=$work/target cargo rustc --quiet -p raft-lab --profile lab --target $target \
        --features "$2" -- -C link-arg=--compress-relocations)
    cp "$work/target/$target/lab/raft_lab.wasm" "$built/$1.wasm"
}

cd "$root"
sources="Cargo.toml Cargo.lock raft-proto raft-sim lab/wasm lab/build.sh tests/mutants/mutants.toml"
# shellcheck disable=SC2086 # The names are words.
sum=$({ rustc --version; find $sources -type f | sort | xargs cat; } | cksum)
[ "$sum" != "$(cat "$built/sources.sum" 2>/dev/null)" ] || exit 0

echo "--- the engine for WebAssembly, in lab/built/"
rm -rf "$work/tree" "$built"
mkdir -p "$work/tree/lab" "$built/raft"
cp -R Cargo.lock raft-proto raft-sim "$work/tree"
cp -R lab/wasm "$work/tree/lab"
sed 's|^members = .*|members = ["raft-proto", "raft-sim", "lab/wasm"]|' Cargo.toml >"$work/tree/Cargo.toml"

# The page loads this one first. As one unit it takes longer to build, and is 26 KB shorter when it is compressed.
(export CARGO_PROFILE_LAB_CODEGEN_UNITS=1 CARGO_PROFILE_LAB_INCREMENTAL=false && build engine '')
build seeds seeds
for mutant in $mutants; do
    python3 tests/mutants/run.py --patch "$mutant" >"$built/$mutant.patch.txt"
    # Outside of any repository, git takes the paths of a patch as they are.
    GIT_CEILING_DIRECTORIES=$work git -C "$work/tree" apply "$built/$mutant.patch.txt"
    build "$mutant" seeds
    GIT_CEILING_DIRECTORIES=$work git -C "$work/tree" apply --reverse "$built/$mutant.patch.txt"
done
for file in raft-proto/src/raft/*.rs; do
    cp "$file" "$built/raft/${file##*/}.txt"
done
echo "$sum" >"$built/sources.sum"
