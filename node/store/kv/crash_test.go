package kv

import (
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"raftsman.dev/hack/seeds"
)

// powerCut simulates a power loss just before the n-th write operation on a disk. The store keeps running, but powerCut
// takes a copy of the disk as it would be found afterwards. It also records the two log indexes between which the
// recovered store must be: the last that the store had reported as durable, and the last that it had received.
type powerCut struct {
	options func() Options // options for the store on this disk
	mu      struct {
		sync.Mutex
		disk             *vfs.MemFS
		writes           int // write operations so far
		cutAt            int // the number of the write at which power is lost; 0 means never
		rng              *rand.Rand
		survivingPercent int // how much of the unsynced data survives
		reportedDurable  uint64
		received         uint64

		// The state at the loss of power.
		found                       *vfs.MemFS
		durableAtCut, receivedAtCut uint64
	}
}

func newPowerCut(seed uint64, cutAt int) *powerCut {
	p := &powerCut{}
	p.options = func() Options { return smallOptions(p.fs()) }
	p.mu.disk, p.mu.cutAt = vfs.NewCrashableMem(), cutAt
	p.mu.rng = rand.New(rand.NewPCG(seed, uint64(cutAt)))
	p.mu.survivingPercent = []int{0, 50, 100}[p.mu.rng.IntN(3)]
	return p
}

// fs returns the disk for the store.
func (p *powerCut) fs() vfs.FS {
	return errorfs.Wrap(p.mu.disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpFileClose {
			p.beforeWrite()
		}
		return nil
	}))
}

func (p *powerCut) beforeWrite() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.writes++
	if p.mu.writes == p.mu.cutAt {
		p.mu.durableAtCut, p.mu.receivedAtCut = p.mu.reportedDurable, p.mu.received
		p.mu.found = p.mu.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: p.mu.survivingPercent, RNG: p.mu.rng})
	}
}

func (p *powerCut) reportDurable(at uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.reportedDurable = max(p.mu.reportedDurable, at)
}

func (p *powerCut) reportReceived(at uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.received = max(p.mu.received, at)
}

func (p *powerCut) lost() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.found != nil
}

// scenario is a fixed sequence of operations on one store: apply entries, flush, install a snapshot, apply more
// entries, close and reopen. It ends early at the power loss.
type scenario struct {
	*modelTest
	chunks             [][]byte // the snapshot
	hash               string   // hash of the final state
	snapshotIndex      uint64
	lastBeforeSnapshot uint64 // the last entry that the store applies before it receives the snapshot
}

// newScenario generates a random log of 450 entries. It applies the log to a store without faults, to get the snapshot
// and the final hash.
func newScenario(t *testing.T, seed uint64) *scenario {
	st := &scenario{
		modelTest:          &modelTest{t: t, seed: seed, gen: newGenerator(seed), model: newModel()},
		lastBeforeSnapshot: 200,
		snapshotIndex:      300,
	}

	st.extend(int(st.snapshotIndex))
	s := mustOpen(t, "model", smallOptions(vfs.NewMem()))
	defer func() {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}()

	st.catchUp(s)
	v := s.View()
	defer v.Close()

	if err := v.Export(func(chunk []byte) error {
		st.chunks = append(st.chunks, append([]byte(nil), chunk...))
		return nil
	}); err != nil {
		t.Fatal(err)
	}

	st.extend(150)
	st.catchUp(s)
	st.compare(s)
	st.hash = hashOf(t, s)
	return st
}

var errPowerLoss = errors.New("simulated power loss")

// run runs the scenario on a disk.
func (st *scenario) run(p *powerCut) error {
	s, err := Open("top/store", p.options())
	if err != nil {
		return err
	}

	err = st.apply(s, p, st.lastBeforeSnapshot)
	if err == nil {
		err = st.install(s, p)
	}
	if err == nil {
		err = st.apply(s, p, uint64(len(st.log)))
	}
	if err := errors.Join(err, s.Close()); err != nil {
		return err
	}

	if s, err = Open("top/store", p.options()); err != nil {
		return err
	}
	return errors.Join(st.apply(s, p, uint64(len(st.log))), s.Close())
}

// apply applies the entries up to the index last in batches, and flushes after every fifth batch.
func (st *scenario) apply(s *Store, p *powerCut, last uint64) error {
	for batch := 0; s.Applied().Index < last; batch++ {
		if p.lost() {
			return errPowerLoss
		}

		at := s.Applied().Index
		n := min(12, last-at)
		p.reportReceived(at + n)
		if _, err := s.Apply(st.log[at:at+n], 0, nil); err != nil {
			return err
		}

		if batch%5 == 4 {
			if err := s.Flush(); err != nil {
				return err
			}
			p.reportDurable(at + n)
		}

		durable, err := s.DurableIndex()
		if err != nil {
			return err
		}

		p.reportDurable(durable)
	}
	return nil
}

// install imports the exported state and switches to it.
func (st *scenario) install(s *Store, p *powerCut) error {
	if p.lost() {
		return errPowerLoss
	}

	in, err := s.BeginImport()
	if err != nil {
		return err
	}

	for _, chunk := range st.chunks {
		if err := in.Add(chunk); err != nil {
			return err
		}
	}

	if _, err := in.Finish(); err != nil {
		return err
	}

	p.reportReceived(st.snapshotIndex)
	if err := s.Switch(in); err != nil {
		return err
	}

	p.reportDurable(st.snapshotIndex)
	return nil
}

// checkRecovery opens the store after the loss of power. It must contain at least the entries reported as durable, and
// at most those it had received. After the rest of the log is applied, it must have the scenario's final hash.
func (st *scenario) checkRecovery(found Options, reportedDurable, received uint64, cutAt int) {
	t := st.t
	s, err := Open("top/store", found)
	if err != nil {
		t.Fatalf("seed %d, cut at %d: open: %v", st.seed, cutAt, err)
	}

	at := s.Applied().Index
	if at < reportedDurable || at > received {
		t.Fatalf("seed %d, cut at %d: applied index = %d, want %d to %d", st.seed, cutAt, at, reportedDurable, received)
	}
	if durable, err := s.DurableIndex(); err != nil || durable != at {
		t.Fatalf("seed %d, cut at %d: DurableIndex = %d, %v; want %d", st.seed, cutAt, durable, err, at)
	}

	st.catchUp(s)
	if got := hashOf(t, s); got != st.hash {
		t.Fatalf("seed %d, cut at %d: replayed from entry %d to state %s, want %s", st.seed, cutAt, at, got, st.hash)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestPowerLoss cuts the power at every write to the disk, including during the switch to a snapshot. The store must
// reopen with all entries that it had reported as durable, and none that it had not received. After the rest of the log
// is replayed, the state must be the same as without the power loss.
func TestPowerLoss(t *testing.T) {
	for _, seed := range seeds.Of(t, 1) {
		st := newScenario(t, seed)
		// A first run without a power loss counts the writes.
		complete := newPowerCut(seed, 0)
		if err := st.run(complete); err != nil {
			t.Fatal(err)
		}

		cuts := complete.mu.writes
		t.Logf("seed %d: %d places to cut", seed, cuts)
		step := seeds.Step(1)
		for cutAt := 1 + int(seed)%step; cutAt <= cuts; cutAt += step {
			p := newPowerCut(seed, cutAt)
			if err := st.run(p); err != nil && !errors.Is(err, errPowerLoss) {
				t.Fatalf("seed %d, cut at %d: %v", seed, cutAt, err)
			}
			if p.lost() { // this run may have had fewer writes, because their number depends on Pebble's goroutines
				st.checkRecovery(smallOptions(p.mu.found), p.mu.durableAtCut, p.mu.receivedAtCut, cutAt)
				names, err := p.mu.found.List("top/store")
				if err != nil || len(names) != 2 || strings.HasSuffix(strings.Join(names, " "), ".tmp") {
					t.Fatalf("seed %d, cut at %d: store directory = %q (%v), want one generation and the file current",
						seed, cutAt, names, err)
				}
			}
		}
	}
}

// TestPowerLossWhileOpening cuts the power while an existing store is opened, which changes only Pebble's own files.
// Whatever survives of these changes, the store must open again with all its data.
func TestPowerLossWhileOpening(t *testing.T) {
	const dir = "top/store"
	disk := vfs.NewCrashableMem()
	s := mustOpen(t, dir, smallOptions(disk))
	mustApply(t, s, puts(1, 30, letter, "v"))
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}

	want := hashOf(t, s)
	mustClose(t, s)
	rng := rand.New(rand.NewPCG(1, 8))
	var mu sync.Mutex
	var found []*vfs.MemFS

	// Before each write of the next Open, take 12 crash images, each with a different half of the unsynced data.
	watched := errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			mu.Lock()
			defer mu.Unlock()
			for range 12 {
				found = append(found, disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rng}))
			}
		}
		return nil
	}))

	mustClose(t, mustOpen(t, dir, smallOptions(watched)))
	if len(found) < 100 {
		t.Fatalf("got %d crash images from %d writes, want at least 100", len(found), len(found)/12)
	}

	for i, after := range found {
		s, err := Open(dir, smallOptions(after))
		if err != nil {
			t.Fatalf("cut before change %d: %v", i/12, err)
		}
		if got := hashOf(t, s); got != want {
			t.Fatalf("cut before change %d: state %s, want %s", i/12, got, want)
		}
		mustClose(t, s)
	}
}
