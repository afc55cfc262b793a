# Searches with seeds that no earlier run has used, runs the SQL scripts in all forms, and checks the dependencies
# against the advisory database.
# A failure prints its seed: see docs/internals/generated-tests.md and docs/internals/simulation.md.
name: Nightly

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: rust:1.95-bookworm
      options: --init
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: hostile statements
            command: >-
              cargo build --locked --release &&
              cargo run --locked -p alluvium-attacks -- hostile --binary target/release/alluvium --from "$SEED" --seconds 3600 --memory-mib 1024
          - name: tripwires
            command: >-
              tests/setup && ALLUVIUM_TRIPWIRES_SEED=$SEED ALLUVIUM_TRIPWIRES_SECONDS=3600
              cargo test --locked --release --test program tripwires::no_generated -- --nocapture
          - name: differential test
            command: >-
              tests/setup && ALLUVIUM_DIFFERENTIAL_SEED=$SEED ALLUVIUM_DIFFERENTIAL_SECONDS=3600
              cargo test --locked --test program differential::statements -- --nocapture
          - name: oracle of work
            command: >-
              tests/setup && ALLUVIUM_WORK_SEED=$SEED ALLUVIUM_WORK_SECONDS=3600
              cargo test --locked --release --test program work_oracle::queries -- --nocapture
          - name: forms of queries
            command: ALLUVIUM_FORMS=all cargo test --locked --test program query_forms -- --nocapture
          - name: oracle of locks
            command: >-
              tests/setup && ALLUVIUM_SCHEDULES_SEED=$SEED ALLUVIUM_SCHEDULES_SEEDS=20000
              cargo test --locked --release --test program lock_oracle:: -- --nocapture
          - name: fuzz targets
            command: >-
              ALLUVIUM_FUZZ_SEED=$SEED ALLUVIUM_FUZZ_SECONDS=600
              cargo test --locked --test program fuzz:: -- --nocapture
          - name: libFuzzer
            command: |
              cargo install --locked cargo-fuzz
              cp Cargo.lock tests/fuzz/libfuzzer/
              ALLUVIUM_FUZZ_EXPORT=tests/fuzz/libfuzzer/corpus cargo test --locked --test program fuzz::
              for target in $(cargo fuzz list --fuzz-dir tests/fuzz/libfuzzer); do cargo fuzz run --fuzz-dir tests/fuzz/libfuzzer --dev -s none "$target" -- -max_total_time=600; done
          - name: simulator
            command: cargo run --locked --profile sim -p alluvium-sim -- --seeds 20000 --from "$SEED" --jobs 4
          - name: SQL in the simulator
            command: cargo run --locked --profile sim -p alluvium-sim -- --sql --seeds 5000 --from "$SEED" --jobs 4
          - name: schema changes in the simulator
            command: cargo run --locked --profile sim -p alluvium-sim -- --schema-changes --seeds 3000 --from "$SEED" --jobs 4
          - name: the gateway in the simulator
            command: cargo run --locked --profile sim -p alluvium-sim -- --gateway --seeds 10000 --from "$SEED" --jobs 4
          - name: SQL scripts through a gateway
            command: ALLUVIUM_GATEWAY_SCRIPTS=all cargo test --locked --test program through_a_gateway
          - name: SQL scripts with forwarding
            command: ALLUVIUM_FORWARDED_SCRIPTS=all cargo test --locked --test program when_forwarded
    env:
      CARGO_INCREMENTAL: "0"
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: echo "SEED=$((GITHUB_RUN_NUMBER * 1000000000))" | tee -a "$GITHUB_ENV"
      - run: ${{ matrix.command }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: inputs of ${{ matrix.name }}
          path: tests/fuzz/libfuzzer/artifacts
          if-no-files-found: ignore

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo install --locked cargo-deny
      - run: cargo deny check
