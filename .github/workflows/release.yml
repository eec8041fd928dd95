# Publishes the archive, the Debian package, the image and the chart for a tag such as v1.2.3.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/ci.yml

  # Programs that are built on the oldest supported system also run on the newer ones.
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container: debian:12
    timeout-minutes: 60
    env:
      SYNOD_COMMIT: ${{ github.sha }}
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - name: Check that the tag matches the version
        run: grep -F "project(synod VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt
      - run: deploy/archive/build.sh --output build/dist
      - run: deploy/debian/build.sh --output build/dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist-${{ runner.arch }}
          path: build/dist

  image:
    needs: [checks, build]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    permissions:
      contents: read
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v7
      - name: Publish the image of one architecture
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/synod:${GITHUB_REF_NAME#v}-$(dpkg --print-architecture)
          deploy/docker/build.sh --tag "$image"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          docker push "$image"

  publish:
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: dist-*
          merge-multiple: true
          path: build/dist
      - uses: azure/setup-helm@v5
        with:
          version: v4.2.0
      - name: Publish the image and the chart
        run: |
          registry=ghcr.io/${GITHUB_REPOSITORY_OWNER,,} version=${GITHUB_REF_NAME#v}
          sed -i "s,^  repository: synod$,  repository: $registry/synod," deploy/helm/synod/values.yaml
          helm package deploy/helm/synod --version "$version" --destination build/dist
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          docker buildx imagetools create --tag "$registry/synod:$version" \
            "$registry/synod:$version"-{amd64,arm64}
          helm push "build/dist/synod-$version.tgz" "oci://$registry/charts"
      - name: Publish the release
        working-directory: build/dist
        run: |
          sha256sum synod* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md." ./*
