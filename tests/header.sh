#!/bin/sh
# Compiles the public headers under every supported C and C++ standard, with warnings as errors. Each test program
# includes one header twice, and nothing else.
set -eu

cd "$(dirname "$0")/.."
warnings="-Wall -Wextra -Wpedantic -Wconversion -Wshadow -Werror"
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
checked=0

compile() {
    compiler=$1 standard=$2 source=$3
    # shellcheck disable=SC2086 # Word splitting is intended.
    $compiler -std="$standard" $warnings -Iinclude -fsyntax-only "$source" ||
        { echo "header.sh: $source does not compile as $standard" >&2; exit 1; }
    checked=$((checked + 1))
}

# alone HEADER EXTENSION: writes a program that includes only this header.
alone() {
    printf '#include <%s>\n#include <%s>\nint main(void);\nint main(void) { return 0; }\n' "${1#include/}" "${1#include/}" >"$directory/alone.$2"
}

for header in include/raft/*.h include/raft/*/*.h; do
    alone "$header" c
    alone "$header" cpp
    for standard in c99 c11 c17 c23 gnu23; do
        compile "${CC:-cc} -Wstrict-prototypes" "$standard" "$directory/alone.c"
    done
    for standard in c++11 c++17 c++20 c++23; do
        compile "${CXX:-c++}" "$standard" "$directory/alone.cpp"
    done
done
for header in include/raft/*.hpp include/raft/unstable/*.hpp; do
    alone "$header" cpp
    compile "${CXX:-c++}" c++17 "$directory/alone.cpp"
    sed -n 1p "$directory/alone.cpp" >>"$directory/all.cpp"
done
for standard in c++17 c++20 c++23 c++26; do
    compile "${CXX:-c++}" "$standard" "$directory/all.cpp"
    compile "${CXX:-c++} -fno-exceptions -fno-rtti" "$standard" "$directory/all.cpp"
done

# An older standard produces one explanation, instead of hundreds of errors.
for header in include/raft/*.hpp include/raft/unstable/*.hpp; do
    alone "$header" cpp
    ${CXX:-c++} -std=c++14 -Iinclude -fsyntax-only "$directory/alone.cpp" 2>"$directory/errors" || true
    if ! grep -m 1 'error:' "$directory/errors" | grep -q 'requires C++17' || [ "$(wc -l <"$directory/errors")" -gt 30 ]; then
        echo "header.sh: $header does not explain that it requires C++17" >&2
        exit 1
    fi
    checked=$((checked + 1))
done

# Stable headers must not include unstable headers.
if grep -l '#include .*unstable/' include/raft/*.h* include/raft/detail/*; then exit 1; fi

# Rust binding generators turn indented examples into Rust doctests, so examples must be fenced.
awk '/\* ```/ { code = !code } /\/\*\*/, /\*\// { if (!code && /^ *\*     [^ ]/) { print FILENAME ":" NR ": " $0; bad = 1 } } END { exit bad }' \
    include/raft/*.h include/raft/*/*.h || { echo "header.sh: examples in comments must be fenced with \`\`\`" >&2; exit 1; }
checked=$((checked + 1))
echo "standalone C and C++ headers: $checked passed, 0 failed"
