name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The tests need Debian's packages, and root with mounts, tracing and namespaces. The image brings rustup.
    container:
      image: rust:1.100.1-bookworm
      options: >-
        --privileged --init --volume /dev:/dev
        --volume /usr/local/lib/android:/unused/android --volume /usr/share/dotnet:/unused/dotnet
    steps:
      # The runner guarantees 14 GB, and a run needs 15.
      - name: Free disk space
        run: find /unused -mindepth 2 -delete
      - name: Allow the user namespaces that the tests of the image need
        run: echo 0 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: .ci/run
