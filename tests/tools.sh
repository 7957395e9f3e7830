#!/bin/sh
# Installs missing test dependencies: executables that are not in PATH, and headers that the compiler cannot find. As
# root, the script installs the Debian package. Otherwise, it unpacks the package and its dependencies into .tools/, and
# creates a wrapper in .tools/bin that runs the executable with those libraries. `make` puts .tools/bin first in PATH.
#
#     tests/tools.sh redis-cli redis-benchmark strace c++ pkg-config cmake abidiff abidw sqlite3.h
#     tests/tools.sh valkey-server chromium postgresql etcd wasm32 rust-src ivy
set -eu

root=$(cd "$(dirname "$0")/.." && pwd)
tools=$root/.tools
mkdir -p "$tools/bin"

package_of() {
    case $1 in
        redis-*) echo redis-tools ;;
        c++) echo g++ ;;
        ip) echo iproute2 ;;
        qemu-*) echo qemu-user ;;
        abidiff | abidw) echo abigail-tools ;;
        sqlite3.h) echo libsqlite3-dev ;;
        rocksdb/db.h) echo librocksdb-dev ;;
        ninja) echo ninja-build ;;
        asio.hpp) echo libasio-dev ;;
        *) echo "$1" ;;
    esac
}

is_installed() {
    case $1 in
        wasm32) [ -d "$(rustc --print target-libdir --target wasm32-unknown-unknown)" ] ;;
        ivy) [ -x "$tools/ivy/bin/ivy_check" ] ;;
        rust-src) [ -d "$(rustc --print sysroot)/lib/rustlib/src/rust/library" ] ;;
        rocksdb/db.h) ${CXX:-c++} -E -include "$1" -x c++ /dev/null >/dev/null 2>&1 ;;
        *.h) ${CC:-cc} -E -include "$1" -x c /dev/null >/dev/null 2>&1 ;;
        *.hpp) ${CXX:-c++} -E -include "$1" -x c++ /dev/null >/dev/null 2>&1 ;;
        postgresql) command -v initdb >/dev/null 2>&1 || ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1 ;;
        *) command -v "$1" >/dev/null 2>&1 || [ -x "$tools/bin/$1" ] ;;
    esac
}

install() {
    # Chromium's recommended packages would pull in much of a desktop environment.
    [ "$1" != chromium ] || set -- --no-install-recommends chromium fonts-dejavu-core
    DEBIAN_FRONTEND=noninteractive apt-get install -qq -y "$@" >/dev/null
}

# Unpacks a package and its missing dependencies without root privileges.
unpack() {
    package=$1
    mkdir -p "$tools/packages" "$tools/root"
    cd "$tools/packages"
    # shellcheck disable=SC2046 # Word splitting is intended.
    apt-get download -q $(apt-get install --simulate -qq "$package" | sed -n 's/^Inst \([^ ]*\).*/\1/p')
    for file in ./*.deb; do
        dpkg -x "$file" "$tools/root"
    done
    cd "$root"
}

# Installs a package from conda-forge, because Debian 12 lacks Valkey and its packages for similar servers start a
# service. Arguments: the package name, followed by its executables.
get_from_conda_forge() {
    package=$1
    shift
    if ! command -v micromamba >/dev/null 2>&1; then
        echo "tests/tools.sh: '$package' is missing, and so is micromamba: install one of them" >&2
        exit 1
    fi
    echo "tests/tools.sh: '$package' is missing: installing it from conda-forge"
    micromamba create --quiet --yes --prefix "$tools/$package" --override-channels --channel conda-forge "$package"
    for name in "$@"; do
        ln -sf "../$package/bin/$name" "$tools/bin"
    done
}

for program in "$@"; do
    if is_installed "$program"; then
        continue
    elif [ "$program" = valkey-server ]; then
        get_from_conda_forge valkey-server valkey-server valkey-benchmark valkey-cli
        continue
    elif [ "$program" = etcd ]; then
        get_from_conda_forge etcd etcd
        continue
    elif [ "$program" = actionlint ]; then
        get_from_conda_forge actionlint actionlint
        continue
    elif [ "$program" = promtool ]; then
        # Extract only the binary, because installing the package would start a service.
        (cd "$tools" && { apt-get download -qq prometheus || { apt-get update -qq && apt-get download -qq prometheus; }; } &&
            dpkg -x prometheus_*.deb prometheus && rm prometheus_*.deb && cp prometheus/usr/bin/promtool bin && rm -r prometheus)
        continue
    elif [ "$program" = wasm32 ]; then
        rustup target add wasm32-unknown-unknown
        continue
    elif [ "$program" = rust-src ]; then
        rustup component add rust-src
        continue
    elif [ "$program" = ivy ]; then
        # Ivy has a wheel only for Python 3.10.
        micromamba create --quiet --yes --prefix "$tools/ivy" --override-channels --channel conda-forge python=3.10 pip
        "$tools/ivy/bin/python" -m pip install --quiet --disable-pip-version-check ms-ivy==1.8.26
        continue
    fi

    package=$(package_of "$program")
    if ! command -v apt-get >/dev/null 2>&1; then
        echo "tests/tools.sh: '$program' is missing, and so is apt-get: install '$program'" >&2
        exit 1
    fi

    echo "tests/tools.sh: '$program' is missing: installing the Debian package $package"
    if [ "$(id -u)" = 0 ]; then
        install "$package" 2>/dev/null || { apt-get update -qq && install "$package"; }
    else
        case $program in
            c++ | chromium | postgresql | *.h | *.hpp) echo "tests/tools.sh: only root can install $program (Debian: $package)" >&2; exit 1 ;;
        esac
        [ -n "$(find "$tools/root" -path "*bin/$program" 2>/dev/null)" ] || unpack "$package"
        libraries=$(find "$tools/root" -type d -path '*lib/*-linux-gnu*' | tr '\n' ':')
        real=$(find "$tools/root" \( -type f -o -type l \) -path "*bin/$program" | head -n 1)
        [ -n "$real" ] || { echo "tests/tools.sh: $package does not contain $program" >&2; exit 1; }
        printf '#!/bin/sh\nLD_LIBRARY_PATH=%s${LD_LIBRARY_PATH-} exec %s "$@"\n' "$libraries" "$real" \
            >"$tools/bin/$program"
        chmod +x "$tools/bin/$program"
        "$tools/bin/$program" --version >/dev/null || { rm "$tools/bin/$program"; exit 1; }
    fi
done
