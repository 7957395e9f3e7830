# Until these jobs have passed, docs/reference/platforms.md lists these systems as compiled but not yet run.
name: macOS and FreeBSD

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  macos:
    strategy:
      fail-fast: false
      matrix:
        machine: [macos-14, macos-15-intel]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchains
      - run: ulimit -n 10240 && make test-unix library demo

  freebsd:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: vmactions/freebsd-vm@v1
        with:
          release: "14.3"
          usesh: true
          prepare: pkg install -y bash binutils gmake python315 rust
          run: OBJCOPY=/usr/local/bin/objcopy LD=/usr/local/bin/ld gmake PYTHON=python3.15 test-unix library demo
