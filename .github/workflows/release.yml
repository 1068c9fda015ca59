# Publishes the tag vX.Y.Z: images and chart in this repository's GitHub container registry, and packages in a GitHub release.
# The repository variable PACKAGE_MAINTAINER, as `NAME <ADDRESS>`, names the maintainer of the Debian packages.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  advisories:
    uses: ./.github/workflows/advisories.yml

  build:
    runs-on: ubuntu-24.04
    # Two optimised builds, on two processors if the repository is private.
    timeout-minutes: 240
    container: rust:1.100-bookworm
    env:
      MAINTAINER: ${{ vars.PACKAGE_MAINTAINER }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check the tag and the settings
        run: |
          fail() { echo "::error::$1"; exit 1; }
          version=${GITHUB_REF_NAME#v}
          grep -qxF "version = \"$version\"" Cargo.toml || fail "Cargo.toml does not have the version $version."
          grep -qF "## [$version]" CHANGELOG.md || fail "CHANGELOG.md has no section for $version."
          [ -n "$MAINTAINER" ] || fail "Set the repository variable PACKAGE_MAINTAINER to NAME <ADDRESS>."
      - name: Build packages and images
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          export RUSTUP_TOOLCHAIN="$RUST_VERSION"
          apt-get update -qq
          apt-get install -y -qq gcc-aarch64-linux-gnu libc6-dev-arm64-cross
          rustup target add aarch64-unknown-linux-gnu
          url=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME
          build() {
            cargo xtask package --target "$1" --output dist/packages --maintainer "$MAINTAINER" --url "$url"
            mv dist/packages/sorcha.yaml "dist/packages/sorcha-$2.yaml"
            cargo xtask image --target "$1" --output "dist/$2" --programs "target/$1/image"
          }
          build x86_64-unknown-linux-gnu amd64
          build aarch64-unknown-linux-gnu arm64
          rm dist/packages/SHA256SUMS dist/*/*.docker.tar
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist

  clients:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-dotnet@v5
        with:
          dotnet-version: "10.0.x"
      - run: clients/package dist
      - uses: actions/upload-artifact@v4
        with:
          name: clients
          path: dist

  # Only this job may write, and it runs no code of a dependency.
  publish:
    needs: [ci, advisories, build, clients]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: dist
      - uses: actions/download-artifact@v5
        with:
          name: clients
          path: dist/packages
      - name: Log in to the registry
        run: |
          echo "REGISTRY=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_ENV"
          echo "VERSION=${GITHUB_REF_NAME#v}" >>"$GITHUB_ENV"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
      - name: Publish the images
        run: |
          for program in sorcha-peer sorcha-operator sorcha-bridge; do
            image=$REGISTRY/$program:$VERSION
            for architecture in amd64 arm64; do
              skopeo copy "oci-archive:dist/$architecture/$program.oci.tar" "docker://$image-$architecture"
            done
            docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          done
      - name: Publish the chart, with those images as its defaults
        run: |
          charts/prepare-release "$REGISTRY" dist/sorcha-operator
          helm package dist/sorcha-operator --destination dist/packages
          helm push "dist/packages/sorcha-operator-$VERSION.tgz" "oci://$REGISTRY/charts"
      - name: Publish the packages
        run: |
          (cd dist/packages && sha256sum -- *) >dist/SHA256SUMS
          awk -v heading="[$VERSION]" '/^## / { found = $2 == heading; next } found' CHANGELOG.md >dist/notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "$VERSION" --notes-file dist/notes.md dist/packages/* dist/SHA256SUMS
