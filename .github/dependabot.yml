version: 2
updates:
  # These modules change together: three below hack import the main module, and the programs use the versions of
  # its dependencies, so that these are compiled only once.
  - package-ecosystem: gomod
    directories:
      - /
      - /hack/devcluster
      - /hack/devcluster/programs
      - /hack/devcluster/programs/addons
      - /hack/devcluster/programs/kube
      - /hack/e2e
      - /hack/etcdtests
      - /hack/kubestorage
    schedule:
      interval: weekly
    # Update these by hand if `make vulncheck` reports them, or if the reason no longer applies.
    ignore:
      # Versions after 1.8.0 import Apache Arrow, which adds 4 MiB to every member. The smallest cannot spare that.
      - dependency-name: github.com/Azure/azure-sdk-for-go/sdk/storage/azblob
      # It stays at the version that etcd's server requires, because the etcd that the tests compare with is built with
      # the same dependencies. For example, 2.35 no longer forwards the Grpc-Metadata-* headers by default.
      - dependency-name: github.com/grpc-ecosystem/grpc-gateway/v2
      # Version 1 needs the kernel option NETFILTER_NETLINK_GLUE_CT, which minimal kernels lack.
      - dependency-name: sigs.k8s.io/kube-network-policies
    groups:
      kubernetes:
        patterns: ["k8s.io/*", "sigs.k8s.io/*"]
      etcd:
        patterns: ["go.etcd.io/*"]
      others:
        update-types: [minor, patch]

  # Tools. Kubernetes, in hack/devcluster/programs/kube, is updated by hand, together with the list of releases.
  - package-ecosystem: gomod
    directories:
      - /hack/tools
      - /hack/tools/golangci-lint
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

  - package-ecosystem: npm
    directory: /hack/docs
    schedule:
      interval: monthly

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
      - /hack/e2e/images
    schedule:
      interval: weekly
    groups:
      go:
        patterns: ["*"]
