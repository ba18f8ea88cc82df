# Each push to a pull request or to main gets the two commands of the README on each system that examples/guide/building.md names.
# A pull request also gets the short suite with sanitizers and -Werror, and main gets the full suite. The release checks run every week.
# Start the workflow manually to get all of these for a branch.
name: tests

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  readme:
    strategy:
      fail-fast: false
      matrix:
        system: ["ubuntu:22.04", "ubuntu:24.04", "debian:12", "debian:13"]
    runs-on: ubuntu-latest
    timeout-minutes: 30
    container:
      image: ${{ matrix.system }}
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - run: bash cmake/install-toolchain.sh
      - run: bash examples/demo.sh
      - run: bash tests/run.sh

  sanitized:
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    timeout-minutes: 45
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - run: bash cmake/install-toolchain.sh
      - run: bash tests/run.sh sanitized

  all:
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      image: debian:12
      # Tests make network namespaces, and turn off address randomisation for ThreadSanitizer.
      options: --privileged --init
    env:
      CCACHE_DIR: /ccache
      CCACHE_MAXSIZE: 2G
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git zstd
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0 # The linters check the files that were added after the first release.
      # The steps run as root, and git rejects a checkout that another user owns.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@v6
        with:
          path: /ccache
          key: ccache-${{ github.sha }}
          restore-keys: ccache-
      - uses: mamba-org/setup-micromamba@v3
      - run: bash cmake/install-toolchain.sh
      - run: bash tests/run.sh all

  release:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 300
    container:
      # The checks download ARM libraries and an old Asio from the system's Debian mirror, and the cross builds require Catch2 2.
      image: debian:12
      options: --privileged --init
      # buildah's overlay storage can't be on the container's own overlay file system.
      volumes: [/var/lib/containers]
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0 # The upgrade test builds the previous release.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v3
      - run: bash cmake/install-toolchain.sh
      - run: bash tests/release.sh
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: build/packages
