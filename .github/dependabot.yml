version: 2
updates:
  # These modules change together: the two below hack import the main module.
  - package-ecosystem: gomod
    directories:
      - /
      - /hack/devcluster
      - /hack/e2e
    schedule:
      interval: weekly
    groups:
      kubernetes:
        patterns: ["k8s.io/*", "sigs.k8s.io/*"]
      etcd:
        patterns: ["go.etcd.io/*"]
      others:
        update-types: [minor, patch]

  # Tools, and the programs that the tests run.
  - package-ecosystem: gomod
    directories:
      - /hack/devcluster/programs
      - /hack/tools
      - /hack/tools/*
    schedule:
      interval: monthly
    # A module that only provides a tool counts as an indirect dependency.
    allow:
      - dependency-type: direct
      - dependency-name: github.com/golangci/golangci-lint/v2
      - dependency-name: github.com/rhysd/actionlint
      - dependency-name: golang.org/x/vuln
      - dependency-name: sigs.k8s.io/controller-tools
    groups:
      tools:
        patterns: ["*"]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]

  - package-ecosystem: docker
    directories:
      - /
      - /hack/e2e
    schedule:
      interval: weekly
    groups:
      go:
        patterns: ["*"]
