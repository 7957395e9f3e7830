#!/bin/sh
# Compiles the public headers in every supported language standard of C and C++, with warnings as errors. The test
# programs include nothing else, and include the header twice.
set -eu

cd "$(dirname "$0")/.."
warnings="-Wall -Wextra -Wpedantic -Wconversion -Wshadow -Werror"
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
checked=0

compile() {
    compiler=$1 standard=$2 source=$3
    # shellcheck disable=SC2086 # The warnings are words.
    $compiler -std="$standard" $warnings -Iinclude -fsyntax-only "$source" ||
        { echo "header.sh: $source does not compile as $standard" >&2; exit 1; }
    checked=$((checked + 1))
}

printf '#include "raft/raft.h"\n#include "raft/raft.h"\nint main(void);\nint main(void) { return 0; }\n' >"$folder/alone.c"
printf '#include "raft/raft.h"\n#include "raft/raft.h"\nint main() { return 0; }\n' >"$folder/alone.cpp"
for standard in c99 c11 c17 c2x gnu17; do
    compile "${CC:-cc} -Wstrict-prototypes" "$standard" "$folder/alone.c"
done
for standard in c++11 c++14 c++17 c++20; do
    compile "${CXX:-c++}" "$standard" "$folder/alone.cpp"
done
sed -e '1s/raft\.h"/coordination.hpp"/' -e '2s/raft\.h"/client.hpp"/' "$folder/alone.cpp" >"$folder/alone-hpp.cpp"
for standard in c++17 c++20 c++2b; do
    compile "${CXX:-c++}" "$standard" "$folder/alone-hpp.cpp"
    compile "${CXX:-c++} -fno-exceptions -fno-rtti" "$standard" "$folder/alone-hpp.cpp"
done
# Tools that translate the header for Rust make a test of an indented example, in Rust.
awk '/\* ```/ { code = !code } /\/\*\*/, /\*\// { if (!code && /^ *\*     [^ ]/) { print FILENAME ":" NR ": " $0; bad = 1 } } END { exit bad }' \
    include/raft/raft.h || { echo "header.sh: put examples in comments between lines with \`\`\`" >&2; exit 1; }
checked=$((checked + 1))
echo "include/raft/raft.h and the headers for C++ alone: $checked passed, 0 failed"
