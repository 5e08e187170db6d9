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
CONTAINER_TOOL ?= docker
# The modules that the static checks cover. The other modules pin the programs of other projects.
MODULES := . hack/devcluster hack/e2e hack/etcdtests hack/kubestorage hack/tools

# Go compiles a package again for each set of settings. So the quickstart, the tests and the image all use the settings
# of the Dockerfile: no cgo, no paths of this machine, and no debugging information, which takes an eighth of the
# compiler's time and which the linker would drop. Only the race detector turns cgo on.
export CGO_ENABLED := 0
BUILD_FLAGS := -trimpath -gcflags=all=-dwarf=false
# The variable replaces the flags of `go env -w`, so it repeats them. A sub-make must not add ours a second time.
override export GOFLAGS := $(filter-out $(BUILD_FLAGS),$(or $(GOFLAGS),$(shell go env GOFLAGS))) $(BUILD_FLAGS)
# `make verify` runs vet. Running it with the tests would analyse all dependencies again.
GO_TEST := go test -vet=off

# RUN filters tests by name, like `go test -run`. The other targets reject it, rather than run for an hour unfiltered.
filterable := test test-integration test-e2e race test-root test-clients test-clients-extra test-storage test-etcd \
	test-drop-in test-guides test-kernel test-monitoring test-page test-tools torture hostile mutants partial-failures
ifeq ($(origin RUN),command line)
ifeq ($(filter $(filterable),$(MAKECMDGOALS)),)
$(error RUN filters tests, and does not apply to `make $(MAKECMDGOALS)`: see `make help`)
endif
endif
# RUN must not reach a sub-make: `make test-e2e RUN=release:` runs `make release`. The other options reach it through
# the environment.
unexport RUN
MAKEOVERRIDES :=
# RUN inside single quotes of the shell. Names of tests may have apostrophes.
quoted_run = $(subst ','\'',$(value RUN))
run_flag = $(if $(value RUN),-run '$(quoted_run)')

# $(search) COMMAND runs a search for bugs. After a failure it keeps the output, and says how to replay it.
search = $(CURDIR)/hack/scripts/search.sh $(DIST)/searches/$@ $(call quote,make $@ $(given_options))
quote = '$(subst ','\'',$(1))'
search_options := SEED RUN FOR HOURS SEEDS N OPS FLAGS ALL SHORT CYCLES ROUNDS SOAK SYSTEM TRIALS PARALLEL RECORD
given_options = $(strip $(foreach o,$(search_options),$(if $(value $(o)),$(o)=$(call quote,$(value $(o))))))
random_seed = $(shell echo $$((RANDOM * 32768 + RANDOM + 1)))
# One seed determines each of these searches. It is drawn here, so that it is known however the search ends.
fuzz-planner diff torture hostile test-drop-in: override SEED := $(or $(SEED),$(random_seed))

# The packages of the member and the operator that start goroutines.
concurrent = $(sort $(dir $(shell grep -rlE --include='*.go' --exclude='*_test.go' --exclude-dir='*pb' \
	'^[[:space:]]*go [a-z]|\.Go\b' ./node ./controllers)))

# The tests of `make test-signer` need Kubernetes 1.37, and the tests of `make test-clients-extra` need npm, micromamba
# or root. The other targets skip them.
SIGNER_TESTS  := TestSigner|TestTwoSigners
EXTRA_CLIENTS := TestPatroni|TestRabbitMQ|TestNode|TestConnectFromNode|TestConnectFromPython|TestPythonWatch|TestRestarts
EXTRA_CLIENTS := $(EXTRA_CLIENTS)|TestServerSideEncryption|TestWatchFailover|TestPythonExamples|TestNodeExamples
suite = SIGNER_TESTS='$(SIGNER_TESTS)' EXTRA_CLIENTS='$(EXTRA_CLIENTS)' hack/scripts/suite.sh

# SHORT=yes reduces the two slowest packages to a sample of their subjects: controllers/integration in
# `make test-integration`, and node/integration in `make race`.
SHORT_OPERATOR := TestInstallManifestIsValid|TestChartOnTheAPIServer|TestSamplesAreValid|TestDocumentedExamples
SHORT_OPERATOR := $(SHORT_OPERATOR)|TestRecipeManifests|TestInvalidSpecsAreRejected|TestEmptySpecGetsDefaults
SHORT_OPERATOR := $(SHORT_OPERATOR)|TestBootstrapReachesReady|TestScaleOutAndInUseJointChanges
SHORT_OPERATOR := $(SHORT_OPERATOR)|TestRollingUpdateReplacesLeaderLast|TestDeletionFollowsRetentionPolicy
SHORT_OPERATOR := $(SHORT_OPERATOR)|TestBackupCanBeRestoredByName|TestScheduleCreatesAndPrunesBackups
SHORT_OPERATOR := $(SHORT_OPERATOR)|TestRestoreSucceedsAfterFailedAttempt|TestMigrationCutsOverOnRequest
SHORT_OPERATOR := $(SHORT_OPERATOR)|TestAutoFinalize|TestMembersWithLostDisksAreReplaced|TestQuorumLostAndBack
SHORT_OPERATOR := $(SHORT_OPERATOR)|TestRecoveryOfLostDisks|TestQuotaThatBlocksAPodIsReported|TestAccessWithSecrets
SHORT_OPERATOR := $(SHORT_OPERATOR)|TestClientTLSModesNeedNoRestart|TestNetworkPolicy|TestTemplatesReachAllObjects
SHORT_OPERATOR := $(SHORT_OPERATOR)|TestVolumeExpansion|TestDrainOfOneMember|TestStaleStepsAreRejected
SHORT_OPERATOR := $(SHORT_OPERATOR)|TestOnlyTheRaftClusterDeletesData|TestDeployRefusesHelmRelease
SHORT_OPERATOR := $(SHORT_OPERATOR)|TestVolumeAttributesClass|TestStandbyIsPromotedAndDemoted
SHORT_RACE := TestThreeMembersServeAndRestart|TestWriteSurvivesItsLeader|TestStopTransfersLeadership
SHORT_RACE := $(SHORT_RACE)|TestWatchHistory|TestLockOrder|TestAuthOnEveryMember|TestJSONStreams
SHORT_RACE := $(SHORT_RACE)|TestCatchUp|TestLeases|TestClientPortRequiresTLS
SHORT_RACE := $(SHORT_RACE)|TestBackupAndRestore|TestArchiveAtStop|TestLearnerAddedBeforeItsStart
SHORT_RACE := $(SHORT_RACE)|TestUnhealthyMemberSendsClientsAway|TestDamageFoundWhileRunning

# The sample of `make test-drop-in SHORT=yes` needs no earlier version of etcd.
SHORT_DROP_IN := TestSwapWithGrowingLists|TestRestoreReplacesMemberDirectory|TestRestoreWithRaisedRevision|TestRejoin
SHORT_DROP_IN := $(SHORT_DROP_IN)|TestSiteReturns|TestConvertWithTLS|TestAfterConversion|TestRefuseUnappliedRequests

# "##@" begins a group. "##" describes a target at the end of its line, and lists its options in the lines above it.
.PHONY: help
help:
	@awk -F ':.*## ' '/^##@ / {printf "\n%s\n", substr($$0, 5)} \
		/^## / {options = options sprintf("%24s%s\n", "", substr($$0, 4))} \
		/^[a-z0-9-]+:.*## / {printf "  %-19s %s\n%s", $$1, $$2, options; options = ""}' Makefile
	@printf '\n(root) needs root on Linux. RUN filters tests by name. SHORT=yes runs a sample of a slow suite.\n'

##@ Development

.PHONY: build
build: ## build the store into bin/raftsman
	@mkdir -p bin
	go build -ldflags "-s -w" -o bin/raftsman ./cmd/raftsman

## OUT=DIRECTORY
.PHONY: build-plugin
build-plugin: ## build the kubectl plugin into bin/kubectl-raft
	go build -ldflags "-s -w" -o "$(or $(OUT),bin)/" ./cmd/kubectl-raft

# Go runs one package for each core, but many tests wait for elections and timeouts, and leave their core idle.
# With fewer garbage collections the compiler and the linker take a sixth less time, and about 200 MiB more memory.
## RUN=PATTERN  GOFLAGS=-count=1: ignore cached results
.PHONY: test
test: ## run the tests that need only Go
	GOGC=400 $(GO_TEST) -p $$(($$(getconf _NPROCESSORS_ONLN) + 1)) $(run_flag) ./...

.PHONY: fmt
fmt: ## format the Go code of all modules
	"$$(go env GOROOT)/bin/gofmt" -s -w api charts cmd controllers hack node

.PHONY: vet
vet: ## run go vet
	for module in $(MODULES); do go vet -C $$module -tags integration,root ./...; done

.PHONY: lint
lint: ## run golangci-lint and actionlint
	@hack/scripts/lint.sh $(MODULES)

.PHONY: verify
verify: ## run all static checks: lint, import rules, go.mod files, generated files
	@hack/scripts/verify.sh $(MODULES)

.PHONY: manifests
manifests: ## regenerate the CRDs, RBAC roles and deepcopy code
	hack/scripts/generate.sh --manifests

.PHONY: generate
generate: ## regenerate the manifests, protobuf code, dashboards and reference pages
	hack/scripts/generate.sh

## SERVE=1  REPOSITORY_URL=URL  DOCS_BASE=/raftsman/
.PHONY: docs
docs: ## check the links in docs/, and build the site into dist/docs; needs npm
	hack/scripts/docs.sh $(if $(SERVE),--serve)

## CLUSTER=NAME  NAMESPACE=NAME  KUBERNETES=1.37
## KUBECONFIG=FILE IMG=REPOSITORY:TAG: use your own Kubernetes
.PHONY: quickstart
quickstart: ## start a cluster on this machine, and write and read a key
	@CLUSTER=$(CLUSTER) IMG=$(IMG) IMG_GIVEN=$(GIVEN_IMG) hack/scripts/quickstart.sh

## with the options of the quickstart
.PHONY: quickstart-down
quickstart-down: ## remove everything that quickstart has created
	@CLUSTER=$(CLUSTER) IMG=$(IMG) hack/scripts/quickstart-down.sh

.PHONY: clean
clean: ## remove bin/ and dist/
	@! ls $(DIST)/*/mode > /dev/null 2>&1 || { echo "dist/ has a quickstart: run make quickstart-down first" >&2; exit 1; }
	rm -rf $(BIN) $(DIST)

##@ Deployment (to the current kubectl context; IMG=REPOSITORY:TAG specifies the image)

## CONTAINER_TOOL=podman
.PHONY: docker-build
docker-build: ## build the image of the operator and the members
	$(CONTAINER_TOOL) build --tag $(IMG) .

.PHONY: docker-push
docker-push: ## push the image
	$(CONTAINER_TOOL) push $(or $(GIVEN_IMG),$(error specify the image: make $@ IMG=REGISTRY/REPOSITORY:TAG))

.PHONY: install
install: manifests ## install the CRDs
	@hack/scripts/deploy.sh install

.PHONY: uninstall
uninstall: ## remove the CRDs; delete your RaftClusters first
	@hack/scripts/deploy.sh uninstall

.PHONY: deploy
deploy: manifests build-installer ## deploy the operator and the CRDs
	@hack/scripts/deploy.sh deploy $(DIST)/install.yaml

.PHONY: undeploy
undeploy: ## remove the operator, its namespace and the CRDs
	@hack/scripts/deploy.sh undeploy

.PHONY: build-installer
build-installer: ## write the operator and the CRDs to dist/install.yaml
	hack/scripts/manifest.sh "$(IMG)" $(DIST)/install.yaml

##@ Releases and dependencies

## IMG=REPOSITORY:TAG
.PHONY: image
image: bin/devcluster ## write the image to dist/image.tar, without a container engine
	@mkdir -p "$(DIST)"
	go build -ldflags "-s -w" -o bin/ ./cmd/raftsman ./cmd/raftsman-operator
	etcdctl=$$(bin/devcluster tool etcdctl) && \
		bin/devcluster image --dockerfile Dockerfile --tag $(IMG) --out "$(DIST)/image.tar" \
			--binary /out/raftsman=bin/raftsman --binary /out/raftsman-operator=bin/raftsman-operator \
			--binary /out/etcdctl="$$etcdctl"

## IMG=REPOSITORY:TAG
.PHONY: image-etcd
image-etcd: bin/devcluster ## write the image for kubeadm to dist/etcd-image.tar
	@mkdir -p "$(DIST)"
	go build -ldflags "-s -w" -o bin/ ./cmd/raftsman
	etcdctl=$$(bin/devcluster tool etcdctl) && \
		bin/devcluster image --dockerfile Dockerfile --target etcd --out "$(DIST)/etcd-image.tar" \
			--tag $(or $(GIVEN_IMG),localhost/raftsman/etcd:$(VERSION)) \
			--binary /out/raftsman=bin/raftsman --binary /out/etcdctl="$$etcdctl"

.PHONY: bin/devcluster
bin/devcluster:
	@mkdir -p bin
	go build -C hack/devcluster -ldflags "-s -w" -o ../../$@ .

.PHONY: build-charts
build-charts: ## package the Helm charts into dist/
	hack/scripts/chart.sh $(DIST)

## IMG=REGISTRY/REPOSITORY:TAG  REPOSITORY_URL=URL  SIGNING_KEY=FILE
.PHONY: release
release: ## write the files of a release into dist/VERSION
	hack/scripts/release.sh $(VERSION) "$(GIVEN_IMG)" "$(REPOSITORY_URL)" $(DIST)/$(VERSION)

## DEP='MODULE@VERSION ...'
.PHONY: update-dependency
update-dependency: ## update a Go dependency in the modules that require it
	@hack/scripts/update-dependency.sh $(DEP)

.PHONY: vulncheck
vulncheck: ## check the code that the programs call for known vulnerabilities
	go tool -modfile=hack/tools/go.mod govulncheck ./...

##@ Test suites

## RUN=PATTERN  SHORT=yes  KUBERNETES=1.37
.PHONY: test-integration
test-integration: build bin/devcluster ## test with an API server, Helm, etcd, S3, Azurite and large data (npm)
	@$(BIN)/devcluster tool etcd etcdctl etcdutl kube-apiserver kube-controller-manager kubectl helm \
		versitygw azurite-blob > /dev/null
	OPERATOR_TESTS='$(if $(SHORT),$(SHORT_OPERATOR))' \
		hack/scripts/test-tagged.sh integration '$(quoted_run)' -timeout 30m -skip '^($(SIGNER_TESTS))$$'

## RUN=PATTERN  ALL=yes  KUBERNETES=1.37;  more in hack/e2e/scenarios/doc.go
.PHONY: test-e2e
test-e2e: ## run the short end-to-end scenarios on a development cluster (root)
	cd hack/e2e && RAFTSMAN_E2E=1 RAFTSMAN_E2E_ALL=$(ALL) RAFTSMAN_E2E_SHARD=$(SHARD) RAFTSMAN_E2E_RESUME=$(RESUME) \
		RAFTSMAN_E2E_STORE=$(STORE) RAFTSMAN_E2E_KILL=$(KILL) RAFTSMAN_E2E_ROTATE=$(ROTATE) \
		RAFTSMAN_E2E_RECOVERIES=$(RECOVERIES) RAFTSMAN_E2E_BACKUP_P99=$(P99) RAFTSMAN_E2E_RUN='$(quoted_run)' \
		$(if $(ALL),KUBERNETES=$(or $(KUBERNETES),1.37)) \
		$(GO_TEST) -count=1 -v -timeout 240m -run 'TestEndToEnd$(if $(RUN),/(install:|$(quoted_run)))' ./scenarios

# Each package gets one processor. With more, two timers of a synctest bubble can fire at once, which crashes the race
# detector of Go 1.26 (see package nodetest). It finds races by the order of events, and needs no parallel execution.
race_test = CGO_ENABLED=1 $(GO_TEST) -race -cpu 1 -parallel 2 -timeout 45m
## RUN=PATTERN  SHORT=yes
## ALL=yes: all of node and controllers, with their integration tests
.PHONY: race
race: ## run the race detector on members and the packages that start goroutines
ifneq ($(ALL),)
	$(race_test) $(run_flag) -tags integration ./node/... ./controllers/...
else ifneq ($(SHORT),)
	$(race_test) $(or $(run_flag),-run '^($(SHORT_RACE))$$') ./node/integration
	$(race_test) $(run_flag) $(concurrent)
else
	$(race_test) $(run_flag) ./node/integration $(concurrent)
endif

## RUN=PATTERN
.PHONY: test-root
test-root: ## test members with full disks, small volumes and other file owners (root)
	@[ "$$(id -u)" = 0 ] || { echo "these tests need root on Linux: run sudo make $@" >&2; exit 1; }
	hack/scripts/test-tagged.sh root '$(quoted_run)'

## RUN=PATTERN  PROGRAM=FILE: test another raftsman program
.PHONY: test-kernel
test-kernel: build ## test a small member under cgroup v2 in a virtual machine (Debian, QEMU)
	hack/e2e/suites/kernel/boot.sh "$(or $(PROGRAM),$(BIN)/raftsman)" '$(quoted_run)'

## RUN=PATTERN  PERF=yes: also run etcdctl check perf
.PHONY: test-clients
test-clients: ## compare with etcd through etcdctl, the Go client and HTTP; test backups
	@$(suite) clients '$(quoted_run)'

## RUN=PATTERN
.PHONY: test-clients-extra
test-clients-extra: ## test Node, Python, Patroni, RabbitMQ and MinIO (root, npm, micromamba)
	@$(suite) clients-extra '$(quoted_run)'

## RUN=etcd3/TestList  SYSTEM=etcd
.PHONY: test-storage
test-storage: ## run Kubernetes' own storage tests against three members
	@$(suite) storage '$(quoted_run)'

## RUN=e2e/TestMember  SHORT=yes  SYSTEM=etcd  PARALLEL=4
## RESUME=yes: skip the tests whose last result was as expected
.PHONY: test-etcd
test-etcd: ## run etcd's own end-to-end tests against Raftsman (root)
	@hack/scripts/etcdtests.sh '$(or $(quoted_run),$(if $(SHORT),short))'

## RUN=PATTERN  SHORT=yes  PARALLEL=8
## ROUNDS=20  SEED=N: the random conversions
.PHONY: test-drop-in
test-drop-in: ## convert etcd clusters, and follow etcd's procedures (root, micromamba)
	@SEED=$(SEED) $(search) hack/scripts/suite.sh drop-in '$(or $(quoted_run),$(if $(SHORT),^($(SHORT_DROP_IN))$$))'

## KEYS=1000000  SEED=N
.PHONY: test-snapshots
test-snapshots: ## move keys between etcd and Raftsman through snapshots
	@$(suite) snapshots

## RUN=PATTERN
.PHONY: test-guides
test-guides: ## run the README and the Docker, systemd and kubeadm guides (root, micromamba)
	@$(suite) guides '$(quoted_run)'

## RUN=PATTERN
.PHONY: test-monitoring
test-monitoring: ## test the alerts and dashboards with Prometheus (root)
	@$(suite) monitoring '$(quoted_run)'

## RUN=PATTERN
.PHONY: test-page
test-page: build ## test the live page in Chromium (npm); as root, installs Chromium
	hack/scripts/page.sh test $(run_flag)

.PHONY: screenshots
screenshots: build ## update the screenshots of the live page in docs/images
	hack/scripts/page.sh screenshots

.PHONY: test-signer
test-signer: ## test the Pod certificate signer on Kubernetes 1.37
	@$(suite) signer

## SHORT=yes: only standalone members, and only from the latest release
.PHONY: test-upgrade
test-upgrade: ## upgrade from the released commits, roll back, and finalize (root)
	@$(suite) upgrade
ifeq ($(SHORT),)
	hack/upgrade/test.sh
	$(MAKE) test-e2e RUN=upgrade.from
endif

.PHONY: test-devcluster
test-devcluster: ## test the development cluster and the quickstart (root)
	@$(suite) devcluster

## RUN=PATTERN
.PHONY: test-tools
test-tools: build ## run the test tools' unit tests, and replay past differences from etcd
	cd hack/devcluster && $(GO_TEST) -count=1 $(run_flag) ./...
	cd hack/e2e && RAFTSMAN_DIFF=$(BIN)/raftsman $(GO_TEST) -count=1 $(run_flag) ./...

.PHONY: test-cross
test-cross: ## run the arm64 binary, and compile for macOS and Windows (qemu-user, curl)
	hack/scripts/cross.sh

.PHONY: test-all
test-all: export RAFTSMAN_ALL_SEEDS := 1
test-all: ## run the suites in full length with all seeds, about 5 hours (root)
	$(MAKE) test test-integration test-tools test-clients test-storage
	RAFTSMAN_ALL_SEEDS= $(MAKE) race ALL=yes
	$(MAKE) docs test-clients-extra test-page test-monitoring test-devcluster
	$(MAKE) test-guides RUN=TestReadme
	$(MAKE) test-guides RUN='TestKubeadm$$'
	$(MAKE) test-guides RUN=TestKubeadmConversion
	$(MAKE) test-guides RUN='Test(Containers|Systemd|Nginx|Traefik|Space)'
	$(MAKE) test-signer test-root test-kernel test-etcd
	$(MAKE) test-drop-in ROUNDS=200
	$(MAKE) test-upgrade
	$(MAKE) torture ALL=yes
	$(MAKE) hostile FOR=30s SEED=1
	$(MAKE) test-e2e ALL=yes

##@ Tests with Raftsman as the datastore of Kubernetes

## SUITE=failover   (default) use objects while leaders are killed (root)
##                  FOR=20m  OBJECTS=10000: a single round with this many
## SUITE=large      roll Deployments on simulated nodes while members fail
##                  SYSTEM=raftsman|etcd  OUT=hack/e2e/out/large
##                  NODES=1000  PODS=1000 (a multiple of 20)
##                  FOR=45m (10m on etcd; growth is checked from 30m)
## SUITE=migration  migrate from etcd to Raftsman and back (root)
## SUITE=small      age members with 128 MiB, and restart all of them (root)
## SUITE=start      start with 20,000 Pods and 100 CRDs on small members (root)
## SUITE=tenants    share one cluster between two API servers, as Kamaji does
## KUBERNETES=1.37
.PHONY: kubestore
kubestore: ## run a Kubernetes API server on Raftsman
	@hack/scripts/kubestore.sh $(or $(SUITE),failover)

##@ Randomized tests (SEED=N repeats a run; a failure leaves its report in dist/searches)

## FOR=10m  HOURS=1
.PHONY: sim
sim: ## simulate whole clusters with random faults for two minutes
	$(search) $(GO_TEST) ./node/sim -count=1 -run TestSim -v -timeout 0 \
		$(if $(SEED),-sim.seed $(SEED),$(if $(HOURS),-sim.hours $(HOURS),-sim.for $(or $(FOR),2m)))

## FOR=20m
.PHONY: sim-members
sim-members: ## simulate complete members and their clients, with faults and restarts
	RAFTSMAN_SEED=$(SEED) $(search) $(GO_TEST) ./node/integration -count=1 -run '^TestMildFaults$$' -v -timeout 0 \
		$(if $(SEED),,-mild.for $(or $(FOR),2m))

## SEEDS=1000
.PHONY: backup-model
backup-model: ## compare backups, the archive and restores with a model, for 10,000 new seeds
	$(search) $(GO_TEST) ./node/backup -count=1 -run '^TestModel$$' -timeout 0 \
		$(if $(SEED),-v -model.seed $(SEED),-model.from $(random_seed) -model.seeds $(or $(SEEDS),10000))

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
	go build -C hack/e2e/fuzz/diff -o $(BIN)/diff .
	etcd=$$($(BIN)/devcluster tool etcd) && \
		$(search) $(BIN)/diff --raftsman $(BIN)/raftsman --etcd $$etcd --out hack/e2e/fuzz/diff/testdata \
		--seed $(SEED) $(if $(OPS),--ops $(OPS)) $(FLAGS)

## RUN=PATTERN  ALL=yes  CYCLES=200  SOAK=10m
## RUN=ageing: old clusters, for 10 minutes, or 2 with SHORT=yes
.PHONY: torture
torture: build ## kill members, cut their power, and damage, hang and fill their disks (root)
	cd hack/e2e/suites/torture && RAFTSMAN_TORTURE=$(BIN)/raftsman $(search) $(GO_TEST) . -count=1 -v -timeout 60m \
		-run 'TestTorture/($(quoted_run))' -torture.cycles $(or $(CYCLES),10) -torture.seed $(SEED) \
		$(if $(SHORT),,$(if $(ALL)$(RUN),-torture.all)) $(if $(SOAK),-torture.soak $(SOAK))

## RUN=PATTERN  FOR=1m
.PHONY: hostile
hostile: build ## attack small members with generated requests for 20 minutes (root)
	go build -C hack/e2e/fuzz/hostile -o $(BIN)/hostile .
	$(search) $(BIN)/hostile --raftsman $(BIN)/raftsman --for $(or $(FOR),20m) --seed $(SEED) \
		$(if $(RUN),--verbose --only '$(quoted_run)')

##@ Fuzzing and mutation testing

## FOR=10s: the duration of each target
.PHONY: fuzz
fuzz: ## run every Go fuzz target of the main module
	hack/scripts/fuzz.sh $(FOR)

## RUN=node/raft: the bugs with this text in their name or file;  FLAGS=--help
.PHONY: mutants
mutants: ## check that the tests detect known bugs, planted one at a time
	KUBERNETES=1.37 go run ./hack/mutants $(if $(RUN),-only '$(quoted_run)') $(FLAGS)

##@ Benchmarks

## SUITE=compare   (default) throughput, latency and CPU time
##                 SMOKE=1: 90 seconds instead of two hours
##                 VOLUME=small|standard: on simulated network volumes (root)
## SUITE=broad     every RPC and command in five minutes, worst ratio first
##                 FLAGS='--rows lease --turn 1s': measure some rows longer
## SUITE=small     the cost of a small or idle cluster, and the time to start
## SUITE=kube      the workload of a kube-apiserver, with plots
##                 SIZE=short|smoke  ENCRYPTED=yes: incompressible values
## SUITE=sizing    the sizing guide's examples on simulated volumes (root)
## SUITE=growth    one member with up to 20 GB and 10 million keys (root)
## SUITE=lifecycle back up, restore and replace members of a large store (root)
##                 FLAGS='--gigabytes 4 --pairs 3'
## SUITE=standby   lag, switchover, failover and migration (root)
##                 FLAGS='--gigabytes 0.04': the size, 4 GB by default
## SUITE=capacity  check that a response may take a third of the memory (root)
## SUITE=keys      startup, backup and restore with 500,000 and more keys
##                 KEYS=10000000: the larger number; needs 5 GB in TMPDIR
## SUITE=operator  one operator with many RaftClusters and simulated members
##                 CLUSTERS=100  IDLE=10m
## FLAGS=--help lists the flags of the first nine suites
.PHONY: bench
bench: ## measure performance; several suites compare it with etcd's
	@hack/scripts/bench.sh $(or $(SUITE),compare) $(FLAGS)

## RUN=severe|mild|PATTERN  SYSTEM=raftsman  SEED=N  TRIALS=200
## RECORD=all|missing: record the results of etcd
.PHONY: partial-failures
partial-failures: build bin/devcluster ## compare with etcd what clients notice of faults and restarts (root)
	{ command -v ip && command -v haproxy; } > /dev/null || \
		{ apt-get update -qq && apt-get install -y -qq --no-install-recommends iproute2 haproxy; }
	etcd=$(if $(filter raftsman,$(SYSTEM)),,$$($(BIN)/devcluster tool etcd)) && cd hack/e2e/suites/torture && \
		RAFTSMAN_TORTURE=$(BIN)/raftsman $(search) $(GO_TEST) . -count=1 -v -timeout 0 -run TestPartialFailures \
		-partial -partial.etcd "$$etcd" -partial.rows '$(quoted_run)' -partial.system '$(SYSTEM)' \
		$(if $(PARALLEL),-partial.parallel $(PARALLEL)) $(if $(SEED),-torture.seed $(SEED)) \
		$(if $(TRIALS),-partial.trials $(TRIALS)) $(if $(RECORD),-partial.record $(RECORD))
