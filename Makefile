# Build, test and measurement commands. `make help` lists them; CONTRIBUTING.md has their options.
SHELL       := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
# Many tests measure time, and Go already uses all cores.
.NOTPARALLEL:

VERSION := $(shell sed -n 's/^var version = "\(.*\)"$$/\1/p' cmd/raftsman/version.go)
IMG     ?= raftsman.dev/raftsman:$(VERSION)
BIN     := $(CURDIR)/bin
DIST    := $(CURDIR)/dist
CORE    := ./node/... ./controllers/...
FUZZTIME ?= 10s
# The name of quickstart's development cluster. Several clusters with different names can exist at the same time.
CLUSTER ?= raftsman

# The same settings everywhere (no cgo, no -trimpath) allow checks, tests and programs to share compiled packages.
# Exceptions are the race detector, which needs cgo, and releases and the Dockerfile, which use -trimpath.
export CGO_ENABLED := 0

# Tests that `make test` leaves to `make test-rest`: those for Kubernetes 1.37, and those that need more than Go.
SIGNER_TESTS  := TestSigner|TestTwoSigners
EXTRA_CLIENTS := TestPatroni|TestRabbitMQ|TestNode
# This test draws new seeds, so `make unit` runs it on its own, without the cache of test results.
SIM_TEST := TestSim
# `make verify` runs vet. Running it with the tests would analyse all dependencies again.
GO_TEST := go test -vet=off

.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / {printf "\n%s\n", substr($$0, 5)} /^[a-z0-9-]+:.*## / {printf "  %-20s %s\n", $$1, $$2}' Makefile
	@printf '\n(root) needs root on Linux. CONTRIBUTING.md, "Options of make", lists the options of each target.\n'

##@ Build

.PHONY: build
build: ## build the binary into bin/
	@mkdir -p $(BIN)
	go build -ldflags "-s -w" -o $(BIN)/raftsman ./cmd/raftsman

.PHONY: plugin
plugin: ## build the kubectl plugin into bin/
	@mkdir -p $(BIN)
	go build -ldflags "-s -w" -o $(BIN)/kubectl-raft ./cmd/kubectl-raft

.PHONY: image
image: build $(BIN)/devcluster ## write the image to dist/image.tar, without a container engine
	@mkdir -p $(DIST)
	$(BIN)/devcluster image --dockerfile Dockerfile --binary $(BIN)/raftsman --tag $(IMG) --out $(DIST)/image.tar

.PHONY: $(BIN)/devcluster
$(BIN)/devcluster:
	@mkdir -p $(BIN)
	go build -C hack/devcluster -o $@ .

.PHONY: chart
chart: ## lint the Helm charts and pack them into dist/
	hack/scripts/chart.sh $(DIST)

.PHONY: install-manifest
install-manifest: ## render the manifest for kubectl into dist/install.yaml
	hack/scripts/manifest.sh $(IMG) $(DIST)/install.yaml

.PHONY: release
release: ## write the files of a release for amd64 and arm64 into dist/VERSION
	hack/scripts/release.sh $(VERSION) $(IMG) $(DIST)/$(VERSION)

.PHONY: generate
generate: ## regenerate deepcopy code, CRDs, roles, dashboards and the references in docs/
	hack/scripts/generate.sh

.PHONY: screenshots
screenshots: build ## take the pictures of the live page in docs/images, and more in dist/
	hack/scripts/page.sh screenshots

.PHONY: clean
clean: ## remove bin/ and dist/
	@! ls $(DIST)/*/mode > /dev/null 2>&1 || { echo "dist/ has a quickstart: run make quickstart-down first" >&2; exit 1; }
	rm -rf $(BIN) $(DIST)

##@ Try

.PHONY: quickstart
quickstart: ## start a cluster on this machine, and write and read a key
	@CLUSTER=$(CLUSTER) IMG=$(IMG) IMG_GIVEN="$(if $(filter file,$(origin IMG)),,yes)" hack/scripts/quickstart.sh

.PHONY: quickstart-down
quickstart-down: ## remove everything that quickstart has created
	@CLUSTER=$(CLUSTER) IMG=$(IMG) hack/scripts/quickstart-down.sh

##@ Check

.PHONY: verify
verify: ## run all static checks: lint, import rules, go.mod files, generated files
	hack/scripts/verify.sh

.PHONY: lint
lint: ## run only the linters: golangci-lint and actionlint
	hack/scripts/lint.sh

.PHONY: vulncheck
vulncheck: ## look for known vulnerabilities in the code that the binary calls
	go tool -modfile=hack/tools/govulncheck/go.mod govulncheck ./...

.PHONY: cross
cross: ## run the arm64 binary under qemu-user, and compile for macOS and Windows
	hack/scripts/cross.sh

##@ Test

.PHONY: test
test: unit clients ## unit and clients; needs only Linux, Go and make

.PHONY: test-all
test-all: test test-rest ## test and test-rest (root)

.PHONY: test-rest
test-rest: ## race, more clients, page, faults, attacks, monitoring, signer and e2e (root)
	$(MAKE) race clients-extra page-test torture monitoring devcluster-test signer-test
	$(MAKE) hostile FOR=30s SEED=1 P99=10s
	$(MAKE) e2e KUBERNETES=1.37

##@ Parts of the tests

.PHONY: unit
unit: programs ## run unit tests, the operator on a real API server, and a short simulation
	$(GO_TEST) -timeout 20m -skip '^($(SIM_TEST)|$(SIGNER_TESTS))$$' ./...
	$(GO_TEST) -count=1 -run '^$(SIM_TEST)$$' ./node/sim
	cd hack/devcluster && $(GO_TEST) -timeout 20m ./...
	cd hack/e2e && $(GO_TEST) -timeout 20m ./...

.PHONY: clients
clients: build ## compare etcd and Raftsman with etcdctl, the Go client and HTTP; backups
	cd hack/e2e && RAFTSMAN_CLIENTS=$(BIN)/raftsman $(GO_TEST) ./clients -count=1 -v -timeout 15m \
		-run 'Test$(RUN)' -skip '^($(EXTRA_CLIENTS)$(if $(PERF),,|TestPerf))$$' $(if $(PERF),-clients.perf)

.PHONY: programs
programs: $(BIN)/devcluster ## put etcd, Kubernetes, Helm and an S3 server into the cache, for the tests
	@$(BIN)/devcluster tool etcd etcdctl etcdutl kube-apiserver kube-controller-manager kubectl helm versitygw > /dev/null

# With -short, randomized tests run fewer seeds. `make unit` runs all of them, at a tenth of the cost.
.PHONY: race
race: ## run the tests of node and controllers under the race detector
	CGO_ENABLED=1 $(GO_TEST) -race -short -timeout 45m $(CORE)

.PHONY: clients-extra
clients-extra: build ## test with a client for Node (needs npm), Patroni and RabbitMQ (root)
	cd hack/e2e && RAFTSMAN_CLIENTS=$(BIN)/raftsman $(GO_TEST) ./clients -count=1 -v -timeout 15m \
		-run '$(if $(RUN),Test$(RUN),^($(EXTRA_CLIENTS))$$)'

.PHONY: page-test
page-test: build ## test the live page in Chromium; as root it installs Chromium and npm
	hack/scripts/page.sh test

.PHONY: torture
torture: build ## kill real members, damage their files, hang and fill their disks (root)
	cd hack/e2e && RAFTSMAN_TORTURE=$(BIN)/raftsman go test ./torture -count=1 -v -timeout 60m -run 'TestTorture/$(RUN)' \
		-torture.cycles $(or $(CYCLES),10) $(if $(ALL)$(RUN),-torture.all) \
		$(if $(SEED),-torture.seed $(SEED)) $(if $(SOAK),-torture.soak $(SOAK))

.PHONY: monitoring
monitoring: build ## test alerts and dashboards with Prometheus and real members (root)
	cd hack/e2e && RAFTSMAN_MONITORING=$(BIN)/raftsman $(GO_TEST) ./monitoring -count=1 -v -timeout 15m -run 'Test$(RUN)'

.PHONY: devcluster-test
devcluster-test: ## test the development cluster and the quickstart (root)
	cd hack/devcluster && DEVCLUSTER_REAL=1 go test -count=1 -v -timeout 40m -run TestReal .
	cd hack/e2e && RAFTSMAN_E2E=1 go test -count=1 -v -timeout 20m -run TestQuickstart .

.PHONY: signer-test
signer-test: $(BIN)/devcluster ## test the signer of Pod certificates on the API server of Kubernetes 1.37
	KUBERNETES=1.37 $(BIN)/devcluster tool kube-apiserver > /dev/null
	KUBERNETES=1.37 $(GO_TEST) ./controllers/integration -count=1 -v -timeout 20m \
		-run '^($(SIGNER_TESTS)|TestAccessWithSecrets)$$'

.PHONY: e2e
e2e: ## run the short end-to-end tests on a development cluster (root)
	cd hack/e2e && RAFTSMAN_E2E=1 RAFTSMAN_E2E_ALL=$(ALL) RAFTSMAN_E2E_SHARD=$(SHARD) RAFTSMAN_E2E_RESUME=$(RESUME) \
		RAFTSMAN_E2E_STORE=$(STORE) RAFTSMAN_E2E_KILL=$(KILL) RAFTSMAN_E2E_ROTATE=$(ROTATE) \
		RAFTSMAN_E2E_RECOVERIES=$(RECOVERIES) RAFTSMAN_E2E_BACKUP_P99=$(P99) \
		$(if $(ALL),KUBERNETES=$(or $(KUBERNETES),1.37)) \
		go test -count=1 -v -timeout 150m -run 'TestEndToEnd$(if $(RUN),/(install:|$(RUN)))' .

##@ Longer tests

.PHONY: sim
sim: ## simulate whole clusters with random faults for two minutes
	go test ./node/sim -count=1 -run TestSim -v -timeout 0 \
		$(if $(SEED),-sim.seed $(SEED),$(if $(HOURS),-sim.hours $(HOURS),-sim.for $(or $(FOR),2m)))

.PHONY: backup-model
backup-model: ## test backups, the archive and restores against a model with 10,000 seeds
	go test ./node/backup -count=1 -run TestModel -timeout 0 \
		$(if $(SEED),-v -model.seed $(SEED),-model.seeds $(or $(SEEDS),10000))

.PHONY: fuzz
fuzz: ## run every fuzz target for ten seconds
	hack/scripts/fuzz.sh $(FUZZTIME)

.PHONY: fuzz-planner
fuzz-planner: ## test the operator's planner with a million random clusters and faults
	go test ./controllers/cluster/plan -count=1 -run TestRandomWorlds -v -timeout 60m \
		-plan.worlds $(or $(N),1000000) $(if $(SEED),-plan.seed $(SEED))

.PHONY: mutants
mutants: ## check that the tests detect known bugs, planted one at a time
	KUBERNETES=1.37 go run ./hack/mutants $(MUTANTS_FLAGS)

.PHONY: diff
diff: build $(BIN)/devcluster ## send the same random requests to etcd and Raftsman, and compare responses
	cd hack/e2e && go build -o $(BIN)/diff ./diff
	etcd=$$($(BIN)/devcluster tool etcd) && \
		$(BIN)/diff --raftsman $(BIN)/raftsman --etcd $$etcd --out hack/e2e/diff/testdata \
		$(if $(SEED),--seed $(SEED)) $(if $(OPS),--ops $(OPS)) $(DIFF_FLAGS)

.PHONY: diff-scripts
diff-scripts: build ## replay the scripts that once showed a difference from etcd
	cd hack/e2e && RAFTSMAN_DIFF=$(BIN)/raftsman go test ./diff -count=1 -v -run TestScripts

.PHONY: snapshots
snapshots: build ## move a million keys between etcd and Raftsman by snapshots
	cd hack/e2e && RAFTSMAN_CLIENTS=$(BIN)/raftsman go test ./clients -count=1 -v -timeout 60m -run TestSnapshots \
		-clients.keys $(or $(KEYS),1000000) $(if $(SEED),-clients.seed $(SEED))

.PHONY: kubestore
kubestore: ## run a Kubernetes API server on Raftsman while leaders are killed (root)
	cd hack/e2e && RAFTSMAN_KUBESTORE=1 go test ./kubestore -count=1 -v -timeout 0 -run TestKubeStore \
		-kubestore.for $(or $(FOR),$(if $(OBJECTS),0s,20m)) $(if $(OBJECTS),-kubestore.objects $(OBJECTS))

.PHONY: kubestore-migration
kubestore-migration: build ## move a Kubernetes API server from etcd to Raftsman and back (root)
	cd hack/e2e && RAFTSMAN_KUBESTORE_MIGRATION=$(BIN)/raftsman go test ./kubestore -count=1 -v -timeout 20m -run TestMigration

.PHONY: kubestore-start
kubestore-start: build ## start an API server with 20,000 Pods and 100 CRDs on small members (root)
	cd hack/e2e && RAFTSMAN_KUBESTORE_START=$(BIN)/raftsman go test ./kubestore -count=1 -v -timeout 30m -run TestLargeStart

.PHONY: kubestore-tenants
kubestore-tenants: build ## run two API servers as tenants of one cluster, set up as by Kamaji
	cd hack/e2e && RAFTSMAN_KUBESTORE_TENANTS=$(BIN)/raftsman $(GO_TEST) ./kubestore -count=1 -v -run TestTenants

.PHONY: hostile
hostile: build ## attack small members with generated requests for 20 minutes (root)
	cd hack/e2e && go build -o $(BIN)/hostile ./hostile
	$(BIN)/hostile --raftsman $(BIN)/raftsman --for $(or $(FOR),20m) $(if $(SEED),--seed $(SEED)) \
		$(if $(P99),--p99 $(P99)) $(if $(RUN),--verbose --only '$(RUN)')

.PHONY: capacity
capacity: build $(BIN)/devcluster ## check that large requests need no more memory than on etcd (root)
	cd hack/e2e && go build -o $(BIN)/capacity ./capacity
	etcd=$$($(BIN)/devcluster tool etcd) && \
		$(BIN)/capacity --raftsman $(BIN)/raftsman --etcd $$etcd --rows '$(RUN)' $(CAPACITY_FLAGS)

##@ Measure

.PHONY: bench
bench: build $(BIN)/devcluster ## compare throughput, latency and CPU time with etcd
	cd hack/e2e && go build -o $(BIN)/bench ./bench
	etcd=$$($(BIN)/devcluster tool etcd) && \
		$(BIN)/bench --raftsman $(BIN)/raftsman --etcd $$etcd $(if $(SMOKE),--quick) $(BENCH_FLAGS)

.PHONY: bench-leases
bench-leases: build $(BIN)/devcluster ## measure puts while 100,000 leases expire, compared with etcd
	cd hack/e2e && go build -o $(BIN)/bench ./bench
	etcd=$$($(BIN)/devcluster tool etcd) && \
		$(BIN)/bench leases --raftsman $(BIN)/raftsman --etcd $$etcd $(LEASES_FLAGS)

.PHONY: bench-kube
bench-kube: build $(BIN)/devcluster ## compare with etcd on the work of a kube-apiserver, with plots
	cd hack/e2e && go build -o $(BIN)/bench ./bench
	programs=$$(for p in etcd etcdctl etcdutl; do echo --$$p=$$($(BIN)/devcluster tool $$p); done) && \
		$(BIN)/bench kube --raftsman $(BIN)/raftsman $$programs --plots $(BIN)/plots \
			--size $(or $(SIZE),full) $(KUBE_FLAGS)

.PHONY: bench-growth
bench-growth: build ## measure one member with up to 20 GB and 10 million keys (root)
	cd hack/e2e && go build -o $(BIN)/bench ./bench
	$(BIN)/bench growth --raftsman $(BIN)/raftsman $(GROWTH_FLAGS)

.PHONY: scale-test
scale-test: ## measure one operator with 100 RaftClusters and simulated members
	go test ./controllers/integration -count=1 -v -timeout 0 -run 'TestManyClusters$$' \
		-scale.p99 1s -scale.pod-monitors -scale.clusters $(or $(CLUSTERS),100) -scale.idle $(or $(IDLE),10m)
