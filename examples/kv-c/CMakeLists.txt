# Builds the key-value server in C against an installed libraft:
#
#     cmake -S examples/kv-c -B build/cmake -DCMAKE_PREFIX_PATH=/opt/raft
#     cmake --build build/cmake

cmake_minimum_required(VERSION 4.4)
project(kv-c C)

set(LIBRAFT libraft::shared CACHE STRING "libraft::shared or libraft::static")
find_package(libraft 1.0 REQUIRED)

file(GLOB SOURCES CONFIGURE_DEPENDS *.c)
add_executable(kv-c ${SOURCES})
target_compile_definitions(kv-c PRIVATE _POSIX_C_SOURCE=200809L)
set_target_properties(kv-c PROPERTIES C_STANDARD 23 C_STANDARD_REQUIRED ON C_EXTENSIONS OFF)
target_link_libraries(kv-c PRIVATE ${LIBRAFT})
