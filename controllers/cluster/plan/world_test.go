package plan

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// maxPods is the size of the arrays that are indexed by ordinal. It is larger than the number of Pods that any spec may
// request.
const maxPods = 16

// world is a simulation of Kubernetes with one RaftCluster, against which the planner is tested. It models the Pods,
// the PersistentVolumeClaims (claims) with their disks, and the Raft groups, but no logs and no messages.
//
// A test runs the world in iterations of one simulated second. In each iteration, tick advances Kubernetes and the
// members, and reconcile plays the operator: it observes the world, asks the planner for a step, and performs it.
// Between the two, the test may inject a fault.
//
// The world knows the true state of the cluster, whereas the planner sees only an observation. The world can therefore
// judge the planner in two ways. For safety, it checks each step against the true state, and records a violation if the
// step would, for example, lose the quorum. For liveness, the cluster must reach its spec once all faults have ended.
//
// This file has the state and tick. The other parts of the simulation are:
//
//	world_observe_test.go      what the operator sees
//	world_steps_test.go        reconcile, and the steps that change Kubernetes objects
//	world_membership_test.go   the steps that are requests to members
//	world_run_test.go          the liveness check
//	world_faults_test.go       the basic faults
//	other world_*_test.go      the faults and safety checks for one feature each
//
// The random tests run millions of iterations, so the state is stored in arrays indexed by ordinal, and the log is
// written only if verbose is set. All randomness comes from rng, so a seed determines the whole run.
type world struct {
	rng *rand.Rand
	now time.Time

	// The RaftCluster. want is its spec, and persisted is the part of its status that the planner reads back.
	want      Spec
	persisted model.PersistedState
	// revision identifies the Pod template in the spec. The next ApplyObjects sets it on the StatefulSet.
	revision string
	// minor is the minor version of the image in the spec, 1.minor.0.
	minor int
	// members is status.members from the last status.
	members []api.MemberStatus
	// resourceVersion counts the writes to the spec and the status. A step that is based on an older version is
	// rejected. statusHash is the hash of the last status (see hashStatus).
	resourceVersion int
	statusHash      uint64

	// The other Kubernetes objects. A nil pointer means that the object does not exist. minAvailable stands for the
	// PodDisruptionBudget. The arrays are indexed by ordinal, and every Pod has a claim.
	statefulSet  *model.StatefulSet
	minAvailable *int32
	names        [maxPods]string
	pods         [maxPods]*podState
	claims       [maxPods]*claimState
	// templateClass and templateAttributes are the StorageClass and the VolumeAttributesClass in the StatefulSet's
	// claim template.
	templateClass, templateAttributes string
	// volumesOutliveClaims is true once the user has set the reclaim policy of all volumes to Retain.
	volumesOutliveClaims bool
	// objectsOutdated is true if the Kubernetes objects do not match the spec.
	objectsOutdated bool
	// deletionIterations counts down the iterations until a RaftCluster that is being deleted is gone.
	deletionIterations int
	// garbageIterations counts down the iterations until the objects of a deleted and recreated RaftCluster are
	// garbage-collected.
	garbageIterations int

	// groups are all Raft groups that were ever formed. A restore or a recovery adds one. serving is the group that
	// has been opened to clients, or nil if there is none yet.
	groups  []*group
	serving *group
	// If delays is true, members may report an old membership, and changes are committed and noticed late.
	delays bool

	// The operator's memory. attempts holds the latest rejected attempts, keyed by Step.RetryKey. snapshots holds the
	// latest observations, on which a suspended operator may still act, and snapshotCount counts all observations.
	absences      model.Absences
	attempts      map[string]rejectedAttempt
	snapshots     [4]*snapshot
	snapshotCount int

	// The faults that are in effect.
	badRevisions      []string              // Pod templates whose Pods never start
	unreadyRevision   string                // a Pod template whose Pods run a member but never become ready
	slowRevision      string                // a Pod template whose members are slow
	unreachable       [maxPods]bool         // the Pods that do not respond to the operator
	blocked           [maxPods]bool         // the Pods that Kubernetes refuses to create
	schedulablePods   int                   // how many Pods fit on the schedulable nodes; zero means no limit
	expansionRejected bool                  // volumes cannot be expanded
	refusedKind       string                // the kind of object that the API server refuses to create, if any
	rejectedAction    model.Action          // the API server rejects steps whose action has this type
	blocking          model.BlockingCluster // another cluster that must finish rolling out the operator's image first

	// What the invariant checks remember about the past.
	lastCrash time.Time // the latest member crash that the operator could see
	restoreState
	recoveryState
	upgradeBackupState

	// The results of a run. violations describes the invariants that have been violated.
	violations []string
	tally      *tally
	verbose    bool
	log        []string

	// lastID and statefulSetCount make IDs unique. healthy is the buffer that healthyMembers reuses.
	lastID           int
	statefulSetCount int
	healthy          ids
}

// tally counts what happened in the worlds, so that a test can check its coverage. events is keyed by event reason,
// kinds by the kind of step, and faults by the fault's name.
type tally struct {
	worlds, iterations int
	events             map[string]int
	kinds              map[string]int
	faults             map[string]int
}

func newTally() *tally {
	return &tally{events: map[string]int{}, kinds: map[string]int{}, faults: map[string]int{}}
}

func (t *tally) add(o *tally) {
	t.worlds, t.iterations = t.worlds+o.worlds, t.iterations+o.iterations
	for k, n := range o.events {
		t.events[k] += n
	}
	for k, n := range o.kinds {
		t.kinds[k] += n
	}
	for k, n := range o.faults {
		t.faults[k] += n
	}
}

// podState is a simulated Pod.
type podState struct {
	uid string
	// These fields come from the template from which the Pod was created.
	revision    string
	minor       int      // the member's release is 1.minor.0
	untagged    bool     // the image is specified by digest, so its name shows no version
	brokenImage bool     // the image cannot be pulled
	abandoned   []string // the IDs of the clusters whose data the member must not use

	unscheduled  bool
	running      bool
	terminating  bool
	forceDeleted bool
	crashedAt    time.Time
	// createdAt is when the Pod was created. lastReadyAt and lastRunningAt are the last iterations in which it was
	// ready and running, or createdAt if it never was.
	createdAt, lastReadyAt, lastRunningAt time.Time
	// lastUnreadyAt is the last iteration in which the Pod was not ready.
	lastUnreadyAt time.Time
	// sourceDigest identifies the source of a migration, which the member keeps in memory.
	sourceDigest string
}

// claimState is a simulated claim, together with its disk, the member whose data is on the disk, and the disk's node.
type claimState struct {
	uid string
	// The claim. annotated and abandoned are the member ID and the abandoned cluster IDs in its annotations.
	annotated     string
	abandoned     []string
	wrongMetadata bool // its owner references or labels need to be corrected
	terminating   bool
	createdEmpty  bool // it was created after the cluster was initialized
	class         string
	attributes    model.VolumeAttributes
	// size is the requested size, and capacity is the volume's actual size.
	size, capacity resource.Quantity

	// The disk. member and cluster are the IDs that are stored on it. member is empty until the first start, and
	// cluster is empty until the member has joined a group.
	member      string
	cluster     string
	incarnation uint64 // counts the member's starts
	corrupt     bool
	copied      bool       // the disk is a copy of another member's disk
	disk        admin.Disk // the free space that the member reports
	// standbys are the unused data directories next to the member's data, which an in-place restore writes.
	standbys         []standby
	noRoomForStandby bool

	// The member.
	impairment      impairment
	removed         bool // it knows that it was removed from its group
	caughtUp        bool
	staleMembership bool // it does not have the newest membership yet

	// The node. nodeLostAt is when it was powered off, and is zero while it is running.
	nodeLostAt time.Time
	// cordoned is true if the node accepts no new Pods. onNetwork is true if other nodes can reach the volume too.
	cordoned, onNetwork bool
	// missedIterations counts the observations since nodeLostAt in which the cluster had a quorum.
	missedIterations int

	quorumLossState
}

// group is a simulated Raft group, that is, one cluster ID. Replication is not simulated: all members share this one
// state. leader is a member ID, and is empty without a quorum. previousMembership is what a member with a stale
// membership reports. Memberships are replaced instead of modified, because observations refer to them.
type group struct {
	id                 string
	membership         *Membership
	previousMembership *Membership
	openToClients      bool
	leader             string
	term               uint64
	// minor is the minor number of the cluster version 1.minor. It is 0 until the group is opened to clients.
	minor int
	// revision is the last acknowledged write, and archived is the last write in the archive.
	revision, archived int64

	standbyState
}

// ids is a small set of member IDs.
type ids []string

func (s ids) has(id string) bool { return slices.Contains(s, id) }

// newWorld returns a world in which a RaftCluster with the spec want has just been created, and no other object exists
// yet. It sets the volume size to 1Gi and the version to 1.5.0.
func newWorld(rng *rand.Rand, want Spec) *world {
	want.Storage = resource.MustParse("1Gi")
	w := &world{
		rng:             rng,
		now:             time.Unix(1_800_000_000, 0),
		want:            want,
		objectsOutdated: true,
		revision:        "r1",
		minor:           5,
		tally:           newTally(),
	}

	w.setVersion(w.minor)
	for n := range w.names {
		w.names[n] = want.Pod(int32(n))
	}
	return w
}

// tagOf returns the image tag for a minor version. minorIn is its inverse.
func tagOf(minor int) string { return "1." + strconv.Itoa(minor) + ".0" }

func image(version string) string { return "raftsman:" + version }

func minorIn(version string) int {
	_, rest, _ := strings.Cut(version, ".")
	text, _, _ := strings.Cut(rest, ".")
	minor, _ := strconv.Atoi(text) // 0 without a version
	return minor
}

// newID returns a new unique ID with the given prefix.
func (w *world) newID(prefix string) string {
	w.lastID++
	return prefix + strconv.Itoa(w.lastID)
}

// oneIn returns true with a probability of 1/n.
func (w *world) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

// group returns the Raft group with the given cluster ID, or nil if there is none.
func (w *world) group(id string) *group {
	for _, g := range w.groups {
		if g.id == id {
			return g
		}
	}
	return nil
}

// currentGroup returns the group that serves clients or, if there is none yet, the group whose ID is in the status.
func (w *world) currentGroup() *group {
	if w.serving != nil {
		return w.serving
	}
	return w.group(w.persisted.ClusterID)
}

// countExisting returns the number of non-nil elements.
func countExisting[T any](all [maxPods]*T) int {
	n := 0
	for _, one := range all {
		if one != nil {
			n++
		}
	}
	return n
}

// tick advances everything except the operator by one iteration, which is one second.
func (w *world) tick() {
	w.now = w.now.Add(time.Second)
	w.tally.iterations++
	w.runGarbageCollector()
	w.runStatefulSet()
	w.runJob()
	w.runBackups()

	for n, p := range w.pods {
		if p != nil {
			w.runMember(int32(n))
		}
	}

	for _, g := range w.groups {
		w.runGroup(g)
		w.runStandby(g)
	}
	w.recordPodTimes()
	w.acknowledgeWrite()
	w.checkOneCluster()
}

// recordPodTimes updates the times that the kubelet keeps in the status of each Pod.
func (w *world) recordPodTimes() {
	for n, p := range w.pods {
		if p == nil {
			continue
		}
		if !w.ready(n) {
			p.lastUnreadyAt = w.now
		}
		if !p.running {
			continue
		}
		p.lastRunningAt = w.now
		if w.ready(n) {
			p.lastReadyAt = w.now
		}
	}
}

// readyFor returns how long Pod n has been ready, or 0 if it is not ready.
func (w *world) readyFor(n int) time.Duration {
	if !w.ready(n) {
		return 0
	}
	p := w.pods[n]
	return min(w.now.Sub(p.createdAt), w.now.Sub(p.lastUnreadyAt))
}

// runGarbageCollector deletes the objects of a deleted RaftCluster. There are two scenarios. In the first, the user has
// recreated the RaftCluster at once, and the old objects disappear a few iterations later. In the second, the
// RaftCluster stays in deletion until its Pods are gone, and is recreated only then.
func (w *world) runGarbageCollector() {
	if w.garbageIterations > 0 {
		w.garbageIterations--
		if w.garbageIterations == 0 {
			w.statefulSet, w.minAvailable = nil, nil
			for n, p := range w.pods {
				if p != nil {
					p.terminating, w.claims[n].terminating = true, true
				}
			}
		}
	}

	if !w.want.Deleting {
		return
	}

	w.statefulSet, w.minAvailable = nil, nil
	for _, p := range w.pods {
		if p != nil {
			p.terminating = true
		}
	}

	w.deletionIterations--
	if w.deletionIterations > 0 || countExisting(w.pods) > 0 {
		return
	}

	w.recreateRaftCluster()
}

// recreateRaftCluster creates a RaftCluster with the name of the deleted one, an empty status and a random size. In
// half of the cases the old volumes still exist.
func (w *world) recreateRaftCluster() {
	w.want.Deleting = false
	w.want.Paused = false
	w.want.ReplaceMember = ""
	if at, ok := w.newestVersion(); ok {
		w.resourceVersion++
		w.setVersion(at)
	}

	w.persisted = model.PersistedState{}
	w.want.UID += "+"
	w.job = nil
	w.objectsOutdated = true
	w.resourceVersion++
	w.unreachable = [maxPods]bool{}
	w.want.Replicas = []int32{1, 3, 5}[w.rng.IntN(3)]
	if w.oneIn(2) {
		// The volumes are kept, and the operator adopts the cluster on them. If a claim is not annotated, the operator
		// cannot know the cluster's size, so the user must give the new RaftCluster the old size.
		if slices.ContainsFunc(w.claims[:], func(c *claimState) bool {
			return c != nil && c.cluster == w.serving.id && c.annotated != c.member
		}) {
			w.want.Replicas = int32(countExisting(w.claims) | 1) // rounded up to an odd number
		}
		return
	}

	w.serving, w.groups = nil, nil
	for _, c := range w.claims {
		if c != nil {
			c.terminating = true
		}
	}
}

// runStatefulSet simulates the StatefulSet controller, and completes the deletion of Pods and claims.
func (w *world) runStatefulSet() {
	for n, p := range w.pods {
		// A deleted Pod disappears once its kubelet confirms that it has stopped, or if the deletion was forced.
		if p != nil && p.terminating && (p.forceDeleted || w.claims[n].confirmsStop()) {
			w.pods[n] = nil
		}
	}

	for n, c := range w.claims {
		// A Pod blocks the deletion of its claim, unless the claim never got a volume.
		if c != nil && c.terminating && (w.pods[n] == nil || c.isEmpty()) {
			w.claims[n], w.pods[n] = nil, nil
		}
	}

	w.runVolumes()
	if w.statefulSet == nil || w.statefulSet.Terminating {
		return
	}

	// Create the missing claims and Pods from the template.
	for n := range w.statefulSet.Replicas {
		if w.claims[n] == nil && w.refusedKind == kindClaim {
			continue
		}
		if w.claims[n] == nil {
			w.claims[n] = &claimState{
				uid:          w.newID("claim"),
				class:        w.templateClass,
				attributes:   newAttributes(w.templateAttributes),
				createdEmpty: w.persisted.Initialized,
				size:         w.statefulSet.Storage,
				capacity:     w.statefulSet.Storage,
			}
		}
		if w.pods[n] == nil && !w.claims[n].terminating && !w.blocked[n] && w.refusedKind != kindPod {
			w.pods[n] = &podState{
				uid:           w.newID("pod"),
				createdAt:     w.now,
				lastReadyAt:   w.now,
				lastRunningAt: w.now,
				revision:      w.statefulSet.Revision,
				minor:         minorIn(w.statefulSet.Image),
				untagged:      w.statefulSet.Version == "",
				abandoned:     w.statefulSet.AbandonedClusters,
				unscheduled:   true,
				brokenImage:   isBroken(w.statefulSet.Image),
			}
		}
	}

	// Delete the Pods beyond the replica count. Their claims stay.
	for _, p := range w.pods[w.statefulSet.Replicas:] {
		if p != nil {
			p.terminating = true
		}
	}
}

// runMember simulates the scheduler, the kubelet and the member for Pod n. A member that has no ID generates one.
func (w *world) runMember(n int32) {
	p, c := w.pods[n], w.claims[n]
	if c.beyondPartition {
		return // its kubelet receives no changes
	}

	p.unscheduled = p.unscheduled && !w.canSchedule(int(n))
	if p.unscheduled || p.brokenImage {
		return
	}

	// A member that is about to start first chooses its data directory, which matters after a restore or a recovery.
	if !p.running && !p.terminating && !c.isLost() && !slices.Contains(w.badRevisions, p.revision) {
		c.chooseData(p.abandoned)
	}

	noVolume := c.isLost() || c.isEmpty() || c.class == unmountableClass
	if p.terminating || slices.Contains(w.badRevisions, p.revision) || noVolume || w.isTooOld(p, c.cluster) {
		p.running = false
		return
	}

	starting := !p.running
	p.running = true
	if starting {
		c.incarnation++
		p.sourceDigest = ""
	}
	if c.member == "" {
		c.member = w.newID("m")
	}
	if w.delays && c.staleMembership && w.oneIn(2) {
		c.staleMembership = false
	}

	g := w.group(c.cluster)

	// Once its cluster serves clients, the member deletes its other data directories.
	if g != nil && g.openToClients && !c.corrupt {
		c.standbys = nil
	}
	if g == nil || c.corrupt || g.leader == "" {
		return
	}

	// The member learns from the leader whether it was removed. If so, it erases its data and gets a new ID.
	if _, member := g.membership.Find(c.member); !member {
		// A running member that learns of its removal generates a new ID only at its next start.
		c.removed = w.delays && !starting
		if !c.removed {
			*c = claimState{
				uid:          c.uid,
				annotated:    c.annotated,
				terminating:  c.terminating,
				member:       w.newID("m"),
				class:        c.class,
				attributes:   c.attributes,
				createdEmpty: c.createdEmpty,
				size:         c.size,
				capacity:     c.capacity,
				incarnation:  c.incarnation,
			}
		}
	}
}

// healthyMembers returns the IDs of the members of g that are running with intact data. During a partition, it returns
// only the majority on the far side, because only those members can form a quorum. The result is valid only until the
// next call.
func (w *world) healthyMembers(g *group) ids {
	partitioned := w.isPartitioned()
	w.healthy = w.healthy[:0]
	for n, p := range w.pods {
		if p == nil {
			continue
		}
		c := w.claims[n]
		runs := p.running && !p.terminating
		if partitioned {
			runs = c.beyondPartition
		}
		if runs && c.cluster == g.id && !c.corrupt && !c.removed {
			w.healthy = append(w.healthy, c.member)
		}
	}
	return w.healthy
}

// votesInNew reports whether e votes in the new configuration, and votesInOld whether it votes in the old
// configuration. The simulation does not use the planner's functions for this, because they are under test.
func votesInNew(e admin.Member) bool {
	return e.Suffrage == admin.SuffrageVoter || e.Suffrage == admin.SuffrageIncoming
}

func votesInOld(e admin.Member) bool {
	return e.Suffrage == admin.SuffrageVoter || e.Suffrage == admin.SuffrageOutgoing
}

// hasQuorum reports whether the members in up are a majority in both configurations of m.
func hasQuorum(m *Membership, up ids) bool {
	var all, alive, oldAll, oldAlive int
	for _, e := range m.Members {
		there := up.has(e.ID)
		if votesInNew(e) {
			all++
			if there {
				alive++
			}
		}
		if votesInOld(e) {
			oldAll++
			if there {
				oldAlive++
			}
		}
	}
	return 2*alive > all && 2*oldAlive > oldAll
}

// runGroup simulates Raft for group g: it elects a leader, commits membership changes, completes joint consensus
// changes, and lets new members join and catch up.
func (w *world) runGroup(g *group) {
	up := w.healthyMembers(g)
	if !hasQuorum(g.membership, up) {
		g.leader = ""
		return
	}

	// If the leader is down or no longer votes, elect a random running voter.
	if e, _ := g.membership.Find(g.leader); !up.has(g.leader) || !votesInNew(e) {
		candidates := 0
		for _, e := range g.membership.Members {
			if votesInNew(e) && up.has(e.ID) {
				candidates++
				if w.oneIn(candidates) { // reservoir sampling: every candidate is equally likely to win
					g.leader = e.ID
				}
			}
		}
		g.term++
	}

	switch {
	// A membership change takes a random time to commit. The leader then leaves a joint configuration by itself.
	case !g.membership.Committed:
		if w.oneIn(2) {
			m := *g.membership
			m.Committed = true
			g.membership = &m
		}
	case g.membership.Joint && w.oneIn(2):
		var members []admin.Member
		for _, e := range g.membership.Members {
			if e.Suffrage == admin.SuffrageIncoming {
				e.Suffrage = admin.SuffrageVoter
			}
			if e.Suffrage != admin.SuffrageOutgoing {
				members = append(members, e)
			}
		}
		w.changeMembership(g, members, false)
	}

	for n, c := range w.claims {
		p := w.pods[n]
		if c == nil || p == nil || !p.running || c.member == "" {
			continue
		}

		// A member that was added to the membership joins, and catches up a random time later.
		if _, member := g.membership.Find(c.member); member && c.cluster == "" && !w.isTooOld(p, g.id) {
			c.cluster = g.id
		}
		if c.cluster == g.id && !c.corrupt && !p.terminating && w.oneIn(2) {
			c.caughtUp = c.class != tinyClass
		}
	}
}

// changeMembership sets the membership of g. If w.delays is set, the change may be committed later, and some members
// learn of it later.
func (w *world) changeMembership(g *group, members []admin.Member, joint bool) {
	g.previousMembership = g.membership
	g.membership = &Membership{
		Index:     g.previousMembership.Index + 1,
		Committed: !w.delays || w.oneIn(2),
		Joint:     joint,
		Members:   members,
	}
	if !w.delays {
		return
	}

	for _, c := range w.claims {
		if c != nil && c.cluster == g.id {
			c.staleMembership = w.oneIn(3)
		}
	}
}

// hasCaughtUp reports whether the member with the given ID has caught up.
func (w *world) hasCaughtUp(id string) bool {
	return slices.ContainsFunc(w.claims[:], func(c *claimState) bool {
		return c != nil && c.member == id && c.caughtUp
	})
}

// startCluster creates a cluster in which all desired members already serve clients.
func (w *world) startCluster() {
	size := w.want.Replicas
	minAvailable := budget(int(size))

	w.statefulSet = &model.StatefulSet{
		Replicas: size,
		Revision: w.revision,
		Image:    w.want.Image,
		Version:  w.want.Version,
		Storage:  w.want.Storage,
	}

	w.minAvailable = &minAvailable
	w.objectsOutdated = false
	g := &group{
		id:            w.newID("cluster"),
		membership:    &Membership{Index: 1, Committed: true},
		openToClients: true,
		term:          1,
	}
	for n := range size {
		id := w.newID("m")
		w.pods[n] = &podState{uid: w.newID("pod"), revision: w.revision, minor: w.minor, running: true}

		w.claims[n] = &claimState{
			uid:         w.newID("claim"),
			annotated:   id,
			member:      id,
			cluster:     g.id,
			caughtUp:    true,
			size:        w.want.Storage,
			capacity:    w.want.Storage,
			incarnation: 1,
		}

		g.membership.Members = append(g.membership.Members, admin.Member{
			ID:       id,
			Name:     w.names[n],
			Suffrage: admin.SuffrageVoter,
		})
	}

	w.rng.Shuffle(int(size), func(i, j int) {
		m := g.membership.Members
		m[i], m[j] = m[j], m[i]
	})
	g.leader = w.claims[w.rng.IntN(int(size))].member
	w.groups, w.serving = []*group{g}, g
	w.persisted = model.PersistedState{ClusterID: g.id, BootstrapMember: w.claims[0].member, Initialized: true}
	w.persisted.Version = w.want.Version
	w.persisted.Image = w.want.Image
	w.persisted.ClusterVersion = clusterVersionOf(w.minor)
	g.minor = w.minor
}

// persistOperation writes op to the status.
func (w *world) persistOperation(op *api.Operation) {
	old := w.persisted.Operation
	if !reflect.DeepEqual(old, op) {
		w.resourceVersion++
	}
	w.persisted.Operation = op
}

// hasData reports whether the member in Pod n has the serving group's data, and the operator can see that because the
// member responds or is ready.
func (w *world) hasData(n int) bool {
	p, c := w.pods[n], w.claims[n]
	return p != nil && p.running && w.serving != nil && c.cluster == w.serving.id && !c.corrupt && !c.removed &&
		(!w.unreachable[n] || w.ready(n))
}

// ready reports whether Kubernetes considers Pod n ready.
func (w *world) ready(n int) bool {
	return w.serves(n) && !w.isPartitioned() && (w.unreadyRevision == "" || w.pods[n].revision != w.unreadyRevision)
}

// serves reports whether the member in Pod n serves clients.
func (w *world) serves(n int) bool {
	p, c := w.pods[n], w.claims[n]
	g := w.group(c.cluster)
	if g == nil || !p.running || c.corrupt || c.removed || !g.openToClients || g.leader == "" {
		return false
	}
	e, _ := g.membership.Find(c.member)
	return (votesInNew(e) || votesInOld(e)) && !w.sendsClientsAway(n)
}

// newestVersion returns the newest minor version that a member runs.
func (w *world) newestVersion() (minor int, ok bool) {
	for n, p := range w.pods {
		if w.hasData(n) {
			minor, ok = max(minor, p.minor), true
		}
	}
	return minor, ok
}
