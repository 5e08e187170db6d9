# Runs all tests in full length. They need root and Debian 12, so they run in a privileged container.
name: test-all

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-all:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: debian:12
      # The development cluster creates control groups, and its containerd cannot keep images on the container's overlay.
      options: --privileged --cgroupns host --volume /var/lib/raftsman-tests:/tmp
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends bzip2 ca-certificates curl g++ git make npm
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      # With micromamba, Helm and Kubernetes 1.34 come prebuilt.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: make test-all
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v4
        with:
          name: reports
          path: |
            dist/searches
            hack/e2e/out
          if-no-files-found: ignore
