# A tag vVERSION publishes the image indexes and the charts, and drafts a release.
# hack/RELEASING.md has the steps.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  IMAGE: ${{ vars.RELEASE_IMAGE }} # REGISTRY/REPOSITORY

jobs:
  test:
    uses: ./.github/workflows/test.yml

  kind:
    uses: ./.github/workflows/kind.yml

  govulncheck:
    uses: ./.github/workflows/govulncheck.yml

  # This job runs the compiler and the tools, so it has no right to publish and no secret.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # a release does not use what other workflows have compiled
      # The build fails if the tag is not the version in the source.
      - run: make release VERSION="${GITHUB_REF_NAME#v}" IMG="${IMAGE:?set the variable RELEASE_IMAGE}:${GITHUB_REF_NAME#v}"
        env:
          REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}
      - name: Take the notes from the first section of the changelog
        run: awk '/^## / { section++; next } section == 1' CHANGELOG.md > dist/notes.md
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: dist
          if-no-files-found: error

  publish:
    needs: [test, kind, govulncheck, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write # the release
      packages: write # the image and the charts
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - name: Sign the checksums
        env:
          SIGNING_KEY: ${{ secrets.RELEASE_SIGNING_KEY }}
        run: |
          if [ -z "$SIGNING_KEY" ]; then
            echo "::error::Nothing is published without a signature: set the secret RELEASE_SIGNING_KEY to a private SSH key."
            exit 1
          fi
          (umask 077 && printf '%s\n' "$SIGNING_KEY" > "$RUNNER_TEMP/key")
          ssh-keygen -Y sign -n file -f "$RUNNER_TEMP/key" "${GITHUB_REF_NAME#v}/SHA256SUMS"
          rm "$RUNNER_TEMP/key"
      - name: Push the image indexes
        env:
          TOKEN: ${{ github.token }}
        run: |
          version=${GITHUB_REF_NAME#v}
          echo "$TOKEN" | skopeo login --username "$GITHUB_ACTOR" --password-stdin "${IMAGE%%/*}"
          skopeo copy --all --preserve-digests \
            "oci-archive:$version/raftsman-$version.oci.tar" "docker://$IMAGE:$version"
          skopeo copy --all --preserve-digests \
            "oci-archive:$version/raftsman-etcd-$version.oci.tar" "docker://$IMAGE/etcd:$version"
      # The operator's chart has the name and the tag of the image, so the charts need a path of their own.
      - name: Push the charts
        env:
          TOKEN: ${{ github.token }}
        run: |
          version=${GITHUB_REF_NAME#v}
          echo "$TOKEN" | helm registry login --username "$GITHUB_ACTOR" --password-stdin "${IMAGE%%/*}"
          for chart in raftsman raftcluster; do
            helm push "$version/$chart-$version.tgz" "oci://${IMAGE%/*}/charts"
          done
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --draft \
            --title "$GITHUB_REF_NAME" --notes-file notes.md "${GITHUB_REF_NAME#v}"/*
