# Runs .ci/run, which holds all checks for Linux. Also runs the lint and the default tests alone, and tries the kubectl plugin on macOS.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    # The 90 minutes that .ci/run plans for, the extra minutes, and the caches. GitHub allows 360.
    timeout-minutes: 300
    env:
      # This workflow gates releases, so empty caches should make it slower instead of skipping tests.
      CI_EXTRA_MINUTES: 150
      # For the runner's small disk, and for the 10 GB that the caches of a repository may take.
      CI_INCREMENTAL: 0
    container:
      # Debian, whose packages the tests install, with the oldest supported Rust.
      image: rust:1.100-bookworm
      # The tests make namespaces, mounts and control groups, and leave orphaned processes for init to reap.
      options: --privileged --init
      volumes:
        # The container's root is overlayfs, which cannot hold the overlays of the test node and of the package tests.
        - temporary:/tmp
        - /lib/modules:/lib/modules
        # Software of the runner that the first step deletes.
        - /usr/local/lib/android:/unused/android
        - /usr/local/.ghcup:/unused/haskell
        - /usr/share/dotnet:/unused/dotnet
        - /usr/share/swift:/unused/swift
    steps:
      # GitHub promises only 14 GB of disk, which the builds alone nearly fill.
      - name: Free disk space
        if: runner.environment == 'github-hosted'
        run: |
          find /unused -mindepth 2 -delete
          df -h /tmp
      - name: Prepare the container for the test node
        run: |
          chmod 1777 /tmp
          # Pods reach Services only if bridged traffic passes iptables.
          apt-get update -qq
          apt-get install -y -qq kmod
          modprobe br_netfilter
          # With cgroup v2, only a cgroup without processes can delegate controllers.
          cd /sys/fs/cgroup
          mkdir job
          processes=$(cat cgroup.procs)
          for process in $processes; do
            echo "$process" >job/cgroup.procs || [ ! -d "/proc/$process" ]
          done
          read -r controllers <cgroup.controllers
          for controller in $controllers; do
            echo "+$controller" >cgroup.subtree_control
          done
      - uses: actions/checkout@v5
        with:
          # The tests build earlier releases from their commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-dotnet@v5
        with:
          dotnet-version: "10.0.x"
      # It installs the S3 server, the gateway and mdBook.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          post-cleanup: none
      # Debian's Python is too old for the client library, and the builds of setup-python are for Ubuntu.
      - name: Install Python
        run: |
          micromamba create --yes --channel conda-forge --prefix /opt/python python=3.15 pip
          ln -s /opt/python/bin/python3 /usr/local/bin/python3
      - name: Restore the programs that the tests need
        uses: actions/cache@v4
        with:
          path: ~/.cache/sorcha
          # A cache never changes, and a run may continue an unfinished build, so each run saves its own.
          key: programs-${{ github.run_id }}
          restore-keys: programs-
      - name: Restore compiled dependencies
        uses: actions/cache@v4
        with:
          path: ~/.cache/sorcha-ci
          key: target-${{ hashFiles('Cargo.toml', 'Cargo.lock', '.github/workflows/ci.yml') }}
      - name: Run all checks
        run: |
          # The clone belongs to the runner's user, and the container runs as root.
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          # The image's Rust, instead of the newest one that rust-toolchain.toml asks for.
          export RUSTUP_TOOLCHAIN="$RUST_VERSION"
          XTASK_CLUSTER_STATE=$(mktemp --dry-run)
          export XTASK_CLUSTER_STATE
          # .ci/run would only skip the tests that need these two.
          micromamba --version
          cargo xtask cluster check
          .ci/run

  # Two short jobs, which tell of most mistakes long before the job above ends.
  quick:
    strategy:
      fail-fast: false
      matrix:
        task: [lint, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      RUSTUP_TOOLCHAIN: "1.100"
      CARGO_INCREMENTAL: 0
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt --no-self-update
      - run: cargo xtask ${{ matrix.task }}

  # Only the kubectl plugin is meant to run on macOS.
  macos:
    runs-on: macos-15
    timeout-minutes: 45
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the plugin
        run: |
          rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
          cargo install --locked --path operator --bin kubectl-sorcha --profile light
      - name: Try the plugin without a cluster
        run: |
          kubectl-sorcha --version
          kubectl-sorcha reference | diff - docs/reference/kubectl.md
