# Pushes the images and charts of a version tag to GitHub's registry. Untested.
name: release
on:
  push:
    tags: ["v*"]

permissions:
  contents: read
  packages: write

jobs:
  push:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - run: sudo apt-get update && sudo apt-get install --yes gcc-aarch64-linux-gnu libc6-dev-arm64-cross
      # Installs the toolchain of rust-toolchain.toml, which `rustup target` does not do.
      - run: rustup toolchain install
      - run: rustup target add aarch64-unknown-linux-gnu
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
        env:
          TOKEN: ${{ secrets.GITHUB_TOKEN }}
      # Names of images are in lower case.
      - run: cargo xtask images --push "ghcr.io/${GITHUB_REPOSITORY,,}"
