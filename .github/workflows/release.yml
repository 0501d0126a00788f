# Builds the files of a release for a tag vVERSION. It publishes nothing: they are the artifact of the run.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # Debian 12 determines the glibc that the binary needs, and the libraries of the image. Training needs a network
    # namespace.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: packaging/check-tag "$GITHUB_REF_NAME"
      - uses: ./.github/actions/prepare
      - name: Install the tools
        run: |
          apt-get install -y --no-install-recommends binutils iproute2 openssl rpm
          rustup component add llvm-tools
          micromamba create -y -q -p "$PWD/target/tools/mdbook" -c conda-forge "mdbook=0.5"
          mkdir -p target/tools/bin && ln -sf ../mdbook/bin/mdbook target/tools/bin/
      - name: Build the packages and the image
        run: |
          packaging/compile
          packaging/build --binary target/packaged/ashlar --out target/dist
          cp target/packaged/ashlar.profdata target/dist/
      - name: Build the book
        run: |
          docs/build
          tar -C target -czf "target/dist/ashlar-${GITHUB_REF_NAME#v}-book.tar.gz" book
      - name: Complete the checksums
        working-directory: target/dist
        run: |
          sha256sum ashlar.profdata ashlar-*-book.tar.gz >>SHA256SUMS
          sha256sum --check SHA256SUMS
      - uses: actions/upload-artifact@v4
        with:
          name: ashlar-${{ github.ref_name }}
          path: target/dist
          if-no-files-found: error
          compression-level: 0
