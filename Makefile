# Build, test and measurement commands. `make help` lists the everyday ones; CONTRIBUTING.md has the others, and options.
SHELL       := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
# Many tests measure time, and Go already uses all cores.
.NOTPARALLEL:

VERSION := $(shell sed -n 's/^const Version = "\(.*\)"$$/\1/p' cmd/internal/release/release.go)
IMG     ?= localhost/raftsman:$(VERSION)
# No cluster can pull the default, so whatever is installed elsewhere needs an image that the user has named.
GIVEN_IMG := $(if $(filter file,$(origin IMG)),,$(IMG))
BIN     := $(CURDIR)/bin
DIST    := $(CURDIR)/dist
FUZZTIME ?= 10s
# The name of quickstart's development cluster. Several clusters with different names can exist at the same time.
CLUSTER ?= raftsman

# Go compiles a package again for each set of settings. The tests of the main module use those of a plain `go test`, and
# so share its compiled packages. Everything else is built without cgo, as the image needs it.
GO_TEST_MAIN := CGO_ENABLED=$(shell go env CGO_ENABLED) go test
export CGO_ENABLED := 0
# `make verify` runs vet. Running it with the tests would analyse all dependencies again.
GO_TEST := go test -vet=off

# The packages of the main module that have tests with a build tag: `integration` for other programs, or `root`.
tagged = $(sort $(dir $(shell grep -rlx --include='*_test.go' '//go:build $1' ./api ./charts ./cmd ./controllers ./node)))
# The packages of the member and the operator that start goroutines.
concurrent = $(sort $(dir $(shell grep -rlE --include='*.go' --exclude='*_test.go' --exclude-dir='*pb' \
	'^[[:space:]]*go [a-z]|\.Go\b' ./node ./controllers)))

# Tests that `make test-integration` leaves to `make test-all`: those for Kubernetes 1.37, and those that need npm or root.
SIGNER_TESTS  := TestSigner|TestTwoSigners
EXTRA_CLIENTS := TestPatroni|TestRabbitMQ|TestNode|TestConnectFromNode|TestConnectFromPython

.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / {printf "\n%s\n", substr($$0, 5)} /^[a-z0-9-]+:.*## / {printf "  %-20s %s\n", $$1, $$2}' Makefile
	@printf '\nCONTRIBUTING.md lists the other targets, and the options of all.\n'

##@ Build

.PHONY: build
build: ## build the store into bin/raftsman
	@mkdir -p $(BIN)
	go build -ldflags "-s -w" -o $(BIN)/raftsman ./cmd/raftsman

.PHONY: plugin
plugin: ## build the kubectl plugin into bin/
	@mkdir -p $(BIN)
	go build -ldflags "-s -w" -o $(BIN)/kubectl-raft ./cmd/kubectl-raft

.PHONY: image
image: $(BIN)/devcluster ## write the image to dist/image.tar, without a container engine
	@mkdir -p $(DIST)
	go build -ldflags "-s -w" -o $(BIN)/ ./cmd/raftsman ./cmd/raftsman-operator
	etcdctl=$$($(BIN)/devcluster tool etcdctl) && \
		$(BIN)/devcluster image --dockerfile Dockerfile --tag $(IMG) --out $(DIST)/image.tar \
			--binary /out/raftsman=$(BIN)/raftsman --binary /out/raftsman-operator=$(BIN)/raftsman-operator \
			--binary /out/etcdctl="$$etcdctl"

.PHONY: $(BIN)/devcluster
$(BIN)/devcluster:
	@mkdir -p $(BIN)
	go build -C hack/devcluster -o $@ .

.PHONY: chart
chart:
	hack/scripts/chart.sh $(DIST)

.PHONY: install-manifest
install-manifest:
	hack/scripts/manifest.sh "$(GIVEN_IMG)" $(DIST)/install.yaml

.PHONY: release
release:
	hack/scripts/release.sh $(VERSION) "$(GIVEN_IMG)" "$(REPOSITORY_URL)" $(DIST)/$(VERSION)

.PHONY: generate
generate: ## regenerate deepcopy code, CRDs, roles, dashboards and the references in docs/
	hack/scripts/generate.sh

.PHONY: docs
docs: ## check the links in docs/, and build the site into dist/docs; needs npm
	hack/scripts/docs.sh $(if $(SERVE),--serve)

.PHONY: screenshots
screenshots: build
	hack/scripts/page.sh screenshots

.PHONY: clean
clean: ## remove bin/ and dist/
	@! ls $(DIST)/*/mode > /dev/null 2>&1 || { echo "dist/ has a quickstart: run make quickstart-down first" >&2; exit 1; }
	rm -rf $(BIN) $(DIST)

##@ Try

.PHONY: quickstart
quickstart: ## start a cluster on this machine, and write and read a key
	@CLUSTER=$(CLUSTER) IMG=$(IMG) IMG_GIVEN=$(GIVEN_IMG) hack/scripts/quickstart.sh

.PHONY: quickstart-down
quickstart-down: ## remove everything that quickstart has created
	@CLUSTER=$(CLUSTER) IMG=$(IMG) hack/scripts/quickstart-down.sh

##@ Check

.PHONY: verify
verify: ## run all static checks: lint, import rules, go.mod files, generated files
	hack/scripts/verify.sh

.PHONY: lint
lint:
	hack/scripts/lint.sh

.PHONY: vulncheck
vulncheck:
	go tool -modfile=hack/tools/govulncheck/go.mod govulncheck ./...

.PHONY: cross
cross:
	hack/scripts/cross.sh

##@ Test

# Go runs one package for each core, but many tests wait for elections and timeouts, and leave their core idle.
.PHONY: test
test: ## run the tests that need only Go
	$(GO_TEST_MAIN) -p $$(($$(getconf _NPROCESSORS_ONLN) + 1)) ./...

.PHONY: test-integration
test-integration: build programs ## run the tests that need other programs: Kubernetes, Helm, etcd, S3
	$(GO_TEST_MAIN) -tags integration -timeout 30m -skip '^($(SIGNER_TESTS))$$' $(call tagged,integration)
	cd hack/devcluster && $(GO_TEST) ./...
	cd hack/stress && RAFTSMAN_DIFF=$(BIN)/raftsman $(GO_TEST) -count=1 ./...
	cd hack/e2e && $(GO_TEST) -count=1 ./...
	$(MAKE) clients

.PHONY: test-e2e
test-e2e: ## run the tests that need root: full disks, the image, a Kubernetes cluster
	@[ "$$(id -u)" = 0 ] || { echo "these tests need root on Linux: run sudo make test-e2e" >&2; exit 1; }
	$(GO_TEST_MAIN) -tags root $(call tagged,root)
	cd hack/devcluster && DEVCLUSTER_REAL=1 $(GO_TEST) -count=1 -timeout 20m -skip TestReal ./...
	$(MAKE) e2e

.PHONY: test-all
test-all: export RAFTSMAN_ALL_SEEDS := 1
test-all: ## run all tests in full length, with all seeds; needs root and about 3 hours
	$(MAKE) test test-integration
	RAFTSMAN_ALL_SEEDS= $(MAKE) race ALL=yes
	$(MAKE) docs clients-extra page-test monitoring devcluster-test signer-test
	hack/upgrade/test.sh
	$(MAKE) torture ALL=yes
	$(MAKE) hostile FOR=30s SEED=1
	$(MAKE) test-e2e ALL=yes

.PHONY: race
race: ## run the race detector on the packages that start goroutines
	CGO_ENABLED=1 $(GO_TEST) -race -timeout 45m \
		$(if $(ALL),-tags integration ./node/... ./controllers/...,$(concurrent))

.PHONY: clients
clients: build
	cd hack/e2e && RAFTSMAN_CLIENTS=$(BIN)/raftsman $(GO_TEST) ./clients -count=1 -v -timeout 15m \
		-run 'Test$(RUN)' -skip '^($(EXTRA_CLIENTS)$(if $(PERF),,|TestPerf))$$' $(if $(PERF),-clients.perf)

.PHONY: programs
programs: $(BIN)/devcluster
	@$(BIN)/devcluster tool etcd etcdctl etcdutl kube-apiserver kube-controller-manager kubectl helm versitygw > /dev/null

.PHONY: clients-extra
clients-extra: build
	cd hack/e2e && RAFTSMAN_CLIENTS=$(BIN)/raftsman $(GO_TEST) ./clients -count=1 -v -timeout 15m \
		-run '$(if $(RUN),Test$(RUN),^($(EXTRA_CLIENTS))$$)'

.PHONY: page-test
page-test: build
	hack/scripts/page.sh test

.PHONY: torture
torture: build
	cd hack/stress && RAFTSMAN_TORTURE=$(BIN)/raftsman go test ./torture -count=1 -v -timeout 60m -run 'TestTorture/$(RUN)' \
		-torture.cycles $(or $(CYCLES),10) $(if $(ALL)$(RUN),-torture.all) \
		$(if $(SEED),-torture.seed $(SEED)) $(if $(SOAK),-torture.soak $(SOAK))

.PHONY: partial-failures
partial-failures: build $(BIN)/devcluster
	command -v ip > /dev/null || { apt-get update -qq && apt-get install -y -qq --no-install-recommends iproute2; }
	etcd=$(if $(filter raftsman,$(SYSTEM)),,$$($(BIN)/devcluster tool etcd)) && cd hack/stress && \
		RAFTSMAN_TORTURE=$(BIN)/raftsman go test ./torture -count=1 -v -timeout 0 -run TestPartialFailures -partial \
		-partial.etcd "$$etcd" -partial.rows '$(value RUN)' -partial.system '$(SYSTEM)' \
		$(if $(PARALLEL),-partial.parallel $(PARALLEL))

.PHONY: monitoring
monitoring: build
	cd hack/e2e && RAFTSMAN_MONITORING=$(BIN)/raftsman $(GO_TEST) ./monitoring -count=1 -v -timeout 15m -run 'Test$(RUN)'

.PHONY: devcluster-test
devcluster-test:
	cd hack/devcluster && DEVCLUSTER_REAL=1 go test -count=1 -v -timeout 40m -run TestReal .
	cd hack/e2e && RAFTSMAN_E2E=1 go test -count=1 -v -timeout 20m -run TestQuickstart .

.PHONY: signer-test
signer-test: $(BIN)/devcluster
	KUBERNETES=1.37 $(BIN)/devcluster tool kube-apiserver > /dev/null
	KUBERNETES=1.37 $(GO_TEST_MAIN) -tags integration ./controllers/integration -count=1 -v -timeout 20m \
		-run '^($(SIGNER_TESTS)|TestAccessWithSecrets)$$'

.PHONY: e2e
e2e:
	cd hack/e2e && RAFTSMAN_E2E=1 RAFTSMAN_E2E_ALL=$(ALL) RAFTSMAN_E2E_SHARD=$(SHARD) RAFTSMAN_E2E_RESUME=$(RESUME) \
		RAFTSMAN_E2E_STORE=$(STORE) RAFTSMAN_E2E_KILL=$(KILL) RAFTSMAN_E2E_ROTATE=$(ROTATE) \
		RAFTSMAN_E2E_RECOVERIES=$(RECOVERIES) RAFTSMAN_E2E_BACKUP_P99=$(P99) \
		$(if $(ALL),KUBERNETES=$(or $(KUBERNETES),1.37)) \
		go test -count=1 -v -timeout 150m -run 'TestEndToEnd$(if $(RUN),/(install:|$(RUN)))' .

##@ Longer runs

.PHONY: sim
sim: ## simulate whole clusters with random faults for two minutes
	$(GO_TEST_MAIN) ./node/sim -count=1 -run TestSim -v -timeout 0 \
		$(if $(SEED),-sim.seed $(SEED),$(if $(HOURS),-sim.hours $(HOURS),-sim.for $(or $(FOR),2m)))

.PHONY: upgrade-test
upgrade-test:
	hack/upgrade/test.sh
	$(MAKE) e2e RUN=upgrade:

.PHONY: backup-model
backup-model:
	$(GO_TEST_MAIN) ./node/backup -count=1 -run TestModel -timeout 0 \
		$(if $(SEED),-v -model.seed $(SEED),-model.seeds $(or $(SEEDS),10000))

.PHONY: fuzz
fuzz:
	hack/scripts/fuzz.sh $(FUZZTIME)

.PHONY: fuzz-planner
fuzz-planner:
	$(GO_TEST_MAIN) ./controllers/cluster/plan -count=1 -run TestRandomWorlds -v -timeout 60m \
		-plan.worlds $(or $(N),1000000) $(if $(SEED),-plan.seed $(SEED))

.PHONY: mutants
mutants:
	KUBERNETES=1.37 go run ./hack/mutants $(MUTANTS_FLAGS)

.PHONY: diff
diff: build $(BIN)/devcluster ## send the same random requests to etcd and Raftsman, and compare responses
	cd hack/stress && go build -o $(BIN)/diff ./diff
	etcd=$$($(BIN)/devcluster tool etcd) && \
		$(BIN)/diff --raftsman $(BIN)/raftsman --etcd $$etcd --out hack/stress/diff/testdata \
		$(if $(SEED),--seed $(SEED)) $(if $(OPS),--ops $(OPS)) $(DIFF_FLAGS)

.PHONY: snapshots
snapshots: build
	cd hack/e2e && RAFTSMAN_CLIENTS=$(BIN)/raftsman go test ./clients -count=1 -v -timeout 60m -run TestSnapshots \
		-clients.keys $(or $(KEYS),1000000) $(if $(SEED),-clients.seed $(SEED))

.PHONY: kubestore
kubestore:
	cd hack/e2e && RAFTSMAN_KUBESTORE=1 go test ./kubestore -count=1 -v -timeout 0 -run TestKubeStore \
		-kubestore.for $(or $(FOR),$(if $(OBJECTS),0s,20m)) $(if $(OBJECTS),-kubestore.objects $(OBJECTS))

.PHONY: kubestore-migration
kubestore-migration: build
	cd hack/e2e && RAFTSMAN_KUBESTORE_MIGRATION=$(BIN)/raftsman go test ./kubestore -count=1 -v -timeout 20m -run TestMigration

.PHONY: kubestore-start
kubestore-start: build
	cd hack/e2e && RAFTSMAN_KUBESTORE_START=$(BIN)/raftsman go test ./kubestore -count=1 -v -timeout 30m -run TestLargeStart

.PHONY: kubestore-tenants
kubestore-tenants: build
	cd hack/e2e && RAFTSMAN_KUBESTORE_TENANTS=$(BIN)/raftsman $(GO_TEST) ./kubestore -count=1 -v -run TestTenants

.PHONY: hostile
hostile: build
	cd hack/stress && go build -o $(BIN)/hostile ./hostile
	$(BIN)/hostile --raftsman $(BIN)/raftsman --for $(or $(FOR),20m) $(if $(SEED),--seed $(SEED)) \
		$(if $(RUN),--verbose --only '$(RUN)')

.PHONY: capacity
capacity: build
	cd hack/stress && go build -o $(BIN)/capacity ./capacity
	$(BIN)/capacity --raftsman $(BIN)/raftsman --rows '$(RUN)' $(CAPACITY_FLAGS)

.PHONY: bench
bench: build $(BIN)/devcluster ## compare throughput, latency and CPU time with etcd
	cd hack/stress && go build -o $(BIN)/bench ./bench
	etcd=$$($(BIN)/devcluster tool etcd) && \
		$(BIN)/bench --raftsman $(BIN)/raftsman --etcd $$etcd $(if $(SMOKE),--quick) $(BENCH_FLAGS)

.PHONY: bench-kube
bench-kube: build $(BIN)/devcluster
	cd hack/stress && go build -o $(BIN)/bench ./bench
	programs=$$(for p in etcd etcdctl etcdutl; do echo --$$p=$$($(BIN)/devcluster tool $$p); done) && \
		$(BIN)/bench kube --raftsman $(BIN)/raftsman $$programs --plots $(BIN)/plots \
			--size $(or $(SIZE),full) $(if $(ENCRYPTED),--encrypted) $(KUBE_FLAGS)

.PHONY: bench-growth
bench-growth: build
	cd hack/stress && go build -o $(BIN)/bench ./bench
	$(BIN)/bench growth --raftsman $(BIN)/raftsman $(GROWTH_FLAGS)

.PHONY: bench-keys
bench-keys:
	go test ./node -run '^$$' -bench ManyKeys -benchtime 1x -timeout 0 -args -keys 500000,$(or $(KEYS),10000000)

.PHONY: scale-test
scale-test:
	$(GO_TEST_MAIN) -tags integration ./controllers/integration -count=1 -v -timeout 0 -run 'TestManyClusters$$' \
		-scale.p99 1s -scale.pod-monitors -scale.clusters $(or $(CLUSTERS),100) -scale.idle $(or $(IDLE),10m)
