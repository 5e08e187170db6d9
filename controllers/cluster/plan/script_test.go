package plan

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"k8s.io/apimachinery/pkg/api/meta"
	quantity "k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// TestScripts runs the scenarios in testdata against a simulated cluster (see world), and compares the planner's steps
// with the expected output. To update the expected output, run: go test ./controllers/cluster/plan -args -rewrite.
//
// The scenarios use these commands:
//
//	world replicas=N seed=N [keep]   create an empty world, or with "started" a running cluster; keep retains volumes
//	settle [iterations=N]            run until the planner returns None, at most N iterations; prints each new step
//	step [half]                      run one iteration; with half, the operator crashes after writing the status
//	want replicas=N [paused]         change the spec
//	template NAME [bad]              change the Pod template; the Pods of a bad template never start
//	break-sidecars                   make the Pods of the current template unready, while their members keep serving
//	version 1.N.0 NAME [bad]         change the image to another version; with untagged, refer to it by digest
//	finalize 1.N | finalize-after D  request the finalization of an upgrade, or set autoFinalize.after
//	operator 1.N.0                   set the operator's own version
//	pass D                           let time pass without a reconcile
//	crash pod=N                      crash a member, which restarts immediately
//	queue [NAME [stalled]]           use the operator's default image; NAME is another cluster whose rollout blocks
//	scale-set replicas=N             scale the StatefulSet, as another client would
//	min-available N                  change the PodDisruptionBudget, as another client would
//	delete-claim disk=N              delete a claim, which remains until its Pod stops
//	delete pod=N | lose disk=N       delete a Pod, or a Pod and its claim
//	corrupt disk=N                   corrupt a member's data
//	freeze disk=N | thaw disk=N      freeze a disk, or make it healthy again
//	slow-disks | starve              make the members slow on the current volumes, or with the current template
//	disconnect pod=N | reconnect pod=N   make a member unreachable for the operator, or reachable again
//	block pod=N | unblock pod=N      make Kubernetes reject the creation of a Pod, or accept it again
//	refuse [KIND]                    reject the creation of every Pod, claim or StatefulSet; without KIND, of nothing
//	stray pod=N cluster=ID           give a Pod the data of another cluster
//	restore disk=N                   put a copy of another cluster's volume on a claim, creating the claim if needed
//	storage size=N                   change the volume size
//	disk at=N free=N                 set the free space of a disk, which is low below 100
//	max-storage SIZE                 let the volumes grow automatically
//	fill disk=N                      fill a disk until a fifth is free
//	class [NAME]                     change the StorageClass; see missingClass for classes that do not work
//	attributes-class [NAME]          change the VolumeAttributesClass; see newAttributes
//	replace-after seconds=N          set replaceAfterNodeLoss
//	power pod=N                      power a Pod's node off, or on again
//	power-cut pod=N                  cut all power for an hour, after which this Pod's node stays off
//	restart-operator                 clear the operator's in-memory state
//	volumes fixed|expandable         set whether volumes can be expanded
//	copy disk=N from=N               copy the data of one disk to another
//	replace disk=N                   request the replacement of a disk's member
//	restore-in-place [HOW]           request and confirm a restore; HOW is unconfirmed, failing, vanished or crowded
//	cancel-restore                   cancel the in-place restore
//	restore-status                   print status.restoreInPlace
//	cordon pod=N [network]           cordon a Pod's node; the volume is local unless network is given
//	room members=N                   limit the schedulable nodes to that many members
//	bad-image                        switch to an image that cannot be pulled
//	clear-status                     clear the status
//	orphan                           delete the StatefulSet with --cascade=orphan, as another client would
//	recreate                         delete the RaftCluster with its volumes, and recreate it immediately
//	status                           print the status
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var w *world
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "world" {
				seed, replicas := uint64(1), 3
				d.MaybeScanArgs(t, "seed", &seed)
				d.MaybeScanArgs(t, "replicas", &replicas)
				w = newWorld(rand.New(rand.NewPCG(seed, seed)), Spec{
					Name:        "db",
					Namespace:   "shop",
					Replicas:    int32(replicas),
					KeepVolumes: d.HasArg("keep"),
				})
				w.verbose = true
				if d.HasArg("started") {
					w.startCluster()
				}
				return ""
			}

			before := len(w.log)
			out := w.runCommand(t, d) + strings.Join(w.log[before:], "\n")
			if len(w.violations) > 0 {
				t.Fatalf("%s: invariants are violated: %v", d.Pos, w.violations)
			}
			return out
		})
	})
}

// runCommand runs one command of a scenario, and returns its output.
func (w *world) runCommand(t *testing.T, d *datadriven.TestData) string {
	n := 0 // the ordinal of the Pod or disk, for commands that have one
	for _, key := range []string{"disk", "pod", "at"} {
		d.MaybeScanArgs(t, key, &n)
	}

	switch d.Cmd {
	case "settle":
		iterations := 200
		d.MaybeScanArgs(t, "iterations", &iterations)
		for range iterations {
			w.tick()
			if s := w.reconcile(); s.Done() {
				break
			}
		}
	case "step":
		w.tick()
		w.reconcileOrCrash(d.HasArg("half"))
	case "want":
		w.want.Paused = d.HasArg("paused")
		replicas := int(w.want.Replicas)
		d.MaybeScanArgs(t, "replicas", &replicas)
		w.want.Replicas = int32(replicas)
	case "template":
		w.template(d.CmdArgs[0].Key, d.HasArg("bad"))
	case "break-sidecars":
		w.unreadyRevision = w.revision
	case "scale-set":
		replicas := 0
		d.ScanArgs(t, "replicas", &replicas)
		w.statefulSet.Replicas = int32(replicas)
	case "version":
		w.setVersion(minorIn(d.CmdArgs[0].Key))
		w.template(d.CmdArgs[1].Key, d.HasArg("bad"))
		if d.HasArg("untagged") {
			w.removeTag()
		}
	case "finalize":
		w.want.FinalizeUpgrade = d.CmdArgs[0].Key
	case "finalize-after":
		w.want.FinalizeAfter = api.Duration(d.CmdArgs[0].Key).Or(0)
	case "operator":
		w.want.OperatorVersion = d.CmdArgs[0].Key
	case "pass":
		w.now = w.now.Add(api.Duration(d.CmdArgs[0].Key).Or(0))
	case "crash":
		w.crash(n)
	case "queue":
		w.want.FollowsOperator = true
		w.blocking = model.BlockingCluster{Stalled: d.HasArg("stalled")}
		if len(d.CmdArgs) > 0 {
			w.blocking.Name = d.CmdArgs[0].Key
		}
	case "min-available":
		budget, err := strconv.Atoi(d.CmdArgs[0].Key)
		if err != nil {
			t.Fatal(err)
		}
		*w.minAvailable = int32(budget)
	case "delete-claim":
		w.claims[n].terminating = true
	case "lose":
		w.pods[n].terminating, w.claims[n].terminating = true, true
	case "corrupt":
		w.claims[n].corrupt = true
	case "freeze":
		w.claims[n].impairment = frozen
	case "thaw":
		w.claims[n].impairment = unimpaired
	case "slow-disks":
		w.slowDownDisks(n)
	case "starve":
		w.slowDownTemplate(n)
	case "delete":
		w.pods[n].terminating = true
	case "disconnect", "reconnect":
		w.unreachable[n] = d.Cmd == "disconnect"
	case "block", "unblock":
		w.blocked[n] = d.Cmd == "block"
	case "refuse":
		w.refusedKind = ""
		if len(d.CmdArgs) > 0 {
			w.refusedKind = d.CmdArgs[0].Key
		}
	case "stray":
		var cluster string
		d.ScanArgs(t, "cluster", &cluster)
		w.claims[n].cluster, w.claims[n].copied = cluster, false
		w.groups = append(w.groups, &group{
			id: cluster,
			membership: &Membership{
				Index:     1,
				Committed: true,
				Members:   []admin.Member{{ID: w.claims[n].member, Name: w.names[n], Suffrage: admin.SuffrageVoter}},
			},
		})
	case "restore":
		size := w.want.Storage
		if w.claims[n] == nil {
			w.claims[n] = &claimState{uid: w.newID("claim")}
		}
		c := w.claims[n]
		*c = claimState{
			uid:       c.uid,
			annotated: c.annotated,
			size:      size,
			capacity:  size,
			member:    w.newID("m"),
			copied:    true,
		}
	case "disk":
		free := int64(0)
		d.ScanArgs(t, "free", &free)
		w.claims[n].disk = admin.Disk{FreeBytes: free, LowBytes: 100, Low: free < 100, Out: free < 25}
	case "replace":
		w.want.ReplaceMember = w.claims[n].member
	case "storage":
		var size string
		d.ScanArgs(t, "size", &size)
		w.want.Storage = quantity.MustParse(size)
	case "max-storage":
		w.want.MaxStorage = quantity.MustParse(d.CmdArgs[0].Key)
	case "fill":
		w.fillDisk(n)
	case "class":
		w.want.Class = ""
		if len(d.CmdArgs) > 0 {
			w.want.Class = d.CmdArgs[0].Key
		}
	case "attributes-class":
		w.want.AttributesClass = ""
		if len(d.CmdArgs) > 0 {
			w.want.AttributesClass = d.CmdArgs[0].Key
		}
	case "replace-after":
		seconds := 0
		d.ScanArgs(t, "seconds", &seconds)
		w.want.ReplaceAfterNodeLoss = time.Duration(seconds) * time.Second
	case "power":
		w.togglePower(n)
	case "power-cut":
		w.cutPower(n)
	case "restart-operator":
		w.absences = model.Absences{}
	case "volumes":
		w.expansionRejected = d.HasArg("fixed")
	case "copy":
		from := 0
		d.ScanArgs(t, "from", &from)
		w.claims[n].member, w.claims[n].cluster = w.claims[from].member, w.claims[from].cluster
	case "restore-in-place":
		w.jobsFail = d.HasArg("failing")
		w.stateVanished = d.HasArg("vanished")
		w.claims[0].noRoomForStandby = d.HasArg("crowded")
		w.confirmRestore()
		if d.HasArg("unconfirmed") {
			w.requestRestore()
		}
	case "cancel-restore":
		w.cancelRestore(0)
	case "restore-status":
		return fmt.Sprintf("%s: %s", w.persisted.InPlace.Phase, w.persisted.InPlace.Message)
	case "cordon":
		w.claims[n].onNetwork = d.HasArg("network")
		w.cordon(n)
	case "room":
		d.ScanArgs(t, "members", &w.schedulablePods)
	case "bad-image":
		w.breakImage(0)
	case "clear-status":
		w.persisted = model.PersistedState{}
	case "orphan":
		w.statefulSet.Terminating = true
	case "recreate":
		w.persisted = model.PersistedState{}
		w.serving = nil
		w.objectsOutdated = true
		w.garbageIterations = 3
	case "status":
		return w.formatStatus()
	default:
		t.Fatalf("%s: unknown command %s", d.Pos, d.Cmd)
	}

	return ""
}

// formatStatus formats the status for the golden files.
func (w *world) formatStatus() string {
	at := w.observe()
	step := w.next(at)
	seen := at.seen
	s := &api.RaftClusterStatus{Operation: w.persisted.Operation, Members: w.members}
	Describe(s, 1, at.want, seen, step, w.now)
	w.members = s.Members
	var b strings.Builder
	fmt.Fprintf(&b, "pods %d ready %d updated %d voters %d learners %d leader %q version %q\n",
		s.Replicas, s.ReadyReplicas, s.UpdatedReplicas, s.VotingMembers, s.Learners, s.Leader, s.Version)

	for _, m := range s.Members {
		fmt.Fprintf(&b, "%s %s %s ready=%v lag=%s", m.Name, m.ID, m.Role, m.Ready, m.Lag)
		if m.Disk != "" {
			fmt.Fprintf(&b, " disk=%s", m.Disk)
		}
		if r := m.LastKnownState; r != nil {
			fmt.Fprintf(&b, " incarnation=%d term=%d last=%d commit=%d",
				r.Incarnation, r.Term, r.LastIndex, r.CommitIndex)
		}
		b.WriteString("\n")
	}

	for _, kind := range []string{
		api.ConditionReady, api.ConditionAvailable, api.ConditionProgressing, api.ConditionDegraded,
		api.ConditionInitialized, api.ConditionReconciling, api.ConditionStalled,
	} {
		if c := meta.FindStatusCondition(s.Conditions, kind); c != nil {
			fmt.Fprintf(&b, "%s=%s %s: %s\n", c.Type, c.Status, c.Reason, c.Message)
		}
	}

	if s.Operation != nil {
		fmt.Fprintf(&b, "operation %s %s %s since %s\n",
			s.Operation.Type, s.Operation.Step, s.Operation.Member, s.Operation.StartTime.UTC().Format(time.TimeOnly))
	}

	return b.String()
}
