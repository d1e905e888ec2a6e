name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - run: rustup toolchain install && rustup component add llvm-tools
      - name: Check that the tag names the version
        run: test "$GITHUB_REF_NAME" = "v$(cargo pkgid flower-node | sed 's/.*[#@]//')"
      # The training runs of the optimization profile and the local Kubernetes need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo e2e dist
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo e2e test --require-kubernetes --dist target/dist release-
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist

  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
