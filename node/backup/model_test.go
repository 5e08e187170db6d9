package backup_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

var (
	modelSeeds = flag.Uint64("model.seeds", uint64(seeds.Count(200)), "number of seeds of TestModel")
	modelFrom  = flag.Uint64("model.from", 1, "first seed of TestModel; the others follow")
	modelSeed  = flag.Uint64("model.seed", 0, "run only this seed of TestModel, and print its steps")
)

// archiveInterval is the time between the leader's uploads.
const archiveInterval = 2 * time.Second

// TestModel is a randomized test of archiving, backups, pruning and restores. For each seed, it creates a world: a
// cluster with real stores and archivers but without Raft, an in-memory bucket, and a simulated clock. It then performs
// random steps, such as writes, backups, elections and faults.
//
// The model is the list of all states that each cluster has passed through (model_state_test.go). It serves as the
// oracle: world.restoreAndCheck compares every restored store with that list. The test checks these properties:
//
//   - Every restore either fails, or returns exactly a state that the cluster had at the reported revision and time.
//   - No restored lease can be renewed.
//   - No restore fails before the first fault. A quarter of the seeds have no faults.
//   - While the leader reports a healthy archive and no object has been tampered with, the reported revision can be
//     restored. After a clean stop, every write can be restored.
//   - After the faults end, new writes become restorable without manual intervention, except for the takeover that a
//     cluster asks for if it has lost the location.
//   - A cluster can be restored onto a volume of the size that it ran on. Half of the seeds use small volumes.
//   - The retention period remains restorable while the leader takes and prunes frequent backups, which it does in a
//     third of the seeds.
//   - Even if objects are damaged, pruning never removes a state within the retention period.
//   - Deltas with the extension of early builds are restored, and deltas with an unknown extension are never skipped
//     silently.
//   - A period that verified backups have proven can be restored, and damage before a verified backup is found.
//   - After an in-place restore, a default restore returns the live cluster unless the leader reports a problem, and
//     the replaced branch remains restorable. Two fifths of the seeds include in-place restores.
//   - A default restore never returns a cluster that has not owned the location. In three of seven seeds, other
//     clusters compete for it (model_owner_test.go).
//   - A standby only ever has states of its source, and can take the source's place. About a fifth of the seeds have
//     one (model_standby_test.go and model_promotion_test.go).
//
// A seed determines the steps and their timing. It does not determine the random parts of object names, or the order of
// goroutines that wake at the same instant.
func TestModel(t *testing.T) {
	t.Parallel()
	keys := newModelKeys(t)

	// Each object allocates megabytes for its compression, and little survives, so frequent collections only cost time.
	gcPercent := debug.SetGCPercent(800)
	t.Cleanup(func() { debug.SetGCPercent(gcPercent) })

	totals := modelTotals{standbyEvents: map[string]int{}}
	t.Cleanup(func() {
		t.Logf("%d restores were exact, and %d were refused", totals.exact.Load(), totals.refused.Load())
		t.Logf("leaders have pruned %d backups", totals.prunedByLeaders.Load())
		for _, event := range sortedKeys(totals.standbyEvents) {
			t.Logf("standbys: %d times, %s", totals.standbyEvents[event], event)
		}
	})
	for _, seed := range seedsToRun() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			seeds.Try(t, fmt.Sprint("make backup-model SEED=", seed), func() bool {
				synctest.Test(t, func(t *testing.T) { newWorld(t, seed, keys, &totals).run() })
				return !t.Failed()
			})
		})
	}
}

// earlierFailures lists the seeds that have found a bug in the past.
var earlierFailures = []uint64{
	37,   // pruning by age while a manifest's signature has a flipped bit
	333,  // an abandoned cluster uploads marks for times that its successor also covers
	3435, // slow listings cause long pauses between listings while a copy of the cluster stops
	3786, // a copy of the cluster reaches the same auth version with a different role
	5651, // the same after a rollback

	67914716,  // a leader extends its branch after scheduled backups have started two later branches
	189238786, // two leaders upload the same revisions after the newest backup
	221938619, // a rehearsal displaces a restore that has failed, beside the living cluster
	221938636, // the owner has uploaded since a rehearsal's claim, but has not noticed the claim yet
	221939553, // a copy of the cluster uploads a last delta without marks
	221942301, // a rehearsal displaces a cluster that was confirmed by a takeover, but never started
	546280428, // a copy of the cluster writes briefly to a location with many former clusters
	546280759, // a delta is damaged that holds the first marks after a hibernation
	546283932, // the same after a restart

	263,       // a standby loads an inherited backup with a role that the branch does not have
	302,       // a standby follows a copy of the cluster up to the same auth version with a different role
	142,       // a second request arrives just before a standby opens
	412,       // a confirmed promotion that the location cannot record is interrupted after its raise
	863,       // the same, and the standby's own archive claims the location during the next challenge
	29724650,  // the record of a switchover is damaged, so the one before it names the former owner
	29723682,  // the record of a failover is stored, but its response is lost
	969239793, // the owner is lost before its new leader has reported
	969240354, // the standby's leader changes at the end of the quiet period
}

// seedsToRun returns the seeds that the flags select, plus earlierFailures.
func seedsToRun() []uint64 {
	if *modelSeed != 0 {
		return []uint64{*modelSeed}
	}

	var list []uint64
	for i := range *modelSeeds {
		list = append(list, *modelFrom+i)
	}
	for _, seed := range earlierFailures {
		if !slices.Contains(list, seed) {
			list = append(list, seed)
		}
	}
	return list
}

// modelTotals counts events across all seeds. The counts are only logged, to show that the test exercises them.
type modelTotals struct {
	exact, refused, prunedByLeaders atomic.Int64

	mu            sync.Mutex
	standbyEvents map[string]int
}

func (t *modelTotals) countStandbyEvent(event string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.standbyEvents[event]++
}

// modelKeys holds the keys and key files that all seeds share.
type modelKeys struct {
	encryption format.Keys
	// signing is the path of the clusters' signing key, and forgersKey is the path of a key that no restore trusts.
	signing, forgersKey string
}

func newModelKeys(t *testing.T) modelKeys {
	keys := modelKeys{encryption: nodetest.NewBackupKeys(t)}
	keys.signing, _ = nodetest.NewSigningKey(t)
	keys.forgersKey, _ = nodetest.NewSigningKey(t)
	return keys
}

// world is the state of one seed's run: the bucket, the simulated clusters, and the expected results.
type world struct {
	t      *testing.T
	rand   *rand.Rand
	keys   modelKeys
	totals *modelTotals

	bucket *bucket
	// retainBytes is how much compacted history each member may keep until it is archived.
	retainBytes atomic.Int64
	// volumeBytes is the size of every volume, or 0 for no limit.
	volumeBytes int64
	// policy determines when the leader takes and prunes automatic backups. Zero means the default policy.
	policy archive.Policy
	// schedules lists the schedules that a backup randomly picks from. "" means a manual backup.
	schedules []string
	// signingKeyFile is "" if backups are not signed.
	signingKeyFile         string
	writerKeys, readerKeys format.Keys

	// cluster is the cluster under test. firstCluster is its original ID, before any restores.
	cluster      *modelCluster
	firstCluster string
	// others are second clusters with the same ID, which write to the same bucket for a while. They are either copies,
	// which have the signing key, or forgers, which do not. neighbor is an unrelated cluster in the same bucket.
	others   []*modelCluster
	neighbor *modelCluster
	// started lists every cluster that was ever started, so that finish can stop them all.
	started []*modelCluster
	// genuine lists all histories that a restore may legitimately return, which excludes those of forgers.
	genuine []*history
	// saved holds copies of the cluster's volume, to which a fault can later roll the cluster back.
	saved []volume
	// backups lists the cluster's manual and scheduled backups that have not been pruned.
	backups []format.Manifest
	// counter is the last result of unique.
	counter int64
	// restoresInPlace enables in-place restores. abandoned corresponds to the RaftCluster's status.abandonedClusterIDs.
	restoresInPlace bool
	abandoned       []string
	// isContested enables the incidents of model_owner_test.go.
	isContested bool
	// hasStandby enables model_standby_test.go. standby follows the bucket, and is nil until it has been created.
	hasStandby   bool
	standby      *modelCluster
	standbyBegan time.Time
	// standbyRand makes the standby's choices, so that they do not change the seed's other steps.
	standbyRand *rand.Rand

	faults faults

	logMu sync.Mutex
	began time.Time
	log   []string
}

func newWorld(t *testing.T, seed uint64, keys modelKeys, totals *modelTotals) *world {
	// The simulated clock starts in 2000, but a restore derives the new revision from the clock, and requires a later
	// date.
	pause(27 * 366 * 24 * time.Hour)

	w := &world{
		t:      t,
		rand:   rand.New(rand.NewPCG(seed, 0)),
		keys:   keys,
		totals: totals,
		bucket: &bucket{objects: map[string]*storedObject{}},
		began:  time.Now(),
	}
	w.retainBytes.Store(1 << 30)
	// Some features depend directly on the seed, so that any range of seeds covers them evenly.
	w.volumeBytes = volumeBytesOf(seed)
	w.choosePolicy(seed)
	w.restoresInPlace = seed%5 >= 3
	w.isContested = slices.Contains([]uint64{0, 1, 3}, seed%7)
	w.hasStandby = hasStandby(seed)
	w.standbyRand = rand.New(rand.NewPCG(seed, 1))

	// A quarter of the worlds encrypt their backups, and half of them sign their backups.
	if w.chance(4) {
		w.writerKeys.Recipients = keys.encryption.Recipients
		w.readerKeys.IdentityFile = keys.encryption.IdentityFile
	}
	if w.chance(2) {
		w.signingKeyFile = keys.signing
		nodetest.NoError(t, w.writerKeys.ReadSigningKey(keys.signing))
		nodetest.NoError(t, w.readerKeys.ReadPublicKeys(keys.signing))
	}
	return w
}

// chance returns true with probability 1/n.
func (w *world) chance(n int) bool { return w.rand.IntN(n) == 0 }

// between returns a random duration in [low, high).
func (w *world) between(low, high time.Duration) time.Duration {
	return low + time.Duration(w.rand.Int64N(int64(high-low)))
}

func pick[T any](w *world, all []T) T { return all[w.rand.IntN(len(all))] }

// unique returns a number that it has not returned before.
func (w *world) unique() int64 {
	w.counter++
	return w.counter
}

func (w *world) newClusterID() string { return fmt.Sprintf("%016x", w.rand.Uint64()) }

func (w *world) newLatency() time.Duration { return w.between(time.Millisecond, 60*time.Millisecond) }

// pause advances the simulated clock by d, and waits until all other goroutines are idle.
func pause(d time.Duration) {
	if d > 0 {
		<-time.After(d)
	}
	synctest.Wait()
}

func (w *world) logf(format string, args ...any) {
	w.logMu.Lock()
	defer w.logMu.Unlock()
	w.log = append(w.log, time.Now().UTC().Format("04:05.000 ")+fmt.Sprintf(format, args...))
}

// run performs 40 to 80 random steps, and then the final checks.
func (w *world) run() {
	defer w.finish()

	w.runCluster(w.emptyVolume())
	w.firstCluster = w.cluster.cluster
	if w.chance(5) {
		w.waitForArchive() // the cluster under test is the first to claim the location
		w.neighbor = w.start(w.emptyVolume(), 1, w.signingKeyFile)
		w.genuine = append(w.genuine, w.neighbor.history)
		pause(claimTime)
	}
	w.waitForArchive()

	w.faults.enable(w)
	w.takeSteps(40 + w.rand.IntN(40))
	w.promoteStandbys()

	// End the faults, and check that the archive heals. The last check damages objects, so nothing can follow it.
	w.checkRecovery()
	w.checkStandbyRecovery()
	for range 3 {
		w.checkRandomRestore()
	}
	w.checkPolicy()
	w.checkOtherFormats()
	w.checkProofs()
	w.checkPruningWithDamage()
}

func (w *world) takeSteps(n int) {
	for range n {
		w.step()
		w.stepStandby()
		pause(w.between(time.Millisecond, 1500*time.Millisecond))
	}
}

// finish stops all clusters. It prints the steps if the test has failed.
func (w *world) finish() {
	for _, c := range w.started {
		c.shutDown(abruptly)
	}
	w.checkLeadersDeletions()
	w.checkSightings()

	if w.t.Failed() || *modelSeed != 0 {
		w.t.Logf("steps:\n%s", strings.Join(w.log, "\n"))
	}
}

// runCluster starts the cluster under test from v, with one to three members.
func (w *world) runCluster(v volume) {
	w.cluster = w.start(v, 1+w.rand.IntN(3), w.signingKeyFile)
	w.genuine = append(w.genuine, w.cluster.history)
}

// waitForArchive waits long enough for a healthy archive to upload all pending writes, and to take a backup.
func (w *world) waitForArchive() { pause(2*archiveInterval + 2*time.Second) }

// step performs one random action. Each threshold is a cumulative percentage: for example, 6% of the steps compact.
func (w *world) step() {
	dice := w.rand.IntN(100)
	switch {
	case dice < 3 && w.restoresInPlace:
		w.restoreInPlace()
	case dice < 5 && w.restoresInPlace:
		w.checkDefaultRestore()
	case dice >= 5 && dice < 8 && w.isContested:
		w.contest()
	case dice < 50:
		w.write(w.cluster)
	case dice < 56:
		w.compact()
	case dice < 63:
		w.cluster.elect(w.rand.IntN(len(w.cluster.members)))
		w.logf("member %d leads", w.cluster.leader)
	case dice < 70:
		w.backUpAndPrune()
	case dice < 78:
		w.checkRandomRestore()
	case dice < 80:
		w.checkStatus()
	case dice < 81:
		pause(w.between(10*time.Second, 70*time.Second))
	case dice < 82:
		w.simulateDisaster()
	case dice < 88:
		w.saved = append(w.saved, w.cluster.save())
	default:
		w.faults.inject(w)
	}

	// The other clusters write too, so that their histories diverge.
	for _, c := range append(w.others, w.neighbor) {
		if c != nil && w.chance(3) {
			w.write(c)
		}
	}
}

// write commits a random command. It uses few distinct keys and values, so that different histories often contain
// identical writes.
func (w *world) write(c *modelCluster) {
	leases := sortedKeys(c.last().leases)
	var cmd command.Command

	dice := w.rand.IntN(12)
	switch {
	case dice == 0:
		cmd.Auth = &auth.Change{Op: auth.AddRole, Role: fmt.Sprint("role", w.unique())}
	case dice == 1:
		id := w.unique()
		cmd.Grant = &kv.Lease{ID: id, TTL: ttlOf(id)}
	case dice == 2 && len(leases) > 0:
		cmd.Revoke = &command.Revocation{Leases: []int64{pick(w, leases)}}
	default:
		// A transaction puts or deletes one to three of the keys a to e. Each value is x or y.
		for _, i := range w.rand.Perm(5)[:1+w.rand.IntN(3)] {
			key := []byte{byte('a' + i)}
			op := command.Op{Put: &command.PutRequest{Key: key, Value: []byte{byte('x' + w.rand.IntN(2))}}}
			if w.chance(4) {
				op = command.Op{Delete: &command.DeleteRequest{Key: key}}
			} else if len(leases) > 0 && w.chance(3) {
				if id := pick(w, leases); !slices.Contains(c.last().nonRenewable, id) {
					op.Put.Lease = id
				}
			}
			cmd.Txn.Success = append(cmd.Txn.Success, op)
		}
	}

	if !w.fitIntoVolume(c, &cmd) {
		return
	}
	c.commit(cmd)
	if c == w.cluster {
		w.logf("wrote %v", c.last())
	}
}

// ttlOf derives a lease's TTL from its ID, so that a restored TTL can be checked without knowing the history.
func ttlOf(lease int64) int64 { return 100 + lease }

// compact compacts the store at its current revision.
func (w *world) compact() {
	if store := w.cluster.caughtUpLeader().store; store.Compacted() < store.Revision() {
		w.cluster.commit(command.Command{Compact: &command.Compaction{Revision: store.Revision()}})
		w.logf("compacted at revision %d", store.Revision())
	}
}

// repository returns a new connection to the bucket, as a separate backup or restore command would open it.
func (w *world) repository(keys format.Keys) catalog.Repository {
	return catalog.Repository{
		Store: connection{bucket: w.bucket, latency: w.newLatency(), killed: new(atomic.Bool)},
		Keys:  keys,
	}
}

// backUpAndPrune takes a manual or scheduled backup, prunes its schedule, and checks that exactly the expired backups
// were deleted. Both operations may only fail after a fault.
func (w *world) backUpAndPrune() {
	r := w.repository(w.writerKeys)
	created, err := backup.Create(w.t.Context(), r, backup.Request{
		Source:   pick(w, w.cluster.members).source(),
		Name:     fmt.Sprint("backup", w.unique()),
		Schedule: pick(w, w.schedules),
	})
	w.logf("backup %s of schedule %q, branch %d, revision %d: %v",
		created.Name, created.Schedule, created.Branch, created.Revision, err)
	if err != nil {
		w.requireFault("a backup failed: %v", err)
		return
	}
	if created.Diverged {
		w.requireFault("a backup started a new branch")
	}
	w.backups = append(w.backups, created.Manifest)

	keep := prune.Keep{Count: 1 + w.rand.IntN(3)}
	pruned, err := prune.Apply(w.t.Context(), r, created.Manifest, keep)
	w.logf("kept %d, pruned %+v: %v", keep.Count, pruned, err)
	if err != nil {
		w.requireFault("pruning failed: %v", err)
	}
	w.checkAndRecordPruning(pruned.Backups, created.Manifest, keep)
}

// simulateDisaster kills the cluster, and continues with a new cluster that is restored from the newest state in the
// bucket. If an earlier fault makes the restore fail, the old cluster restarts instead.
func (w *world) simulateDisaster() {
	w.logf("disaster")
	w.stopOthers()
	last := w.cluster.save()
	w.cluster.shutDown(abruptly)
	pause(time.Second)

	store, done, err := w.restoreAndCheck(catalog.Point{Cluster: w.firstCluster})
	if err != nil {
		w.runCluster(last)
		return
	}

	// A recreated RaftCluster has not abandoned any cluster.
	w.abandoned = nil
	w.runRestored(store, done)
	w.waitForArchive()
	pause(claimTime) // until then, a default restore waits for the old cluster
}

// runRestored starts a new cluster under test from a restored store.
func (w *world) runRestored(store *kv.Store, done restore.Result) {
	w.runRestoredAs(w.newClusterID(), store, done)
}

func (w *world) runRestoredAs(cluster string, store *kv.Store, done restore.Result) {
	// The saved volumes and the backups belong to the old cluster.
	w.saved = nil
	w.backups = nil
	w.runCluster(w.restoredVolume(cluster, store, done))
	w.logf("cluster %s continues", cluster)
}

// restoredVolume returns the volume of a new cluster with a restored store. Its revision must exceed all earlier
// revisions.
func (w *world) restoredVolume(cluster string, store *kv.Store, done restore.Result) volume {
	first, err := readState(store)
	nodetest.NoError(w.t, err)
	first.reachedAt = time.Now()
	first.revision = done.NewRevision
	w.checkRevisionIsNew(first.revision)
	return w.saveVolume(store, history{cluster: cluster, states: []*state{first}})
}

// checkRevisionIsNew checks that the first revision of a cluster exceeds all earlier revisions.
func (w *world) checkRevisionIsNew(revision int64) {
	for _, h := range w.genuine {
		if h.last().revision >= revision {
			w.t.Errorf("the new cluster starts at revision %d, want more than revision %d of cluster %s",
				revision, h.last().revision, h.cluster)
		}
	}
}

// stopOthers stops the copies and the forgers, each either gracefully or abruptly.
func (w *world) stopOthers() {
	for _, c := range w.others {
		c.shutDown(w.chance(2))
	}
	w.others = nil
}
