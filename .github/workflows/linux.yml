name: Linux

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchains
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: compilers
          create-args: --channel conda-forge gcc=16 gxx=16 cmake=4.4 nodejs=26 openjdk=25
          init-shell: none
      - run: echo "$MAMBA_ROOT_PREFIX/envs/compilers/bin" >> "$GITHUB_PATH"
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: "3.10"
      # Run as root so that the tests can install the tools they need.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run

  test:
    strategy:
      fail-fast: false
      matrix:
        include:
          - {machine: ubuntu-24.04, portable: 1}
          - {machine: ubuntu-24.04-arm, portable: 0}
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 40
    env:
      RAFT_PORTABLE: ${{ matrix.portable }}
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/toolchains
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: compilers
          create-args: --channel conda-forge gcc=16 gxx=16
          init-shell: none
      - run: echo "$MAMBA_ROOT_PREFIX/envs/compilers/bin" >> "$GITHUB_PATH"
      - run: sudo apt-get update && sudo apt-get install --yes strace redis-tools
      - run: make test
      - run: make test-all STEPS=processes

  cross:
    runs-on: ubuntu-24.04
    container: rust:1-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - uses: ./.github/actions/toolchains
      - run: make cross
