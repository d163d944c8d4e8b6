# Runs the README's test command and the extended tier, and looks for advisories about dependencies.
# Untested on GitHub's runners.
name: test
on:
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      # A checkout that is built once needs no incremental compilation, which takes 12 GB of disk.
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # A runner promises only 14 GB, and kubelet evicts pods from a disk that is almost full.
      - name: Free disk space
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet /usr/share/swift /opt/hostedtoolcache/CodeQL
      # The tests of a full disk mount one in a user namespace, which Ubuntu forbids by default.
      - run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - run: rustup toolchain install
      - run: cargo xtask test
      - run: cargo xtask test --extended

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: conda create --yes --prefix "$RUNNER_TEMP/deny" --override-channels --channel conda-forge 'cargo-deny>=0.19,<0.20'
      - run: |
          "$RUNNER_TEMP/deny/bin/cargo-deny" --locked check advisories
