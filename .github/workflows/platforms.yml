# Tries Linux on ARM and macOS every night: under emulation, and from packages on the real processors. `ci.yml` runs all tests on ARM.
name: Platforms

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  emulation:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      # The QEMU of this Debian release can still emulate another page size.
      image: rust:1.100-bookworm
      options: --init
    env:
      XDG_CACHE_HOME: /var/cache
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: tests/other-platforms --psycopg .

  native:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    env:
      POSTGRES_PROGRAMS: /opt/alluvium-tests/postgresql/bin
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.12"
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: tests/setup postgresql
      - name: Build the packages
        run: |
          cargo build --locked --release -p alluvium
          deploy/packages/build target/release/alluvium --local
      - name: Install the wheel and the npm packages
        run: |
          python3 -m venv "$RUNNER_TEMP/python"
          "$RUNNER_TEMP/python/bin/pip" install dist/*.whl -r tests/clients/drivers/requirements.txt
          mkdir "$RUNNER_TEMP/node" "$RUNNER_TEMP/clients"
          npm install --offline --no-audit --prefix "$RUNNER_TEMP/node" "$PWD"/dist/*.tgz
          for program in python/bin/alluvium node/node_modules/.bin/alluvium; do
            "$RUNNER_TEMP/$program" run -- "$POSTGRES_PROGRAMS/psql" -XAtc 'SELECT 6 * 7' | grep -x 42
          done
      # The tests of the fixtures listen on this address, which macOS does not have by default.
      - if: runner.os == 'macOS'
        run: sudo ifconfig lo0 alias 127.0.0.2
      - name: Test the fixtures with the program of the wheel
        working-directory: tests/clients/fixtures
        run: |
          export ALLUVIUM_BINARY=$RUNNER_TEMP/python/bin/alluvium NODE_CLIENTS=$RUNNER_TEMP/clients
          cp ../node/package.json "$NODE_CLIENTS"
          npm install --ignore-scripts --no-audit --prefix "$NODE_CLIENTS"
          "$RUNNER_TEMP/python/bin/python" -m pytest test_python.py test_plugin.py test_node.py
