name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04, files: "*" }
          # The charts and the npm packages come from the other job.
          - { arch: arm64, runner: ubuntu-24.04-arm, files: "*-linux-arm64.*" }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: rustup toolchain install && rustup component add llvm-tools
      - name: Check that the tag names the version, and that the changelog has it
        run: test "$GITHUB_REF_NAME" = "v$(cargo pkgid flower-node | sed 's/.*[#@]//')" && grep -qx "## ${GITHUB_REF_NAME#v}" CHANGELOG.md
      - uses: sigstore/cosign-installer@v4.1.4
      - uses: imjasonh/setup-crane@v0.7
      - name: Name this repository in the npm packages, as trusted publishing requires
        run: |
          for folder in node/sdk node/sdk/client node/sdk/auth; do
            npm pkg set --prefix "$folder" repository.type=git "repository.directory=$folder" \
              "repository.url=git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
          done
      # The training runs of the optimization profile and the local Kubernetes need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo e2e dist
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" cargo e2e test --require-kubernetes --dist target/dist release-
        if: matrix.arch == 'amd64'
      - name: Run the arm64 images in Docker, because the local Kubernetes needs amd64
        if: matrix.arch == 'arm64'
        run: |
          version=${GITHUB_REF_NAME#v}
          for image in flower flower-operator; do
            docker load --input "target/dist/$image-image-$version-linux-arm64.tar"
            test "$(docker run --rm "flowerdb.dev/$image:$version" --version)" = "$image $version"
          done
          tar -xzf "target/dist/flower-$version-linux-arm64.tar.gz" --strip-components=1 -C "$RUNNER_TEMP"
          e2e/suites/packaging/smoke "$PWD/docs/examples/counter.js" "$RUNNER_TEMP/flower"
      - uses: actions/upload-artifact@v7
        with:
          name: dist-${{ matrix.arch }}
          path: target/dist/${{ matrix.files }}
          if-no-files-found: error

  publish:
    needs: build
    runs-on: ubuntu-24.04
    environment: release
    permissions:
      contents: write
      packages: write
      # For keyless signatures and npm's trusted publishing.
      id-token: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: dist-*
          merge-multiple: true
          path: target/dist
      - run: sha256sum -- *-linux-arm64.* >>SHA256SUMS
        working-directory: target/dist
      - uses: sigstore/cosign-installer@v4.1.4
      - uses: imjasonh/setup-crane@v0.7
      - uses: azure/setup-helm@v5
        with:
          version: v4.3.3
      - uses: actions/setup-node@v7
        with:
          # Trusted publishing needs npm 11.5.1 or later.
          node-version: 26
          registry-url: https://registry.npmjs.org
      - name: Push and sign the images, the charts and the npm packages
        run: |
          crane auth login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          e2e/suites/packaging/publish target/dist "ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
        env:
          GH_TOKEN: ${{ github.token }}
      - name: Draft the release with this version's section of the changelog
        run: |
          awk -v version="${GITHUB_REF_NAME#v}" '$1 == "##" { found = $2 == version; next } found' CHANGELOG.md |
            sed "s,](docs/,]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs/,g" >notes.md
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file notes.md target/dist/*
        env:
          GH_TOKEN: ${{ github.token }}
