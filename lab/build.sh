#!/bin/sh
# Builds the lab's generated files into lab/built/: the WebAssembly engine, a second build that runs seeds, one build
# for each rule that the lab breaks, and the source files that the lab displays. Any web server can then serve lab/.
#
# Mutants are applied to a copy of the sources in build/lab/. `tests/tools.sh wasm32` installs the standard library.
set -eu

root=$(cd "$(dirname "$0")/.." && pwd)
work=$root/build/lab
built=$root/lab/built
target=wasm32-unknown-unknown
mutants="votes-twice commit-counts-old-terms"

if [ ! -d "$(rustc --print target-libdir --target $target 2>/dev/null)" ]; then
    rm -rf "$built"
    echo "not run: the lab build, because the Rust target $target is missing (rustup target add $target)"
    exit 0
fi

# The default SHA-256 implementation is unrolled, which adds 2 KB to the download. SIMD copies remove 10 KB.
export RUSTFLAGS="${RUSTFLAGS:-} -C target-feature=+simd128 --cfg sha2_backend_soft=\"compact\""

# Builds the copy in its current state. Arguments: output name, features.
build() {
    (cd "$work/tree" && CARGO_TARGET_DIR=$work/target cargo rustc --quiet -p raft-lab --profile lab --target $target \
        --features "$2" -- -C link-arg=--compress-relocations)
    cp "$work/target/$target/lab/raft_lab.wasm" "$built/$1.wasm"
}

cd "$root"
sources="Cargo.toml Cargo.lock raft-proto raft-sim lab/wasm lab/build.sh tests/mutants/mutants.toml"
# shellcheck disable=SC2086 # Word splitting is intended.
sum=$({ rustc --version; find $sources -type f | sort | xargs cat; } | cksum)
[ "$sum" != "$(cat "$built/sources.sum" 2>/dev/null)" ] || exit 0

echo "--- building the WebAssembly engine in lab/built/"
rm -rf "$work/tree" "$built"
mkdir -p "$work/tree/lab" "$built/raft"
cp -R Cargo.lock raft-proto raft-sim "$work/tree"
cp -R lab/wasm "$work/tree/lab"
sed 's|^members = .*|members = ["raft-proto", "raft-sim", "lab/wasm"]|' Cargo.toml >"$work/tree/Cargo.toml"
printf '[workspace.lints.cargo]\nunused_workspace_dependencies = "allow"\n' >>"$work/tree/Cargo.toml"

# The page loads this module first. A single codegen unit builds more slowly, but is 26 KB smaller after compression.
(export CARGO_PROFILE_LAB_CODEGEN_UNITS=1 CARGO_PROFILE_LAB_INCREMENTAL=false && build engine '')
build seeds seeds
for mutant in $mutants; do
    python3 tests/mutants/run.py --patch "$mutant" >"$built/$mutant.patch.txt"
    # Hide the enclosing repository, so that git resolves the patch's paths relative to the copy.
    GIT_CEILING_DIRECTORIES=$work git -C "$work/tree" apply "$built/$mutant.patch.txt"
    build "$mutant" seeds
    GIT_CEILING_DIRECTORIES=$work git -C "$work/tree" apply --reverse "$built/$mutant.patch.txt"
done
for file in raft-proto/src/raft/*.rs; do
    cp "$file" "$built/raft/${file##*/}.txt"
done
echo "$sum" >"$built/sources.sum"
