# Builds all packages for amd64 and arm64, and tests those that are not containers.
# For a tag such as v1.2.3, it joins both images by an index, and attaches everything to a draft release.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # The OCI image is filled from the packages of Debian 12. Rustup installs the toolchain of rust-toolchain.toml.
    container: rust:1-bookworm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install the tools
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends busybox ca-certificates libgssapi-krb5-2 netcat-openbsd
          # Debian's Python is too old.
          micromamba create --yes --prefix "$RUNNER_TEMP/python" --channel conda-forge "python=$(cat .python-version)" pip
          echo "$RUNNER_TEMP/python/bin" >>"$GITHUB_PATH"
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Compare the tag with the version
        if: github.ref_type == 'tag'
        run: |
          if ! grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml; then
            echo "::error::The tag $GITHUB_REF_NAME differs from the version in Cargo.toml."
            exit 1
          fi
      - name: Build the packages
        run: cargo xtask package
        env:
          DEBEMAIL: ${{ github.repository_owner }}@users.noreply.github.com
      - name: Install the packages, and serve a client
        run: >-
          python3 tests-clients/run.py --complete --only packages,packages-portable
          --ottla-binary "target/$(uname -m)-unknown-linux-gnu/optimized/ottla"
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.runner }}
          path: target/dist
          if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
      - name: Create a draft release
        run: |
          mkdir release
          # Both builds have the same chart and compose file.
          for build in packages-*; do
            (cd "$build" && sha256sum --check --strict SHA256SUMS)
            cp "$build"/* release
          done
          sort --unique packages-*/SHA256SUMS >release/SHA256SUMS
          cd release
          sha256sum --check --strict SHA256SUMS
          index=$(python3 "$GITHUB_WORKSPACE/packaging/join_images.py" ./*-amd64.oci.tar ./*-arm64.oci.tar)
          sha256sum "$index" >>SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Ottla ${GITHUB_REF_NAME#v}" \
            --notes "CHANGELOG.md lists the changes, and docs/install.md says how to install each file." ./*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
