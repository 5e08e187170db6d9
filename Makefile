# Build, test and measurement commands. `make help` lists them.
SHELL       := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

VERSION ?= $(shell sed -n 's/^appVersion: *"\{0,1\}\([^"]*\)"\{0,1\}$$/\1/p' charts/raftsman/Chart.yaml)
IMG     ?= raftsman.dev/raftsman:$(VERSION)
BIN     := $(CURDIR)/bin
DIST    := $(CURDIR)/dist
TOOL    := go tool -modfile=hack/tools/go.mod
CORE    := ./node/...
MODULES := . hack/devcluster hack/e2e
FUZZTIME ?= 10s
# Tests of package node for disks, processes, memory use and start-up time, not for goroutines. Under the race detector they
# would take ten minutes or exceed their time limits, so only `make unit` runs them.
DISKS := FullDisks|OneFullDisk|CompactedLogFreesDiskSpace|RestartsAreNoRollback|RolledBack.*|Copy.*|NewerVolume.*|WritesThroughAnOlderVolume|UnreadAnswers.*|KeptValuesAreBounded|ScansAreBounded|IdleConnectionsLeaveFiles|ClientURLsArePublishedAtEveryStart|WatchALargeDeletion|ClientMemoryOverJSON|UnfinishedRequests|OnlyProposerBuildsResponse|ReplayBuildsNoResponses
# The name of quickstart's development cluster. Several clusters with different names can exist at the same time.
CLUSTER ?= raftsman

# The same settings everywhere (no cgo, no -trimpath) allow checks, tests and programs to share compiled packages.
# Exceptions are the race detector, which needs cgo, and releases and the Dockerfile, which use -trimpath.
export CGO_ENABLED := 0

.PHONY: help
help: ## list the commands
	@grep -hE '^[a-z0-9-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{printf "  %-18s %s\n", $$1, $$2}'

##@ build

.PHONY: build
build: ## build the binary into bin/
	@mkdir -p $(BIN)
	go build -ldflags "-s -w -X main.version=$(VERSION)" -o $(BIN)/raftsman ./cmd/raftsman

.PHONY: image
image: build $(BIN)/devcluster ## make the image IMG from the Dockerfile, without a container engine, as dist/image.tar
	@mkdir -p $(DIST)
	$(BIN)/devcluster image --dockerfile Dockerfile --binary $(BIN)/raftsman --tag $(IMG) --out $(DIST)/image.tar

.PHONY: $(BIN)/devcluster
$(BIN)/devcluster:
	@mkdir -p $(BIN)
	go build -C hack/devcluster -o $@ .

.PHONY: chart
chart: ## lint the Helm chart and pack it into dist/
	hack/scripts/chart.sh $(DIST)

.PHONY: install-manifest
install-manifest: ## render the one-file install with the image IMG into dist/install.yaml
	hack/scripts/manifest.sh $(IMG) $(DIST)/install.yaml

.PHONY: release
release: ## write binary, image IMG, chart, manifest, SBOM and checksums into dist/VERSION; SIGNING_KEY=file signs them with an SSH key
	hack/scripts/release.sh $(VERSION) $(IMG) $(DIST)/$(VERSION)

.PHONY: generate
generate: ## regenerate deepcopy code, CRDs, roles and the chart's copies of them
	hack/scripts/generate.sh

##@ try

.PHONY: quickstart
quickstart: ## start Kubernetes on this machine, install the operator, and write a key; or use another cluster: KUBECONFIG=... IMG=...
	@CLUSTER=$(CLUSTER) IMG=$(IMG) IMG_GIVEN="$(if $(filter file,$(origin IMG)),,yes)" hack/scripts/quickstart.sh

.PHONY: quickstart-down
quickstart-down: ## remove everything that quickstart has created
	@CLUSTER=$(CLUSTER) IMG=$(IMG) hack/scripts/quickstart-down.sh

##@ check

.PHONY: verify
verify: ## check format, vet, lint, import rules, go.mod files and generated files
	hack/scripts/verify.sh

.PHONY: test
test: unit race clients torture devcluster-test e2e ## unit tests, race detector, real clients, faults, development cluster and end-to-end tests; root on Linux

.PHONY: unit
unit: programs ## unit tests of every module, including the operator on a real API server
	@for m in $(MODULES); do [ -f $$m/go.mod ] || continue; echo "== unit tests: $$m"; (cd $$m && go test -timeout 20m ./...); done
	go test -count=1 ./node/sim # run with new seeds, even if the result is cached

.PHONY: programs
programs: $(BIN)/devcluster ## build the programs that tests need: etcd, the Kubernetes control plane, kubectl, Helm, an S3 server
	@for p in etcd etcdctl etcdutl kube-apiserver kube-controller-manager kubectl helm versitygw; do $(BIN)/devcluster tool $$p > /dev/null; done

.PHONY: race
race: ## core packages under the race detector
	CGO_ENABLED=1 go test -race -timeout 30m -skip '^Test($(DISKS))$$' $(CORE)

.PHONY: sim
sim: ## simulate whole clusters with random faults for two minutes; FOR=10m or HOURS=1 for longer, SEED=n to replay one seed with a trace
	go test ./node/sim -count=1 -run TestSim -v -timeout 0 $(if $(SEED),-sim.seed $(SEED),$(if $(HOURS),-sim.hours $(HOURS),-sim.for $(or $(FOR),2m)))

.PHONY: torture
torture: build ## kill real processes, damage their files, make their disks hang and fill up; root on Linux; ALL=yes CYCLES=200 for everything, RUN=log for some, SEED=n, SOAK=10m for greedy clients
	cd hack/e2e && RAFTSMAN_TORTURE=$(BIN)/raftsman go test ./torture -count=1 -v -timeout 60m -run 'TestTorture/$(RUN)' -torture.cycles $(or $(CYCLES),10) $(if $(ALL)$(RUN),-torture.all) $(if $(SEED),-torture.seed $(SEED)) $(if $(SOAK),-torture.soak $(SOAK))

.PHONY: clients
clients: build ## compare etcd and Raftsman with etcdctl, the Go client and a client for Node; RUN=Script for a part, PERF=yes for two more minutes of load
	cd hack/e2e && RAFTSMAN_CLIENTS=$(BIN)/raftsman go test ./clients -count=1 -v -timeout 15m -run 'Test$(RUN)' $(if $(PERF),-clients.perf)

.PHONY: snapshots
snapshots: build ## move a million keys and a random history between etcd and Raftsman by snapshots; KEYS=n, SEED=n; with fewer keys part of `make clients`
	cd hack/e2e && RAFTSMAN_CLIENTS=$(BIN)/raftsman go test ./clients -count=1 -v -timeout 60m -run TestSnapshots -clients.keys $(or $(KEYS),1000000) $(if $(SEED),-clients.seed $(SEED))

.PHONY: devcluster-test
devcluster-test: ## test the development cluster and the quickstart; root on Linux; five minutes
	cd hack/devcluster && DEVCLUSTER_REAL=1 go test -count=1 -v -timeout 40m -run TestReal .
	cd hack/e2e && RAFTSMAN_E2E=1 go test -count=1 -v -timeout 20m -run TestQuickstart .

.PHONY: e2e
e2e: ## end-to-end tests on a development cluster; root on Linux; under ten minutes; ALL=yes for all tests (75 minutes), RUN=name for some, SHARD=1/3 for a part, RESUME=yes for those that have not passed yet; STORE=raftsman to run the API server on Raftsman, KILL=30s to kill its leader; RUN=rotation ROTATE=30m to rotate certificates for that long; RUN=recovery RECOVERIES=50; RUN=backup.latency P99=1.2
	cd hack/e2e && RAFTSMAN_E2E=1 RAFTSMAN_E2E_ALL=$(ALL) RAFTSMAN_E2E_SHARD=$(SHARD) RAFTSMAN_E2E_RESUME=$(RESUME) RAFTSMAN_E2E_STORE=$(STORE) RAFTSMAN_E2E_KILL=$(KILL) RAFTSMAN_E2E_ROTATE=$(ROTATE) RAFTSMAN_E2E_RECOVERIES=$(RECOVERIES) RAFTSMAN_E2E_BACKUP_P99=$(P99) go test -count=1 -v -timeout 150m -run 'TestEndToEnd$(if $(RUN),/(install:|$(RUN)))' .

.PHONY: kubestore
kubestore: ## test a Kubernetes API server on Raftsman while the leader is killed every 30 s; root on Linux; FOR=20m, or OBJECTS=10000 for one round
	cd hack/e2e && RAFTSMAN_KUBESTORE=1 go test ./kubestore -count=1 -v -timeout 0 -run TestKubeStore -kubestore.for $(or $(FOR),$(if $(OBJECTS),0s,20m)) $(if $(OBJECTS),-kubestore.objects $(OBJECTS))

.PHONY: kubestore-migration
kubestore-migration: build ## move a Kubernetes API server from etcd to Raftsman under load, and back by a snapshot; root on Linux; two minutes
	cd hack/e2e && RAFTSMAN_KUBESTORE_MIGRATION=$(BIN)/raftsman go test ./kubestore -count=1 -v -timeout 20m -run TestMigration

.PHONY: scale-test
scale-test: ## measure one operator process with CLUSTERS=100 RaftClusters and simulated members: creation, changes, then IDLE=10m; reports reconcile times, memory and CPU
	go test ./controllers/integration -count=1 -v -timeout 0 -run 'TestManyClusters$$' -scale.p99 1s -scale.clusters $(or $(CLUSTERS),100) -scale.idle $(or $(IDLE),10m)

.PHONY: fuzz-planner
fuzz-planner: ## test the operator's planner with a million random clusters and faults (minutes); N=10000 for fewer, SEED=n to start with a seed
	go test ./controllers/cluster/plan -count=1 -run TestRandomWorlds -v -timeout 60m -plan.worlds $(or $(N),1000000) $(if $(SEED),-plan.seed $(SEED))

.PHONY: mutants
mutants: ## check that the tests detect known bugs, planted one at a time (half an hour)
	go run ./hack/mutants $(MUTANTS_FLAGS)

.PHONY: fuzz
fuzz: ## run every fuzz target for FUZZTIME (default 10s)
	hack/scripts/fuzz.sh $(FUZZTIME)

.PHONY: diff
diff: build $(BIN)/devcluster ## send the same random requests to etcd and to three members, and compare all responses; SEED=n, OPS=n; see hack/e2e/diff/doc.go
	cd hack/e2e && go build -o $(BIN)/diff ./diff
	etcd=$$($(BIN)/devcluster tool etcd); $(BIN)/diff --raftsman $(BIN)/raftsman --etcd $$etcd --out hack/e2e/diff/testdata $(if $(SEED),--seed $(SEED)) $(if $(OPS),--ops $(OPS)) $(DIFF_FLAGS)

.PHONY: diff-scripts
diff-scripts: build ## replay the scripts that once showed a difference from etcd; part of `make unit`
	cd hack/e2e && RAFTSMAN_DIFF=$(BIN)/raftsman go test ./diff -count=1 -v -run TestScripts

.PHONY: bench
bench: build $(BIN)/devcluster ## compare the performance with etcd (half an hour); SMOKE=1 for a minute, BENCH_FLAGS='--rows put' for some rows; see hack/e2e/bench/doc.go
	cd hack/e2e && go build -o $(BIN)/bench ./bench
	etcd=$$($(BIN)/devcluster tool etcd); $(BIN)/bench --raftsman $(BIN)/raftsman --etcd $$etcd $(if $(SMOKE),--quick) $(BENCH_FLAGS)

.PHONY: bench-leases
bench-leases: build $(BIN)/devcluster ## measure how 100,000 leases that expire within a second affect puts, compared with etcd
	cd hack/e2e && go build -o $(BIN)/bench ./bench
	etcd=$$($(BIN)/devcluster tool etcd); $(BIN)/bench leases --raftsman $(BIN)/raftsman --etcd $$etcd $(LEASES_FLAGS)

.PHONY: bench-backup
bench-backup: build $(BIN)/devcluster ## measure backup and restore of 5 GB, compared with etcd; BACKUP_FLAGS='--gigabytes 0.2' for a small store
	cd hack/e2e && go build -o $(BIN)/bench ./bench
	programs=$$(for p in etcd etcdctl etcdutl versitygw; do echo --$$p=$$($(BIN)/devcluster tool $$p); done); $(BIN)/bench backup --raftsman $(BIN)/raftsman $$programs $(BACKUP_FLAGS)

.PHONY: join
join: build ## measure how a member joins a filled store under load; JOIN_FLAGS='--gigabytes 0.3' for a small store
	cd hack/e2e && go build -o $(BIN)/bench ./bench
	$(BIN)/bench join --raftsman $(BIN)/raftsman $(JOIN_FLAGS)

.PHONY: clean
clean: ## remove bin/ and dist/
	rm -rf $(BIN) $(DIST)
