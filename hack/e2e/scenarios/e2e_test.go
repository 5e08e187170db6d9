package scenarios

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
)

// scenario is one part of the suite. Its name is a short name, a colon, and what the scenario checks.
type scenario struct {
	name  string
	run   func(*testing.T)
	vital bool // the others cannot work without it
}

// scenarios returns all scenarios in the order in which they run.
func (s *suite) scenarios() []scenario {
	install := []scenario{
		{"install: helm install --wait and kubectl wait return when the cluster is ready", s.install, true},
	}
	others := []scenario{
		{"image: the loaded image matches the Dockerfile's final stage", s.loadedImage, false},
		{"clients: put and get from another namespace, through the Service and on each member", s.clients, false},
		{"scan: no port of members or operator serves a caller without the right identity", s.scanned, false},
		{"scale: to five members and back to three under load", s.scale, false},
		{"leader killed: writes resume within 3 s", s.leaderKilled, false},
		{"all containers killed: the cluster returns with all data", s.allKilled, false},
		{"all Pods deleted: the cluster returns with all data", s.allDeleted, false},
		{"Pod and volume deleted: the member is replaced under a new ID", s.volumeDeleted, false},
		{"pod-0's volume deleted: no second cluster is formed", s.firstMemberLost, false},
		{"operator killed repeatedly: leader killed", s.leaderKilledWithoutOperator, false},
		{"operator killed repeatedly: scale", s.scaleWithoutOperator, false},
		{"operator killed repeatedly: all Pods deleted", s.allDeletedWithoutOperator, false},
		{"operator killed repeatedly: Pod and volume deleted", s.volumeDeletedWithoutOperator, false},
		{"operator killed repeatedly: pod-0's volume deleted", s.firstMemberLostWithoutOperator, false},
		{"isolated leader: acknowledges nothing and steps down", s.isolatedLeader, false},
		{"isolated single member: the operator reports no lost quorum", s.isolatedFromOperator, false},
		{"stopped member: catches up from the log", s.stoppedBriefly, false},
		{"stopped member: catches up by snapshot, states are equal", s.stoppedLong, false},
		{"stale addresses: members find each other through the headless service", s.staleAddresses, false},
		{"roll: a changed template reaches every member, the leader last", s.roll, false},
		{"unhealthy, egress dropped: reported, and a rollout stops no other member", s.egressDropped, false},
		{"unhealthy, disk frozen: reported, and a rollout stops no other member", s.diskFrozen, false},
		{"volumes grow: under load, and no Pod restarts", s.growVolumes, false},
		{"volumes damaged: on pod-0 and another member, which are replaced", s.volumesDamaged, false},
		{"disk full: reported before writes are rejected, and the cluster recovers with free space", s.diskFull, false},
		{"invalid changes: reported by name, and reverted without effect", s.invalidChanges, false},
		{"foreign volume: reported, and its data is not served", s.foreignVolume, false},
		{"data refused: the status quotes the member, and its volume is left alone", s.dataRefused, false},
		{"all disks lost: reported, and no new cluster is formed", s.allDisksLost, false},
		{"quorum lost: reported within seconds with the state of every disk, and not repaired", s.quorumLost, false},
		{"hibernate: to zero replicas and back, with all data", s.hibernate, false},
		{"all claims deleted: hibernation waits, and the members are replaced one by one", s.claimsDeleted, false},
		{"mount error: a briefly delayed rolling update still looks routine", s.rollWithMountError, false},
		{"operator killed repeatedly: roll", s.rollWithoutOperator, false},
		{"leader killed repeatedly: scale", s.scaleKillingLeaders, false},
		{"leader killed repeatedly: roll", s.rollKillingLeaders, false},
		{"follower killed: clients are not affected", s.followerKilled, false},
		{"transfer: leadership moves to every member under load", s.transfer, false},
		{"leader's Pod deleted: it transfers leadership first", s.leaderDeleted, false},
		{"volume wiped: on pod-0 and another member, which are replaced", s.volumesWiped, false},
		{"node drained: and uncordoned again", s.drained, false},
		{"two nodes drained at once: the disruption budget keeps a quorum", s.drainedTwice, false},
		{"node powered off: writes continue, the member returns with its data", s.nodeOff, false},
		{"leader's node powered off: writes resume within 3 s", s.leaderNodeOff, false},
		{"healing, node off: its member is replaced on another node", s.nodeOffForGood, false},
		{"healing, node out of service: the member with a volume there is replaced", s.nodeOutOfService, false},
		{"healing, volume fills: all volumes grow, and no write is rejected", s.volumeFills, false},
		{"healing, class changed: the members move to new volumes one at a time", s.classChanged, false},
		{"plugin status: within 4 s without a node, the operator, a quorum and rights", s.pluginStatus, false},
		{"plugin commands: each one works, and a report has no key", s.pluginCommands, false},
		{"partition between two nodes: writes continue", s.partition, false},
		{"leader's node partitioned: writes resume within 3 s", s.leaderNodeCutOff, false},
		{"DNS down for a minute: writes continue", s.withoutDNS, false},
		{"DNS cache of 30 s: a replaced Pod rejoins before it expires", s.slowDNSCache, false},
		{"API server down for a minute: writes continue", s.withoutAPI, false},
		{"size 1: the member returns with all data", s.sizeOne, false},
		{"size 5: two killed at once, the leader among them", s.sizeFive, false},
		{"size 7: three killed at once, the leader among them", s.sizeSeven, false},
		{"sizes: one to three to five and back to one under load", s.sizes, false},
		{"bad image: the cluster recovers once the image is reverted", s.badImage, false},
		{"bad image and crashes: the other members restart with the working image", s.badImageAndCrashes, false},
		{"bad sidecar: one that fails after 15 s reaches only one Pod, and is reverted", s.badSidecar, false},
		{"paused: nothing is changed", s.paused, false},
		{"created again, volumes kept: it is the same cluster", s.recreatedWithVolumes, false},
		{"created again, volumes deleted: it is a new cluster", s.recreatedEmpty, false},
		{"claim of an etcd: it is reported, and neither changed nor deleted", s.claimOfEtcd, false},
		{"changes by others: a policy, an edit and a deleted StatefulSet lose no data", s.changesByOthers, false},
		{"Pods blocked: the status contains the message of Kubernetes, and the cluster recovers", s.blocked, false},
		{"platform: a sidecar, settings for Pod and Service, and the drain of an only member", s.platform, false},
		{"rotation: clients move to TLS, CAs and certificates are replaced, and no request fails", s.rotation, false},
		{"status lost: the RaftCluster is restored from a manifest while its members run", s.statusLost, false},
		{"access: a Pod with a projected certificate may use its prefix until its entry is removed", s.access, false},
		{"access by Secret: the same with an operator that is not a signer", s.accessBySecret, false},
		{"copied Secret: a client in another namespace is warned about before its expiry", s.copiedSecret, false},
		{"undo by time: a deleted prefix comes back after the leader was killed", s.undoByTime, false},
		{"undo a namespace: it comes back from the archive, and nothing else does", s.undoNamespace, false},
		{
			"backup: scheduled under load, the namespace is deleted, and a second between two writes is restored",
			s.backedUp,
			false,
		},
		{"backup to Azure: errors name the remedy, and a second is restored from Azurite", s.backedUpToAzure, false},
		{"restore in place: one command goes back to a second, and another undoes that", s.restoredInPlace, false},
		{"restore in trouble: it fails and is canceled, and works with all volumes lost", s.restoreInTrouble, false},
		{"restore in any placement: the scheduler decides where the Pods can run", s.restoreWithPlacementRules, false},
		{"backup to a volume: it is restored by the name of its RaftBackup", s.backupToVolume, false},
		{"disasters: one manifest restores the newest data after each of three lost namespaces", s.disasters, false},
		{"applied twice: a second cluster waits, and restores once the first is gone", s.appliedTwice, false},
		{"hibernated source: a rehearsal cannot replace it without a takeover", s.hibernatedSource, false},
		{"standby switchover: there and back under load, with a watch and a lock", s.switchover, false},
		{"standby failover: the owner is killed, returns with a write of its own, and follows", s.failover, false},
		{"branched backup: all volumes are rolled back, and a restore returns the new history", s.rolledBack, false},
		{"damaged backup: a verified backup finds an overwritten delta, and its period is gone", s.damagedDelta, false},
		{"blocked backup: a schedule reports what holds it up, and continues once that ends", s.blockedSchedule, false},
		{"local backup: it is restored although the members prefer another node", s.restoreFromOtherNode, false},
		{"namespace backup: its copy under another name becomes a second cluster", s.namespaceCopied, false},
		{"backup latency: puts before and during backups, with limited memory", s.backupLatency, false},
		{
			"recovery: two of three disks are destroyed, and the documented steps keep what the third has",
			s.recovered,
			false,
		},
		{"recovery with silent nodes: it is rejected until they are back or out of service", s.silentNodes, false},
		{"salvage: the only member is damaged, and the documented steps export its data", s.salvaged, false},
		{
			"data safety: one history through migration, backup, recovery and restore, while processes are killed",
			s.dataSafety,
			false,
		},
		{"move: the documented steps move a cluster to another namespace, after going back once", s.moved, false},
		{"cluster chart: a parent chart installs a cluster with backups, and tests it", s.clusterChart, false},
		{"production: under policies and a quota, it backs up, grows and rolls back", s.production, false},
		{"certificates: from cert-manager, whose CA gets a new key without an outage", s.certManager, false},
		{"chart with password: its Pod writes, also with a new one and without TLS", s.parentWithPassword, false},
		{"chart with certificate: a renamed Secret works across a renewal", s.parentWithCertificate, false},
		{"monitoring: a Prometheus set up from the chart answers all dashboards, and alerts", s.monitored, false},
		{"two operators at once: growing and shrinking", s.twoOperators, false},
		{"operator upgraded: no Pod restarts", s.operatorUpgraded, false},
		{"release: operator, cluster and plugin are installed from the files of make release", s.released, false},
		{"namespaced: the operator manages only its namespaces, then all", s.namespaced, false},
		{"installed again: another release takes over the kept CRD", s.installedAgain, false},
		{"columns: kubectl get shows all of them", s.columns, false},
		{"manifest: the one-file manifest works after helm uninstall", s.manifest, false},
	}
	return slices.Concat(install, s.upgradeScenarios(), others)
}

// TestEndToEnd runs the scenarios on one development cluster. Later ones use the state that earlier ones have left. By
// default only the short ones run; type pick describes how to run all, a shard, or those that have not passed yet. At
// the end it prints a table with the effect of every operation on clients. To run single scenarios on a cluster that is
// kept between runs (until the scenario manifest, which uninstalls the Helm release):
//
//	RAFTSMAN_E2E=1 RAFTSMAN_E2E_KEEP=1 go test -v -count=1 -run 'TestEndToEnd/(install:|scale)' -timeout 30m .
func TestEndToEnd(t *testing.T) {
	if os.Getenv("RAFTSMAN_E2E") == "" {
		t.Skip("NOT RUN: the end-to-end tests need root, Linux and ten minutes, or 3 hours for all of them: " +
			"`make test-e2e` runs them")
	}

	if err := checkPattern(os.Getenv("RAFTSMAN_E2E_RUN")); err != nil {
		t.Fatal(err)
	}

	s := begin(t)
	began := time.Now()
	scenarios := s.scenarios()
	picked, ran := s.resume(t), 0
	defer func() { s.printTable(t, len(scenarios)) }()

	for i, x := range scenarios {
		if !picked.takes(i, x.name, x.vital) {
			continue
		}

		s.scene = x.name
		ok := t.Run(x.name, func(t *testing.T) {
			ran++ // -run may skip some
			before := time.Now()
			s.say("--- %s", x.name)
			defer s.logFailure(t, len(s.seen.Events(0)))
			defer func() {
				took := time.Since(before).Round(time.Second)
				s.recordScenario(t, !t.Failed() && !t.Skipped(), took)
				s.say("--- failed=%v after %v: %s", t.Failed(), took, x.name)
			}()
			x.run(t)
			s.checkSampleSize(t)
		})
		if !ok && x.vital {
			t.Fatalf("%s failed: the other scenarios depend on it", x.name)
		}
	}

	t.Run("rights: the operator uses exactly the rights of its role", func(t *testing.T) {
		s.rights(t, ran-s.skipped == len(scenarios))
	})
	t.Run("vocabulary: every condition, reason, event and column of the API occurred",
		func(t *testing.T) { s.vocabulary(t, len(scenarios)) })
	s.say("all scenarios took %v", time.Since(began).Round(time.Second))
}

// checkSampleSize fails a scenario that has not returned the sample cluster to three replicas. In a shard or a resumed
// run, any other scenario may follow it.
func (s *suite) checkSampleSize(t *testing.T) {
	t.Helper()
	if n := *s.demo().get(t).Spec.Replicas; n != 3 {
		t.Errorf("the scenario leaves %s/%s with %d replicas, and the others expect 3", home, name, n)
	}
}

// logFailure logs the events and the state of the cluster if a scenario has failed. events is the number of events
// before it.
func (s *suite) logFailure(t *testing.T, events int) {
	if !t.Failed() {
		return
	}

	t.Logf("events of RaftClusters since the scenario began:\n  %s", lines(s.seen.Events(events)))
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()

	for _, args := range [][]string{
		{"get", "raftclusters,pods,pvc", "-A", "-o", "wide"},
		{"logs", "-n", system, "-l", api.LabelComponent + "=operator", "--tail=40"},
		{"logs", "-n", home, "-l", api.LabelCluster + "=" + name, "--tail=25", "--prefix"},
	} {
		text, err := s.k.Run(ctx, s.k.Kubectl, args...)
		t.Logf("kubectl %s: %v\n%s", strings.Join(args, " "), err, text)
	}
}
