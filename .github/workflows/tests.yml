# Each push to a pull request or to main gets the whole test run. Start the workflow by hand to check the images and packages too.
name: tests

on:
  pull_request:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  all:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      # cmake/install-deps.sh names the packages of Debian 12.
      image: debian:12
      # Tests make network namespaces, and turn off address randomisation for ThreadSanitizer.
      options: --privileged --init
    env:
      CCACHE_DIR: /ccache
      CCACHE_MAXSIZE: 2G
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates git zstd
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/cache@v4
        with:
          path: /ccache
          key: ccache-${{ github.sha }}
          restore-keys: ccache-
      # Without micromamba, the tests that need kube-apiserver, actionlint or the newest dependencies are reported as skipped.
      - run: bash tests/run.sh all

  release:
    if: github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: sudo apt-get update && sudo apt-get install --yes debian-archive-keyring
      - run: sudo bash tests/release.sh
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: build/packages
