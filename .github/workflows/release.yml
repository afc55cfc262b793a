# Builds the binary, the image and the Helm chart for a tag `vVERSION`, and attaches them with their checksums to a draft release.
#
# The image is also pushed if the repository variable IMAGE_REPOSITORY is set, in the form HOST/NAMESPACE/alluvium. That needs the
# secrets REGISTRY_USER and REGISTRY_PASSWORD. The packaged chart then names that image by default.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Check the version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "the tag is $GITHUB_REF_NAME, but Cargo.toml says $version"; exit 1; }
          grep -q "^## $version ([0-9]" CHANGELOG.md || { echo "CHANGELOG.md has no release date for $version"; exit 1; }
          echo "VERSION=$version" >>"$GITHUB_ENV"
      - name: Build the image
        run: |
          docker build -f deploy/Dockerfile -t "alluvium:$VERSION" .
          docker run --rm "alluvium:$VERSION" --version | grep -F "$VERSION"
      - name: Pack the binary and the image
        run: |
          name="alluvium-$VERSION-linux-x86_64"
          mkdir "$name" dist
          docker cp "$(docker create "alluvium:$VERSION"):/alluvium" "$name/"
          cp LICENSE README.md CHANGELOG.md "$name/"
          tar -czf "dist/$name.tar.gz" "$name"
          docker save "alluvium:$VERSION" | gzip >"dist/$name-image.tar.gz"
      - name: Pack the chart
        env:
          IMAGE_REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
        run: |
          cp --recursive --dereference deploy/helm/alluvium chart
          cp LICENSE chart/
          sed -i "s|^  repository: \"\"$|  repository: \"$IMAGE_REPOSITORY\"|" chart/values.yaml
          helm package chart --destination dist
          helm template db "dist/alluvium-$VERSION.tgz" --kube-version 1.31.0 --set image.repository=alluvium | grep -F "alluvium:$VERSION"
      - name: Write the checksums
        working-directory: dist
        run: sha256sum -- *.tar.gz *.tgz >SHA256SUMS
      - name: Push the image
        if: vars.IMAGE_REPOSITORY != ''
        env:
          IMAGE_REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          docker login "${IMAGE_REPOSITORY%%/*}" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_PASSWORD"
          docker tag "alluvium:$VERSION" "$IMAGE_REPOSITORY:$VERSION"
          docker push "$IMAGE_REPOSITORY:$VERSION"
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v version="$VERSION" '/^## / { inside = $2 == version; next } inside' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --title "Alluvium $VERSION" --notes-file notes.md
