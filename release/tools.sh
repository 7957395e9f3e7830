#!/bin/sh
# Installs the toolchain for `make release` and `make cross` into .tools/cross. Requires Debian on x86-64, rustup
# and micromamba.
set -eu

root=$(cd "$(dirname "$0")/.." && pwd)
tools=$root/.tools/cross
"$root/tests/tools.sh" qemu-aarch64
mkdir -p "$tools"
cd "$tools"

# conda DIRECTORY PLATFORM PACKAGE...
conda() {
    directory=$1 platform=$2
    shift 2
    [ -d "$directory/conda-meta" ] ||
        micromamba create --quiet --yes --prefix "$tools/$directory" --platform "$platform" --override-channels --channel conda-forge "$@"
}

# debian DIRECTORY ARCHITECTURE PACKAGE [APT_OPTION...]: unpacks a package without registering the architecture with
# the system.
debian() {
    [ ! -d "$1" ] || return 0
    directory=$1 architecture=$2 package=$3:$2
    shift 3
    mkdir -p "apt-$architecture/partial"
    set -- "$@" -qq -o "APT::Architectures=$architecture" -o "APT::Architecture=$architecture" \
        -o "Dir::State::Lists=$tools/apt-$architecture" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= \
        -o APT::Sandbox::User="$(id -un)"
    apt-get "$@" update
    apt-get "$@" download "$package"
    dpkg -x ./*.deb "$directory"
    rm ./*.deb
}

# The standard library is built from source, because Rust does not distribute it for every target.
rust=1.100.1
RUSTUP_HOME=$tools/rustup rustup toolchain install --no-self-update --profile minimal --component rust-src,llvm-tools $rust
ln -sfn "rustup/toolchains/$rust-x86_64-unknown-linux-gnu" rust
conda glibc-x86_64 linux-64 sysroot_linux-64=2.17 python=3.15
conda glibc-aarch64 linux-aarch64 --no-pyc sysroot_linux-aarch64=2.17 python=3.15
debian musl-x86_64 amd64 musl
debian musl-aarch64 arm64 musl
debian glibc-s390x amd64 libc6-s390x-cross
# The musl build of Node.js that `make test-release` runs requires musl 1.2.4, so use the package from Debian 13.
if [ ! -d musl-current ]; then
    # shellcheck disable=SC2016 # apt expands this variable.
    mirror=$(apt-get indextargets --format '$(REPO_URI)' | grep -v security | head -n 1)
    echo "deb $mirror trixie main" >trixie.list
    debian musl-current amd64 musl -o "Dir::Etc::SourceList=$tools/trixie.list" -o Dir::Etc::SourceParts=-
fi
conda programs linux-64 --no-deps rattler-build=0.63
if ! cmp -s "$root/release/requirements.txt" python/requirements.txt; then
    python3 -m venv python
    python/bin/python -m pip install --quiet --disable-pip-version-check -r "$root/release/requirements.txt"
    cp "$root/release/requirements.txt" python
fi
