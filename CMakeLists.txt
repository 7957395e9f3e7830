# Builds libraft as part of another CMake project, through FetchContent or add_subdirectory. It defines the same targets
# as find_package(libraft): libraft::shared and libraft::static. See docs/developing/embedding.md.
#
# Cargo does the actual work, and all output goes to the build directory. To work on libraft itself, use the Makefile.
cmake_minimum_required(VERSION 4.4)
project(libraft LANGUAGES NONE)

set(LIBRAFT_PROFILE release CACHE STRING "The Cargo profile for libraft, such as release or dev")
set(LIBRAFT_CARGO_TARGET_DIR "${CMAKE_CURRENT_BINARY_DIR}/cargo" CACHE PATH "Where Cargo builds libraft")

set(alternative "install a prebuilt libraft package and use find_package(libraft)")
if(CMAKE_CROSSCOMPILING)
    message(FATAL_ERROR "libraft cannot be cross-compiled as a subproject. For the target system, ${alternative}.")
endif()

# ---- The Rust toolchain

file(STRINGS Cargo.toml required_rust REGEX "^rust-version")
string(REGEX MATCH "[0-9.]+" required_rust "${required_rust}")

find_program(LIBRAFT_CARGO cargo PATHS "$ENV{CARGO_HOME}/bin" "$ENV{HOME}/.cargo/bin" DOC "The cargo executable")
execute_process(COMMAND "${LIBRAFT_CARGO}" --version
    WORKING_DIRECTORY "${CMAKE_CURRENT_SOURCE_DIR}" OUTPUT_VARIABLE found_rust ERROR_QUIET)
string(REGEX MATCH "[0-9]+[.][0-9]+" found_rust "${found_rust}")

if(NOT found_rust OR found_rust VERSION_LESS required_rust)
    set(problem "${LIBRAFT_CARGO} is version ${found_rust}")
    if(NOT found_rust)
        set(problem "no working cargo was found")
    endif()
    message(FATAL_ERROR "Building libraft requires Rust ${required_rust} or later, but ${problem}. "
        "Install Rust from https://rustup.rs, or set LIBRAFT_CARGO to the path of cargo. "
        "To build without Rust, ${alternative}.")
endif()

# ---- The libraries

get_filename_component(target_directory "${LIBRAFT_CARGO_TARGET_DIR}" ABSOLUTE BASE_DIR "${CMAKE_BINARY_DIR}")
string(REGEX REPLACE "^dev$" debug profile_directory "${LIBRAFT_PROFILE}")
set(built "${target_directory}/${profile_directory}")
set(shared_library "${built}/libraft${CMAKE_SHARED_LIBRARY_SUFFIX}")
set(static_library "${built}/libraft.a")

# The application's flags, such as -fsanitize, must not reach the C code in libraft's dependencies. Cargo cannot use
# make's job server from here, and the remaining variables would change the location of the output.
set(environment "${CMAKE_COMMAND}" -E env)
foreach(variable CFLAGS CPPFLAGS LDFLAGS MAKEFLAGS MFLAGS CARGO_BUILD_TARGET LIBNAME)
    list(APPEND environment "--unset=${variable}")
endforeach()

# This target always runs, because only Cargo knows whether anything has changed.
add_custom_target(libraft_build
    COMMAND ${environment} "${LIBRAFT_CARGO}" build --locked --package raft-ffi --profile "${LIBRAFT_PROFILE}"
        --target-dir "${target_directory}"
    COMMAND ${environment} sh "${CMAKE_CURRENT_SOURCE_DIR}/raft-ffi/install/library.sh" "${built}"
    BYPRODUCTS "${shared_library}" "${static_library}"
    WORKING_DIRECTORY "${CMAKE_CURRENT_SOURCE_DIR}"
    COMMENT "Building libraft with Cargo, which takes several minutes the first time"
    USES_TERMINAL VERBATIM)

add_library(libraft::shared SHARED IMPORTED GLOBAL)
set_target_properties(libraft::shared PROPERTIES IMPORTED_LOCATION "${shared_library}")
if(NOT APPLE)
    file(STRINGS raft-ffi/install/names.sh abi REGEX "^abi=")
    string(REPLACE "abi=" "libraft-engine.so." soname "${abi}")
    set_target_properties(libraft::shared PROPERTIES IMPORTED_SONAME "${soname}")
endif()

add_library(libraft::static STATIC IMPORTED GLOBAL)
set_target_properties(libraft::static PROPERTIES
    IMPORTED_LOCATION "${static_library}"
    INTERFACE_LINK_LIBRARIES "pthread;m;dl")

foreach(library libraft::shared libraft::static)
    set_target_properties(${library} PROPERTIES INTERFACE_INCLUDE_DIRECTORIES "${CMAKE_CURRENT_SOURCE_DIR}/include")
    add_dependencies(${library} libraft_build)
endforeach()
