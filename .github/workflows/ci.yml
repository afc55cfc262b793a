# Runs `.ci/run` on x86-64 and on ARM, and lints the Helm chart, for every pull request and every commit on main.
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
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 150
    container:
      # The older peer of the tests is PostgreSQL 15, which is the version of this Debian release.
      image: rust:1.100-bookworm
      # Fault tests mount file systems and create network namespaces. `--init` reaps the processes that they kill.
      options: --privileged --init
    env:
      XDG_CACHE_HOME: /var/cache
      # A runner builds only once, so it has no use for incremental state.
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # `.ci/run` checks the messages of new commits.
          fetch-depth: 0
      - uses: actions/cache@v4
        with:
          path: |
            /usr/local/cargo/registry
            /var/cache/alluvium
          key: gate-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml') }}
          restore-keys: gate-${{ runner.arch }}-
      - run: .ci/run

  chart:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # The runner has Helm. `lint` only reports a template that calls `fail`, so the chart is also rendered.
      - name: Lint the chart with its defaults, and with its optional parts
        run: |
          for values in cache.replicas=0 \
              cache.replicas=1,readPool.autoscaling.enabled=true,monitoring.enabled=true,gateway.service.type=LoadBalancer \
              bundledStore.enabled=false,store.credentials.log=a,store.authority=b,backup.to=s3://c,backup.credentials.control=d,readPool.replicas=1 \
              tls.clients.secretName=a,tls.cluster.secretName=b,tls.clientAuthority.secretName=c,tls.clientAuthority.crl=true,monitoring.enabled=true; do
            options=(deploy/helm/alluvium --kube-version 1.31.0 --set "image.repository=alluvium,$values")
            helm lint --strict "${options[@]}"
            helm template db "${options[@]}" >/dev/null
          done
