name: Toolchains
description: Installs the versions of Rust and Python that libraft requires.

runs:
  using: composite
  steps:
    - uses: actions/setup-python@v5
      with:
        python-version: "3.15"
    - run: rustup default 1.100
      shell: bash
