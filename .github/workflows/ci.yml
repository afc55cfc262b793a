# Runs the gate, `.ci/run`, for every pull request and every commit on main.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      # The tests compare with PostgreSQL 15, which is the version of this Debian release.
      image: rust:1.95-bookworm
      # Fault tests mount file systems and create network namespaces. `--init` reaps the processes that they kill.
      options: --privileged --init
    env:
      CARGO_TARGET_DIR: /var/cache/alluvium
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: |
            /usr/local/cargo/registry
            /var/cache/alluvium
          key: gate-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml') }}
          restore-keys: gate-
      - run: .ci/run
