package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/standby"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/kv"
	release "raftsman.dev/node/version"
)

// This file is part of TestModel (model_test.go), a randomized test that runs simulated clusters against an in-memory
// bucket. A world is one run with one seed.

// modelCluster is a running cluster with real stores and archivers, but without Raft. A shared slice serves as the log.
// The leader applies each entry immediately, and followers catch up when they call their read barrier.
//
// The embedded history is the model: it records the expected state after each committed command.
type modelCluster struct {
	*history
	world   *world
	members []*modelMember
	stop    context.CancelFunc
	// running tracks the members' goroutines, and stop ends them.
	running sync.WaitGroup
	// killed cuts the members off: their read barriers and their requests to the bucket fail.
	killed atomic.Bool
	// abandoned is the value of the members' --abandoned-clusters flag.
	abandoned []string
	// onlyFollows is set while the cluster is a standby that must not write to the bucket.
	onlyFollows atomic.Bool
	// followed is the last revision that the cluster has had as a standby.
	followed int64

	mu sync.Mutex
	// log holds the entries that were committed since the members started.
	log    []kv.Entry
	leader int // -1 during an election
	term   uint64
	// interruptions decides which of a standby's steps end the leader's term. It is nil in a world without a standby.
	interruptions *rand.Rand
	// sightings holds what the cluster's store had after each of those steps, until world.checkSightings takes it.
	sightings []sighting
}

// modelMember is one member of a modelCluster.
type modelMember struct {
	cluster  *modelCluster
	store    *kv.Store
	archiver *archive.Archiver
	// standby is nil in a world without a standby.
	standby *standby.Service
	// clockError is the offset of the member's wall clock from the true time, as a time.Duration.
	clockError atomic.Int64
}

// volume is a saved copy of a store and its history, from which a cluster can be started.
type volume struct {
	history history
	chunks  [][]byte
}

func newStore(t testing.TB) *kv.Store {
	store, err := kv.Open("store", kv.Options{Engine: memory.New(), CacheSlots: 16, RetainHistory: true})
	nodetest.NoError(t, err)
	return store
}

// saveVolume copies the store and its history.
func (w *world) saveVolume(store *kv.Store, h history) volume {
	view := store.View()
	defer view.Close()

	v := volume{history: history{cluster: h.cluster, states: slices.Clone(h.states)}}
	nodetest.NoError(w.t, view.Export(func(chunk []byte) error {
		v.chunks = append(v.chunks, bytes.Clone(chunk))
		return nil
	}))
	return v
}

// emptyVolume returns the volume of a new cluster.
func (w *world) emptyVolume() volume { return w.volumeAfter(command.Command{Open: true}) }

// volumeAfter returns the volume of a new cluster whose log begins with the commands. They must not write keys.
func (w *world) volumeAfter(commands ...command.Command) volume {
	store := newStore(w.t)
	defer store.Close()

	if w.hasStandby {
		raise := command.Command{Version: release.Standbys, Versions: &command.VersionChange{Raise: true}}
		commands = slices.Insert(commands, 0, raise)
	}
	for _, cmd := range commands {
		nodetest.Expect(w.t, nil)(store.Apply([]kv.Entry{nextEntry(store, cmd)}, 0, nil))
	}

	first := &state{reachedAt: time.Now(), revision: 1, keys: map[string]version{}, leases: map[int64]int64{}}
	return w.saveVolume(store, history{cluster: w.newClusterID(), states: []*state{first}})
}

// nextEntry returns the log entry with cmd that follows the store's last entry.
func nextEntry(store *kv.Store, cmd command.Command) kv.Entry {
	index := store.Applied().Index + 1
	cmd.ID = command.ID{Origin: 1, Incarnation: 1, Seq: index}
	cmd.Floor = index
	return kv.Entry{Index: index, Term: 1, Command: cmd.AppendTo(nil)}
}

// start starts a cluster with the given number of members, each on a copy of v. A cluster whose signingKeyFile differs
// from the world's is a forger, whose objects no restore may trust.
func (w *world) start(v volume, members int, signingKeyFile string) *modelCluster {
	c := &modelCluster{
		history:   &history{cluster: v.history.cluster, states: slices.Clone(v.history.states)},
		world:     w,
		term:      1,
		abandoned: slices.Clone(w.abandoned),
	}
	for range members {
		c.members = append(c.members, &modelMember{cluster: c, store: w.loadVolume(v)})
	}

	var ctx context.Context
	ctx, c.stop = context.WithCancel(w.t.Context())
	cfg := archive.Config{
		Location:       "bucket",
		Recipients:     w.writerKeys.Recipients,
		SigningKeyFile: signingKeyFile,
		Interval:       archiveInterval,
	}
	// A forger keeps the default policy, under which it never prunes during the test. Otherwise it could delete genuine
	// objects, which is a separate fault.
	if signingKeyFile == w.signingKeyFile {
		cfg.Policy = w.policy
	}
	for i, m := range c.members {
		member := m.forArchiver(i)
		m.archiver = archive.New(cfg, member)
		if w.hasStandby {
			m.standby = m.newStandbyService(cfg, member)
		}
	}
	if w.hasStandby {
		c.interruptions = rand.New(rand.NewPCG(w.standbyRand.Uint64(), 0))
	}
	for _, m := range c.members {
		c.running.Go(func() { m.archiver.Run(ctx) })
		if m.standby != nil {
			c.running.Go(func() { m.standby.Run(ctx) })
		}
	}

	w.started = append(w.started, c)
	return c
}

// loadVolume returns a new store with the content of v.
func (w *world) loadVolume(v volume) *kv.Store {
	store := newStore(w.t)
	in, err := store.BeginImport()
	nodetest.NoError(w.t, err)
	for _, chunk := range v.chunks {
		nodetest.NoError(w.t, in.Add(chunk))
	}
	nodetest.Expect(w.t, nil)(in.Finish())
	nodetest.NoError(w.t, store.Switch(in))
	return store
}

// forArchiver returns the archiver's interface to the member with the given index.
func (m *modelMember) forArchiver(index int) archive.Member {
	c, w := m.cluster, m.cluster.world
	id := c.cluster
	location := connection{bucket: w.bucket, latency: w.newLatency(), killed: &c.killed}
	location.onChange = func(object string) {
		if c.onlyFollows.Load() {
			w.t.Errorf("standby %s has changed %s, although no promotion is requested", id, object)
		}
	}
	// The name identifies the member in the log: the end of the cluster ID, the cluster run, and the member index.
	name := fmt.Sprintf("%s/%d.%d", id[12:], len(w.started), index)

	return archive.Member{
		Name:         name,
		Store:        m.store,
		Purge:        m.purge,
		RetainBytes:  w.retainBytes.Load,
		Reserve:      func(context.Context) (int, func(), error) { return 1 << 20, func() {}, nil },
		Barrier:      m.barrier,
		LeaderTerm:   func() uint64 { return c.termOf(index) },
		HasLeader:    func() bool { return true },
		Failed:       c.killed.Load,
		Cluster:      func() string { return id },
		Abandoned:    c.abandoned,
		Clock:        m.clock,
		OpenLocation: func(string) (objectstore.Store, error) { return location, nil },
		Log:          funcr.New(func(_, line string) { w.logf("%s: %s", name, line) }, funcr.Options{}),
	}
}

func (m *modelMember) clock() time.Time { return time.Now().Add(time.Duration(m.clockError.Load())) }

// termOf returns the current term if the member is the leader, and 0 otherwise.
func (c *modelCluster) termOf(member int) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leader != member {
		return 0
	}
	return c.term
}

// elect starts a new term with the given leader. -1 means no leader.
func (c *modelCluster) elect(member int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = member
	c.term++
}

// barrier is the member's read barrier. It applies all committed entries, and fails without a leader.
func (m *modelMember) barrier(context.Context) error {
	c := m.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leader < 0 || c.killed.Load() {
		return errors.New("no leader")
	}
	return m.applyLocked()
}

// applyLocked applies the log entries that the member has not applied yet, and purges the compacted history.
func (m *modelMember) applyLocked() error {
	applied := m.store.Applied().Index
	first := slices.IndexFunc(m.cluster.log, func(e kv.Entry) bool { return e.Index > applied })
	if first < 0 {
		return nil
	}

	results, err := m.store.Apply(m.cluster.log[first:], 0, nil)
	for _, r := range results {
		err = errors.Join(err, r.Err)
	}
	_, purgeErr := m.store.GC(math.MaxInt)
	return errors.Join(err, purgeErr)
}

func (m *modelMember) purge() {
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	if _, err := m.store.GC(math.MaxInt); err != nil {
		m.cluster.world.t.Error(err)
	}
}

// caughtUpLeader returns the leader, after making it apply the whole log.
func (c *modelCluster) caughtUpLeader() *modelMember {
	m := c.members[c.leader]
	nodetest.NoError(c.world.t, m.barrier(c.world.t.Context()))
	return m
}

// commit applies the command to the leader's store and to the model.
func (c *modelCluster) commit(cmd command.Command) {
	leader := c.caughtUpLeader()

	c.mu.Lock()
	c.log = append(c.log, nextEntry(leader.store, cmd))
	c.mu.Unlock()
	c.caughtUpLeader() // applies the new entry

	next := c.last().next()
	next.apply(cmd)
	c.states = append(c.states, next)
}

// save returns a copy of the leader's volume.
func (c *modelCluster) save() volume { return c.world.saveVolume(c.caughtUpLeader().store, *c.history) }

// These are the arguments of shutDown.
const (
	abruptly   = true
	gracefully = false
)

// shutDown stops the members. If kill is set, they cannot upload their last changes.
func (c *modelCluster) shutDown(kill bool) {
	c.killed.Store(kill)
	c.stop()
	c.running.Wait()
	c.killed.Store(true)
}

// source returns a backup.Source for the member.
func (m *modelMember) source() backup.Source {
	return backup.StoreSource{
		Store:     m.store,
		Cluster:   m.cluster.cluster,
		Abandoned: m.cluster.abandoned,
		SortBytes: 1 << 20,
		Barrier:   m.barrier,
	}
}
