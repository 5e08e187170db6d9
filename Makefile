# Build, test and measurement commands. `make help` lists them all.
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
# The name of quickstart's development cluster. Several clusters with different names can exist at the same time.
CLUSTER ?= raftsman

# Go compiles a package again for each set of settings. So the quickstart, the tests and the image all use the settings
# of the Dockerfile: no cgo, no paths of this machine, and no debugging information, which takes an eighth of the
# compiler's time and which the linker would drop. Only the race detector turns cgo on.
export CGO_ENABLED := 0
BUILD_FLAGS := -trimpath -gcflags=all=-dwarf=false
# The variable replaces the flags of `go env -w`, so it repeats them. A sub-make must not add ours a second time.
override export GOFLAGS := $(filter-out $(BUILD_FLAGS),$(or $(GOFLAGS),$(shell go env GOFLAGS))) $(BUILD_FLAGS)
# `make verify` runs vet. Running it with the tests would analyse all dependencies again.
GO_TEST := go test -vet=off

# RUN selects a variant or some tests of the target that the user has named, and means something else to each target.
# So it must not reach a sub-make: `make e2e RUN=release:` runs `make release`. The options of `make help` do,
# in the environment.
unexport RUN
MAKEOVERRIDES :=
# RUN inside single quotes of the shell. Names of tests may have apostrophes.
quoted_run = $(subst ','\'',$(value RUN))

# $(search) COMMAND runs a search for bugs. After a failure it keeps the output, and says how to replay it.
search = $(CURDIR)/hack/scripts/search.sh $(DIST)/searches/$@ $(call quote,make $@ $(given_options))
quote = '$(subst ','\'',$(1))'
search_options := SEED RUN FOR HOURS SEEDS N OPS FLAGS ALL CYCLES SOAK SYSTEM TRIALS PARALLEL RECORD
given_options = $(strip $(foreach o,$(search_options),$(if $(value $(o)),$(o)=$(call quote,$(value $(o))))))
# One seed determines each of these searches. It is drawn here, so that it is known however the search ends.
fuzz-planner diff torture hostile: override SEED := $(or $(SEED),$(shell echo $$((RANDOM * 32768 + RANDOM + 1))))

# The packages of the member and the operator that start goroutines.
concurrent = $(sort $(dir $(shell grep -rlE --include='*.go' --exclude='*_test.go' --exclude-dir='*pb' \
	'^[[:space:]]*go [a-z]|\.Go\b' ./node ./controllers)))

# Tests that `make test-integration` leaves to `make test-all`: those for Kubernetes 1.37, and those that need npm, micromamba
# or root.
SIGNER_TESTS  := TestSigner|TestTwoSigners
EXTRA_CLIENTS := TestPatroni|TestRabbitMQ|TestNode|TestConnectFromNode|TestConnectFromPython|TestPythonWatch|TestRestarts
EXTRA_CLIENTS := $(EXTRA_CLIENTS)|TestServerSideEncryption|TestWatchFailover

# "##@" begins a group. "##" describes a target at the end of its line, and lists its options in the lines above it.
.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / {printf "\n%s\n", substr($$0, 5)} \
		/^## / {options = options sprintf("%22s%s\n", "", substr($$0, 4))} \
		/^[a-z0-9-]+:.*## / {printf "  %-17s %s\n%s", $$1, $$2, options; options = ""}' Makefile
	@printf '\n(root) needs root on Linux. RUN=help describes the variants of verify, suite, kubestore and bench.\n'

##@ Build

.PHONY: build
build: ## build the store into bin/raftsman
	@mkdir -p bin
	go build -ldflags "-s -w" -o bin/raftsman ./cmd/raftsman

## IMG=REPOSITORY:TAG
## RUN=etcd: the variant for kubeadm, to dist/etcd-image.tar
.PHONY: image
image: bin/devcluster ## write the image to dist/image.tar, without a container engine
	@mkdir -p "$(DIST)"
ifeq ($(RUN),)
	go build -ldflags "-s -w" -o bin/ ./cmd/raftsman ./cmd/raftsman-operator
	etcdctl=$$(bin/devcluster tool etcdctl) && \
		bin/devcluster image --dockerfile Dockerfile --tag $(IMG) --out "$(DIST)/image.tar" \
			--binary /out/raftsman=bin/raftsman --binary /out/raftsman-operator=bin/raftsman-operator \
			--binary /out/etcdctl="$$etcdctl"
else ifeq ($(RUN),etcd)
	go build -ldflags "-s -w" -o bin/ ./cmd/raftsman
	etcdctl=$$(bin/devcluster tool etcdctl) && \
		bin/devcluster image --dockerfile Dockerfile --target etcd --out "$(DIST)/etcd-image.tar" \
			--tag $(or $(GIVEN_IMG),localhost/raftsman/etcd:$(VERSION)) \
			--binary /out/raftsman=bin/raftsman --binary /out/etcdctl="$$etcdctl"
else
	@echo 'unknown RUN=$(quoted_run): use RUN=etcd, or no RUN for the ordinary image' >&2; exit 2
endif

.PHONY: bin/devcluster
bin/devcluster:
	@mkdir -p bin
	go build -C hack/devcluster -o ../../$@ .

## IMG=REGISTRY/REPOSITORY:TAG  REPOSITORY_URL=URL  SIGNING_KEY=FILE
## RUN=manifest: only dist/install.yaml, for IMG;  RUN=chart: only the charts
.PHONY: release
release: ## write the files of a release into dist/VERSION
ifeq ($(RUN),)
	hack/scripts/release.sh $(VERSION) "$(GIVEN_IMG)" "$(REPOSITORY_URL)" $(DIST)/$(VERSION)
else ifeq ($(RUN),manifest)
	hack/scripts/manifest.sh "$(GIVEN_IMG)" $(DIST)/install.yaml
else ifeq ($(RUN),chart)
	hack/scripts/chart.sh $(DIST)
else
	@echo 'unknown RUN=$(quoted_run): use RUN=manifest or RUN=chart, or no RUN for a whole release' >&2; exit 2
endif

.PHONY: generate
generate: ## regenerate deepcopy code, CRDs, roles, dashboards and the references in docs/
	hack/scripts/generate.sh

## SERVE=1  REPOSITORY_URL=URL  DOCS_BASE=/raftsman/
.PHONY: docs
docs: ## check the links in docs/, and build the site into dist/docs; needs npm
	hack/scripts/docs.sh $(if $(SERVE),--serve)

.PHONY: clean
clean: ## remove bin/ and dist/
	@! ls $(DIST)/*/mode > /dev/null 2>&1 || { echo "dist/ has a quickstart: run make quickstart-down first" >&2; exit 1; }
	rm -rf $(BIN) $(DIST)

##@ Try

## CLUSTER=NAME  NAMESPACE=NAME  KUBERNETES=1.37
## KUBECONFIG=FILE IMG=REPOSITORY:TAG: use your own Kubernetes
.PHONY: quickstart
quickstart: ## start a cluster on this machine, and write and read a key
	@CLUSTER=$(CLUSTER) IMG=$(IMG) IMG_GIVEN=$(GIVEN_IMG) hack/scripts/quickstart.sh

## with the options of the quickstart
.PHONY: quickstart-down
quickstart-down: ## remove everything that quickstart has created
	@CLUSTER=$(CLUSTER) IMG=$(IMG) hack/scripts/quickstart-down.sh

##@ Test

## RUN=lint|vulncheck|cross
.PHONY: verify
verify: ## run the static checks: lint, import rules, go.mod files, generated files
	@hack/scripts/verify.sh '$(quoted_run)'

# Go runs one package for each core, but many tests wait for elections and timeouts, and leave their core idle.
# With fewer garbage collections the compiler and the linker take a sixth less time, and about 200 MiB more memory.
## GOFLAGS=-count=1: also repeat the tests whose results Go has cached
.PHONY: test
test: ## run the tests that need only Go
	GOGC=400 $(GO_TEST) -p $$(($$(getconf _NPROCESSORS_ONLN) + 1)) ./...

## KUBERNETES=1.37
.PHONY: test-integration
test-integration: build bin/devcluster ## run the tests of large volumes, and with Kubernetes, Helm, etcd and S3
	@$(BIN)/devcluster tool etcd etcdctl etcdutl kube-apiserver kube-controller-manager kubectl helm versitygw > /dev/null
	hack/scripts/test-tagged.sh integration -timeout 30m -skip '^($(SIGNER_TESTS))$$'
	cd hack/devcluster && $(GO_TEST) ./...
	cd hack/e2e && RAFTSMAN_DIFF=$(BIN)/raftsman $(GO_TEST) -count=1 ./...
	$(MAKE) suite RUN=clients
	$(MAKE) suite RUN=storage

## with the options of e2e
.PHONY: test-e2e
test-e2e: ## run the tests that need root: full disks, Docker, systemd, a Kubernetes cluster
	@[ "$$(id -u)" = 0 ] || { echo "these tests need root on Linux: run sudo make test-e2e" >&2; exit 1; }
	hack/scripts/test-tagged.sh root
	cd hack/devcluster && $(GO_TEST) -count=1 ./internal/...
	$(MAKE) suite RUN=guides ONLY='(Containers|Systemd|Nginx|Space)'
	$(MAKE) suite RUN=etcd ONLY=$(if $(ALL),,short)
	$(MAKE) e2e RUN='$(quoted_run)'

.PHONY: test-all
test-all: export RAFTSMAN_ALL_SEEDS := 1
test-all: ## run all tests in full length, with all seeds; needs root and about 3 hours
	$(MAKE) test test-integration
	RAFTSMAN_ALL_SEEDS= $(MAKE) race ALL=yes
	$(MAKE) docs
	$(MAKE) suite RUN=clients-extra
	$(MAKE) suite RUN=page
	$(MAKE) suite RUN=monitoring
	$(MAKE) suite RUN=devcluster
	$(MAKE) suite RUN=guides ONLY=Readme
	$(MAKE) suite RUN=guides ONLY=Kubeadm
	$(MAKE) suite RUN=signer
	hack/upgrade/test.sh
	$(MAKE) torture ALL=yes
	$(MAKE) hostile FOR=30s SEED=1
	$(MAKE) test-e2e ALL=yes

# Each package gets one processor. With more, two timers of a synctest bubble can fire at once, which crashes the race
# detector of Go 1.26 (see package nodetest). It finds races by the order of events, and needs no parallel execution.
## ALL=yes: all of node and controllers, with their integration tests
.PHONY: race
race: ## run the race detector on members and the packages that start goroutines
	CGO_ENABLED=1 $(GO_TEST) -race -cpu 1 -parallel 2 -timeout 45m \
		$(if $(ALL),-tags integration ./node/... ./controllers/...,./node/integration $(concurrent))

## RUN=PATTERN  ALL=yes  KUBERNETES=1.37;  more in hack/e2e/doc.go
.PHONY: e2e
e2e: ## run the short end-to-end scenarios on a development cluster (root)
	cd hack/e2e && RAFTSMAN_E2E=1 RAFTSMAN_E2E_ALL=$(ALL) RAFTSMAN_E2E_SHARD=$(SHARD) RAFTSMAN_E2E_RESUME=$(RESUME) \
		RAFTSMAN_E2E_STORE=$(STORE) RAFTSMAN_E2E_KILL=$(KILL) RAFTSMAN_E2E_ROTATE=$(ROTATE) \
		RAFTSMAN_E2E_RECOVERIES=$(RECOVERIES) RAFTSMAN_E2E_BACKUP_P99=$(P99) RAFTSMAN_E2E_RUN='$(quoted_run)' \
		$(if $(ALL),KUBERNETES=$(or $(KUBERNETES),1.37)) \
		$(GO_TEST) -count=1 -v -timeout 150m -run 'TestEndToEnd$(if $(RUN),/(install:|$(quoted_run)))' .

## RUN=clients|clients-extra|snapshots|monitoring|page|screenshots
## RUN=etcd|storage|guides|devcluster|signer|upgrade|fuzz
.PHONY: suite
suite: ## run one further suite of tests
	@ONLY=$(call quote,$(value ONLY)) SIGNER_TESTS='$(SIGNER_TESTS)' EXTRA_CLIENTS='$(EXTRA_CLIENTS)' \
		hack/scripts/suite.sh '$(quoted_run)'

## RUN=large|migration|start|small|tenants  FOR=5m
.PHONY: kubestore
kubestore: ## run a Kubernetes API server on Raftsman while leaders are killed (root)
	@hack/scripts/kubestore.sh '$(quoted_run)'

##@ Search for bugs (SEED=N repeats a run; a failure leaves its report in dist/searches)

## FOR=10m  HOURS=1
## RUN=members FOR=20m: members and their clients, with faults and restarts
.PHONY: sim
sim: ## simulate whole clusters with random faults for two minutes
ifeq ($(RUN),)
	$(search) $(GO_TEST) ./node/sim -count=1 -run TestSim -v -timeout 0 \
		$(if $(SEED),-sim.seed $(SEED),$(if $(HOURS),-sim.hours $(HOURS),-sim.for $(or $(FOR),2m)))
else ifeq ($(RUN),members)
	RAFTSMAN_SEED=$(SEED) $(search) $(GO_TEST) ./node/integration -count=1 -run '^TestMildFaults$$' -v -timeout 0 \
		$(if $(SEED),,-mild.for $(or $(FOR),2m))
else
	@echo 'unknown RUN=$(quoted_run): use RUN=members, or no RUN for the simulator of the core' >&2; exit 2
endif

## SEEDS=1000
.PHONY: backup-model
backup-model: ## compare backups, the archive and restores with a model, for 10,000 seeds
	$(search) $(GO_TEST) ./node/backup -count=1 -run '^TestModel$$' -timeout 0 \
		$(if $(SEED),-v -model.seed $(SEED),-model.seeds $(or $(SEEDS),10000))

## N=10000
.PHONY: fuzz-planner
fuzz-planner: ## test the operator's planner with a million random clusters and faults
	$(search) $(GO_TEST) ./controllers/cluster/plan -count=1 -run TestRandomWorlds -v -timeout 0 \
		-plan.worlds $(or $(N),1000000) -plan.seed $(SEED)
	$(search) $(GO_TEST) ./cmd/internal/page -count=1 -run TestStatementsAreTrue -v -timeout 0 \
		-plan.worlds $$(($(or $(N),1000000) / 100 + 1)) -plan.seed $(SEED)

## OPS=100000  FLAGS=--help;  OPS=0: only who gets access
.PHONY: diff
diff: build bin/devcluster ## send the same random requests to etcd and Raftsman, and compare responses
	cd hack/e2e && go build -o $(BIN)/diff ./diff
	etcd=$$($(BIN)/devcluster tool etcd) && \
		$(search) $(BIN)/diff --raftsman $(BIN)/raftsman --etcd $$etcd --out hack/e2e/diff/testdata \
		--seed $(SEED) $(if $(OPS),--ops $(OPS)) $(FLAGS)

## RUN=PATTERN  ALL=yes  CYCLES=200  SOAK=10m
.PHONY: torture
torture: build ## kill real members, cut their power, and damage, hang and fill their disks (root)
	cd hack/e2e && RAFTSMAN_TORTURE=$(BIN)/raftsman $(search) $(GO_TEST) ./torture -count=1 -v -timeout 60m \
		-run 'TestTorture/$(quoted_run)' -torture.cycles $(or $(CYCLES),10) $(if $(ALL)$(RUN),-torture.all) \
		-torture.seed $(SEED) $(if $(SOAK),-torture.soak $(SOAK))

## RUN=PATTERN  FOR=1m
.PHONY: hostile
hostile: build ## attack small members with generated requests for 20 minutes (root)
	cd hack/e2e && go build -o $(BIN)/hostile ./hostile
	$(search) $(BIN)/hostile --raftsman $(BIN)/raftsman --for $(or $(FOR),20m) --seed $(SEED) \
		$(if $(RUN),--verbose --only '$(quoted_run)')

##@ Measure

## RUN=small|sizing|kube|growth|capacity|keys|operator  SMOKE=1  FLAGS=--help
## VOLUME=small|standard: on simulated network volumes (root)
.PHONY: bench
bench: ## compare throughput, latency and CPU time with etcd
	@hack/scripts/bench.sh '$(quoted_run)' $(FLAGS)

## RUN=severe|mild|PATTERN  SYSTEM=raftsman  SEED=N  TRIALS=200
## RECORD=all|missing: record the results of etcd
.PHONY: partial-failures
partial-failures: build bin/devcluster ## compare with etcd what clients notice of faults and restarts (root)
	{ command -v ip && command -v haproxy; } > /dev/null || \
		{ apt-get update -qq && apt-get install -y -qq --no-install-recommends iproute2 haproxy; }
	etcd=$(if $(filter raftsman,$(SYSTEM)),,$$($(BIN)/devcluster tool etcd)) && cd hack/e2e && \
		RAFTSMAN_TORTURE=$(BIN)/raftsman $(search) $(GO_TEST) ./torture -count=1 -v -timeout 0 -run TestPartialFailures \
		-partial -partial.etcd "$$etcd" -partial.rows '$(quoted_run)' -partial.system '$(SYSTEM)' \
		$(if $(PARALLEL),-partial.parallel $(PARALLEL)) $(if $(SEED),-torture.seed $(SEED)) \
		$(if $(TRIALS),-partial.trials $(TRIALS)) $(if $(RECORD),-partial.record $(RECORD))

## RUN=node/raft: the bugs with this text in their name or file;  FLAGS=--help
.PHONY: mutants
mutants: ## check that the tests detect known bugs, planted one at a time
	KUBERNETES=1.37 go run ./hack/mutants $(if $(RUN),-only '$(quoted_run)') $(FLAGS)
