package lsm

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"raftsman.dev/hack/seeds"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/engine/valuefile"
	"raftsman.dev/node/wait"
)

// stateRow holds the number of the last batch, so that a recovered database shows which state it should have.
const stateRow = "m"

// world runs random batches, snapshots and restarts on a database and on a model. It also copies the disk at random
// writes, as a power loss would leave it.
type world struct {
	t      *testing.T
	random *rand.Rand
	disk   *vfs.MemFS
	db     db

	states    []rowModel // after each batch
	revision  int
	snapshots []openSnapshot

	mu          sync.Mutex
	crashRandom *rand.Rand
	flushed     int // the state that a Flush has made durable
	crashes     []crash
}

// openSnapshot is a snapshot with the rows that it must have.
type openSnapshot struct {
	engine.Snapshot
	want rowModel
}

// crash is a disk after a power loss, and the oldest state that it may have.
type crash struct {
	disk    *vfs.MemFS
	flushed int
}

// TestValuesAgainstAModel checks the invariants in the package doc: every snapshot keeps its rows, and after a power
// loss the database has the complete state of some batch.
func TestValuesAgainstAModel(t *testing.T) {
	for _, seed := range seeds.Of(t, 60) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runWorld(t, seed) })
		})
	}
}

func runWorld(t *testing.T, seed uint64) {
	w := &world{
		t:           t,
		random:      rand.New(rand.NewPCG(seed, 1)),
		crashRandom: rand.New(rand.NewPCG(seed, 2)),
		disk:        vfs.NewCrashableMem(),
		states:      []rowModel{{}},
	}
	must(t, errors.Join(openSmall(t, w.disk).Close(), syncDir(w.disk, ""), syncDir(w.disk, "store")))
	w.open()
	defer func() { w.close() }()

	for range 300 {
		w.step()
		w.checkCrashes()
	}
}

func (w *world) open() {
	w.db = openSmall(w.t, errorfs.Wrap(w.disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			w.beforeWrite(op)
		}
		return nil
	})))
}

func (w *world) close() {
	for _, s := range w.snapshots {
		must(w.t, s.Close())
	}
	w.snapshots = nil
	must(w.t, w.db.Close())
}

// beforeWrite may simulate a power loss. That is likelier at syncs and removals, where the order matters.
func (w *world) beforeWrite(op errorfs.Op) {
	w.mu.Lock()
	defer w.mu.Unlock()

	odds := 100
	if isSync(op) || op.Kind == errorfs.OpRemove {
		odds = 8
	}
	if w.crashRandom.IntN(odds) == 0 {
		surviving := []int{0, 50, 100}[w.crashRandom.IntN(3)]
		disk := w.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: surviving, RNG: w.crashRandom})
		if op.Kind == errorfs.OpRemove && strings.HasSuffix(op.Path, valuefile.Suffix) {
			_ = disk.Remove(op.Path) // a removal may be durable at once
		}
		w.crashes = append(w.crashes, crash{disk, w.flushed})
	}
}

func (w *world) step() {
	n := w.random.IntN(100)
	switch {
	case n < 70:
		w.commitBatch()
	case n < 76:
		w.snapshots = append(w.snapshots, openSnapshot{w.db.NewSnapshot(), w.states[len(w.states)-1]})
	case n < 84:
		w.checkAndCloseSnapshot()
	case n < 92:
		must(w.t, wait.Sleep(w.t.Context(), collectPause))
	case n < 94:
		w.iterateDuringReclaim()
	case n < 97:
		w.flush()
	case n < 98:
		w.flush()
		w.close()
		w.open()
	default:
		w.states[len(w.states)-1].require(w.t, w.db, w.random)
	}
}

func (w *world) checkAndCloseSnapshot() {
	if len(w.snapshots) == 0 {
		return
	}

	i := w.random.IntN(len(w.snapshots))
	s := w.snapshots[i]
	s.want.require(w.t, s, w.random)
	must(w.t, s.Close())
	w.snapshots = slices.Delete(w.snapshots, i, i+1)
}

func (w *world) flush() {
	must(w.t, w.db.Flush())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.flushed = len(w.states) - 1
}

func (w *world) commitBatch() {
	state := maps.Clone(w.states[len(w.states)-1])
	delete(state, stateRow)

	commit(w.t, w.db, func(rows *engine.Writer) {
		n := w.random.IntN(100)
		switch {
		case n == 0:
			rows.DeleteKind(engine.ValueKind)
			clear(state)
			w.revision = 0
		case n < 15:
			share := w.random.Float64()
			for _, key := range slices.Sorted(maps.Keys(state)) {
				if w.random.Float64() < share {
					rows.DeleteSized([]byte(key), len(state[key]))
					delete(state, key)
				}
			}
		}
		w.addValues(rows, state)

		state[stateRow] = strconv.Itoa(len(w.states))
		rows.Set([]byte(stateRow), []byte(state[stateRow]))
	})
	w.states = append(w.states, state)
}

// addValues adds new values. Some continue a revision, are out of order, have a long key, or are set in Pebble.
func (w *world) addValues(rows *engine.Writer, state rowModel) {
	for i := range w.random.IntN(8) {
		w.revision += w.random.IntN(2)
		name := fmt.Sprint(w.random.IntN(3), "/", len(w.states), "/", i)
		if w.random.IntN(30) == 0 {
			name += strings.Repeat("long", 200)
		}

		key := valueKey(w.revision, name)
		value := strings.Repeat(name[:5], 1+w.random.IntN(2000))
		state[string(key)] = value
		if w.random.IntN(20) == 0 {
			rows.Set(key, []byte(value))
		} else {
			rows.Append(key, []byte(value))
		}
	}
}

// iterateDuringReclaim checks that an iterator continues correctly after the files under it have been replaced.
func (w *world) iterateDuringReclaim() {
	want := slices.Sorted(maps.Keys(w.states[len(w.states)-1]))
	reclaimAt := w.random.IntN(len(want) + 1)

	var got []string
	must(w.t, engine.EachRow(w.db.NewIter, "all", nil, nil, func(key, _ []byte) error {
		got = append(got, string(key))
		if len(got) != reclaimAt {
			return nil
		}
		return w.db.Reclaim(w.t.Context())
	}))
	if !slices.Equal(got, want) {
		w.t.Fatalf("the iteration returns %d rows, want %d", len(got), len(want))
	}
}

func (w *world) checkCrashes() {
	w.mu.Lock()
	crashes := w.crashes
	w.crashes = nil
	w.mu.Unlock()

	for _, c := range crashes {
		w.checkCrash(c)
	}
}

func (w *world) checkCrash(c crash) {
	recovered := openSmall(w.t, c.disk)
	defer recovered.Close()

	state := 0
	if value, closer, _ := recovered.Get([]byte(stateRow)); closer != nil {
		state, _ = strconv.Atoi(string(value))
		must(w.t, closer.Close())
	}
	if state < c.flushed {
		w.t.Fatalf("after a power loss the database has batch %d, but batch %d was flushed", state, c.flushed)
	}
	w.states[state].require(w.t, recovered, w.random)
}
