# Builds the packages, the image and the Helm chart for a tag `vVERSION`, and attaches them with their checksums to a draft release.
#
# Each target is built on its own processor. The images for x86-64 and ARM are also pushed under one tag if the repository variable
# IMAGE_REPOSITORY is set, in the form HOST/NAMESPACE/alluvium. That needs the secrets REGISTRY_USER and REGISTRY_PASSWORD.
# The packaged chart then names that image by default.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The age of a long suite is counted in commits.
          fetch-depth: 0
      - name: Check the record of the long suites
        run: tests/long --status
      - name: Check the dependencies against the advisory database
        run: cargo install --locked cargo-deny && cargo deny check
      - name: Check the version
        id: version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "the tag is $GITHUB_REF_NAME, but Cargo.toml says $version"; exit 1; }
          grep -q "^## $version ([0-9]" CHANGELOG.md || { echo "CHANGELOG.md has no release date for $version"; exit 1; }
          echo "version=$version" >>"$GITHUB_OUTPUT"

  linux:
    needs: checks
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 300
    env:
      VERSION: ${{ needs.checks.outputs.version }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Build the image
        run: |
          docker build -f deploy/Dockerfile -t "alluvium:$VERSION" .
          docker run --rm "alluvium:$VERSION" --version | grep -F "$VERSION"
      # The C headers of the runner's own system are too new for a link against glibc 2.28.
      - name: Build the packages
        run: |
          mkdir dist
          docker run --rm --volume "$PWD:/source" --workdir /source --env CARGO_TARGET_DIR=/target rust:1.100-bookworm bash -euc '
            apt-get update -qq
            apt-get install -y -qq --no-install-recommends npm python3-venv
            deploy/packages/build-binary
            deploy/packages/build /target/release/alluvium'
      - name: Pack the image
        run: docker save "alluvium:$VERSION" | gzip >"dist/alluvium-$VERSION-linux-$(uname -m)-image.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: dist

  macos:
    needs: checks
    runs-on: macos-15
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Build the packages
        run: |
          cargo build --locked --release -p alluvium
          deploy/packages/build target/release/alluvium
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: dist

  release:
    needs: [checks, linux, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    env:
      VERSION: ${{ needs.checks.outputs.version }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          path: built
      # Every target has the same npm launcher, of which one copy remains.
      - name: Collect the packages
        run: |
          mkdir dist
          for folder in built/*; do cp "$folder"/* dist/; done
      - name: Pack the chart
        env:
          IMAGE_REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
        run: |
          cp --recursive --dereference deploy/helm/alluvium chart
          cp LICENSE chart/
          sed -i "s|^  repository: \"\"$|  repository: \"$IMAGE_REPOSITORY\"|" chart/values.yaml
          helm package chart
          # The npm package has the same file name.
          mv "alluvium-$VERSION.tgz" "dist/alluvium-chart-$VERSION.tgz"
          helm template db "dist/alluvium-chart-$VERSION.tgz" --kube-version 1.31.0 --set image.repository=alluvium | grep -F "alluvium:$VERSION"
      - name: Write the checksums
        working-directory: dist
        run: rm -f SHA256SUMS && sha256sum -- *.deb *.tar.gz *.tgz *.whl >SHA256SUMS
      - name: Push the image
        if: vars.IMAGE_REPOSITORY != ''
        env:
          IMAGE_REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          docker login "${IMAGE_REPOSITORY%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_PASSWORD"
          for machine in x86_64 aarch64; do
            docker load --input "dist/alluvium-$VERSION-linux-$machine-image.tar.gz"
            docker tag "alluvium:$VERSION" "$IMAGE_REPOSITORY:$VERSION-$machine"
            docker push "$IMAGE_REPOSITORY:$VERSION-$machine"
          done
          docker buildx imagetools create --tag "$IMAGE_REPOSITORY:$VERSION" "$IMAGE_REPOSITORY:$VERSION"-{x86_64,aarch64}
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v version="$VERSION" '/^## / { inside = $2 == version; next } inside' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --title "Alluvium $VERSION" --notes-file notes.md
