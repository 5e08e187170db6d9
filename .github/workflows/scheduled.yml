# Runs all tests and all searches for bugs in full length, each search with new seeds. Many of them need root and
# Debian 12, so they run in a privileged container. hack/lint checks that no test target is missing from the workflows.
#
# A failed job uploads reports.tar.gz, with dist/searches, the logs of the end-to-end tests, and the fuzzers' failing
# inputs. To reproduce the failure, check out the same commit, unpack the file in the repository root, and run the
# command at the end of the report or of the job's log.
name: scheduled

on:
  schedule:
    - cron: "43 1 * * 1-6"
    - cron: "43 1 * * 0" # with the mutants
  workflow_dispatch:

permissions:
  contents: read

jobs:
  make:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        target:
          # The suites of `make test-all`. Each has a job, so that it gets the whole time limit, and runs even if another
          # suite fails.
          - test RAFTSMAN_ALL_SEEDS=1
          - test-integration RAFTSMAN_ALL_SEEDS=1
          - test-tools
          - test-clients
          - test-storage
          - race ALL=yes
          - docs
          - test-clients-extra
          - test-page
          - test-monitoring
          - test-devcluster
          - test-guides RUN=TestReadme
          - test-guides RUN='TestKubeadm$'
          - test-guides RUN=TestKubeadmConversion
          - test-guides RUN='Test(Containers|Systemd|Nginx|Traefik|Space)'
          - test-signer
          - test-root
          - test-kernel
          - test-etcd
          - test-drop-in ROUNDS=200
          - test-upgrade
          - torture ALL=yes
          - hostile FOR=30s SEED=1
          - test-e2e ALL=yes SHARD=1/3
          - test-e2e ALL=yes SHARD=2/3
          - test-e2e ALL=yes SHARD=3/3

          # The other long tests, and the searches.
          - test-integration KUBERNETES=1.30
          - test-snapshots
          - sim FOR=1h
          - sim-members FOR=1h
          - backup-model
          - fuzz-planner
          - diff
          - fuzz FOR=2m
          - hostile
          - partial-failures
          - kubestore SUITE=failover
          - kubestore SUITE=large
          - kubestore SUITE=migration
          - kubestore SUITE=small
          - kubestore SUITE=start
          - kubestore SUITE=tenants
          - bench SUITE=capacity
          - mutants
        # The planted bugs are the same in every run, so once a week is enough.
        exclude:
          - target: ${{ github.event.schedule == '43 1 * * 1-6' && 'mutants' || 'none' }}
    container:
      image: debian:12
      # The development cluster creates control groups, and its containerd cannot keep images on the container's overlay.
      options: --privileged --cgroupns host --volume /var/lib/raftsman-tests:/tmp
    steps:
      - run: |
          apt-get update
          apt-get install --yes --no-install-recommends \
            bzip2 ca-certificates curl g++ git iproute2 libatomic1 make openssh-client procps
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # the upgrade tests build the released commits
      # The workspace belongs to the runner's user, and git rejects the repositories of other users.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # With micromamba, Helm and Kubernetes 1.34 come prebuilt.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # This limit is below the job's, so that a search that hangs still leaves its report.
      - run: make ${{ matrix.target }}
        timeout-minutes: 340
      # The fuzz targets and diff write a failing input into a testdata directory. The files are packed because an
      # artifact does not allow all file names.
      - name: Pack the reports, logs and failing inputs
        if: failure() || cancelled()
        run: |
          git ls-files -z --others -- dist/searches hack/e2e/out '*/testdata/*' |
            tar --create --gzip --file reports.tar.gz --null --files-from -
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v4
        with:
          name: reports of job ${{ strategy.job-index }} # some targets have characters that a name must not have
          path: reports.tar.gz
          overwrite: true # the job may be run again
