package memory

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/store/engine"
)

// A Disk is an in-memory storage engine for tests. It holds numbered databases, called generations. A committed batch
// is visible at once, but is durable only after a flush. Disk.Crash returns the disk as it would be after a power loss.

// formatState returns the rows in [lo, hi) as text, or the message of the read error.
func formatState(t *testing.T, newIter func(lo, hi []byte) (engine.Iterator, error), lo, hi []byte) string {
	t.Helper()
	it, err := newIter(lo, hi)
	if err != nil {
		return err.Error()
	}

	var b strings.Builder
	for ok := it.First(); ok; ok = it.Next() {
		fmt.Fprintf(&b, "%x=%x ", it.Key(), it.Value())
	}

	if err := errors.Join(it.Error(), it.Close()); err != nil {
		return err.Error()
	}
	return b.String()
}

// formatMap formats a plain map like formatState.
func formatMap(model map[string]string, lo, hi []byte) string {
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(model)) {
		if key >= string(lo) && (hi == nil || key < string(hi)) {
			fmt.Fprintf(&b, "%x=%x ", key, model[key])
		}
	}
	return b.String()
}

// open opens the generation with the given number. Unless exists is set, it creates the generation.
func open(t *testing.T, d *Disk, number uint64, exists bool) engine.DB {
	t.Helper()
	b, err := d.Open(number, exists, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func randomKey(rng *rand.Rand) []byte {
	key := make([]byte, 1+rng.IntN(3))
	for i := range key {
		key[i] = "\x00ab\xff"[rng.IntN(4)]
	}
	return key
}

// commit applies one random batch to the generation and to the map.
func commit(t *testing.T, rng *rand.Rand, b engine.DB, model map[string]string) error {
	t.Helper()
	rows := b.NewBatch(0)
	for range 1 + rng.IntN(6) {
		key := randomKey(rng)
		value := bytes.Repeat([]byte("v"), rng.IntN(4))
		var err error
		if rng.IntN(3) == 0 {
			delete(model, string(key))
			err = rows.Delete(key)
		} else {
			model[string(key)] = string(value)
			err = rows.Set(key, value)
		}

		if err != nil {
			t.Fatal(err)
		}

		clear(key)
		clear(value) // the caller may reuse the arguments
	}

	return errors.Join(rows.Commit(), rows.Close())
}

// The newest state, snapshots and the durable state all match a plain map. A power loss reverts to the durable state,
// or to a later state after a complete batch.
func TestAgainstAMap(t *testing.T) {
	for seed := range uint64(8) {
		rng := rand.New(rand.NewPCG(seed, 3))
		d := New()
		b := open(t, d, 1, false)
		if err := d.SetCurrent(1); err != nil {
			t.Fatal(err)
		}

		// states holds the map after each batch, and durable is the index of the oldest state that a crash may return
		// to.
		model, durable := map[string]string{}, 0
		states := []string{""}

		check := func(what, got, want string) {
			t.Helper()
			if got != want {
				t.Fatalf("seed %d, batch %d: %s is %q, want %q", seed, len(states)-1, what, got, want)
			}
		}

		for range 400 {
			snap := b.NewSnapshot()
			before := len(states) - 1
			if err := commit(t, rng, b, model); err != nil {
				t.Fatal(err)
			}

			states = append(states, formatMap(model, nil, nil))
			lo, hi := randomKey(rng), randomKey(rng)
			check("a range", formatState(t, b.NewIter, lo, hi), formatMap(model, lo, hi))
			check("the snapshot", formatState(t, snap.NewIter, nil, nil), states[before])
			value, closer, err := b.Get(lo)
			if want, ok := model[string(lo)]; err != nil || ok != (closer != nil) || string(value) != want {
				t.Fatalf("seed %d: Get(%x) = %x, %v, %v; want %x, found: %v", seed, lo, value, closer, err, want, ok)
			}

			// Occasionally flush everything, flush a random part, or crash.
			switch rng.IntN(20) {
			case 0:
				if err := b.Flush(); err != nil {
					t.Fatal(err)
				}
				durable = len(states) - 1
				check("the durable state", formatState(t, b.NewDurableIter, nil, nil), states[durable])
			case 1:
				d.FlushSome(rng)
				now := formatState(t, b.NewDurableIter, nil, nil)
				if !slices.Contains(states[durable:], now) {
					t.Fatalf("seed %d: durable state = %q, want one of the states since the last flush", seed, now)
				}
			case 2:
				atLeast := formatState(t, b.NewDurableIter, nil, nil)
				d = d.Crash(rng)
				b = open(t, d, 1, true)
				found := formatState(t, b.NewIter, nil, nil)
				// Equal states may occur several times, so allow the latest position of found and the earliest of
				// atLeast.
				if at := lastIndex(states, found); at < durable || at < slices.Index(states, atLeast) {
					t.Fatalf("seed %d: state after a crash = %q (batch %d), want %q or later", seed, found, at, atLeast)
				}
				check("the durable state", formatState(t, b.NewDurableIter, nil, nil), found)
				// Continue from the state that survived.
				durable = lastIndex(states, found)
				states = states[:durable+1]
				model = readMap(t, b)
			}
		}
	}
}

func lastIndex(states []string, s string) int {
	for i := len(states) - 1; i >= 0; i-- {
		if states[i] == s {
			return i
		}
	}
	return -1
}

// readMap copies a generation to a map.
func readMap(t *testing.T, b engine.DB) map[string]string {
	t.Helper()
	it, err := b.NewIter(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	m := map[string]string{}
	for ok := it.First(); ok; ok = it.Next() {
		m[string(it.Key())] = string(it.Value())
	}
	return m
}

// Without flushes, the number of states that are kept for a power loss is limited, and the newest state is among them.
func TestStatesAreBounded(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	d := New()
	b := open(t, d, 1, false)
	model := map[string]string{}

	for i := range 5 * maxStates {
		if err := commit(t, rng, b, model); err != nil {
			t.Fatal(err)
		}
		if n := len(d.mu.generations[1].unflushed); n > maxStates {
			t.Fatalf("%d states are kept after %d batches, want at most %d", n, i+1, maxStates)
		}
	}

	if err := b.Flush(); err != nil {
		t.Fatal(err)
	}
	if got, want := formatState(t, b.NewDurableIter, nil, nil), formatMap(model, nil, nil); got != want {
		t.Fatalf("durable state = %q, want %q", got, want)
	}
}

// A fault rule counts and fails only the selected operations: the first After of them succeed, and the next Times fail.
func TestRulesFailSelectedOperations(t *testing.T) {
	full, broken := errors.New("no space"), errors.New("input or output error")
	rng := rand.New(rand.NewPCG(1, 2))
	d, model := New(), map[string]string{}
	b := open(t, d, 1, false)
	d.Set(
		Rule{Ops: OpSpace, After: 1, Times: 2, Err: full}, // OpSpace includes flushes, but not commits
		Rule{Ops: OpRead, After: 3, Times: 1, Err: broken},
	)

	// Reads of a clone do not count towards the rule for reads.
	openClone := func() engine.DB { return open(t, d.Clone(), 1, true) }
	for i, want := range []error{nil, full, full, nil} {
		if err := commit(t, rng, b, model); err != nil {
			t.Fatal(err)
		}

		// A failed flush must leave the durable state unchanged, and a successful flush must make it match the model.
		wantDurable := formatState(t, openClone().NewDurableIter, nil, nil)
		if err := b.Flush(); !errors.Is(err, want) {
			t.Fatalf("flush %d: %v, want %v", i, err, want)
		}
		if want == nil {
			wantDurable = formatMap(model, nil, nil)
		}

		if got := formatState(t, openClone().NewDurableIter, nil, nil); got != wantDurable {
			t.Fatalf("durable state after flush %d = %q, want %q", i, got, wantDurable)
		}
		if got, want := formatState(t, openClone().NewIter, nil, nil), formatMap(model, nil, nil); got != want {
			t.Fatalf("newest state after flush %d = %q, want %q", i, got, want)
		}
	}

	for i, want := range []error{nil, nil, nil, broken, nil} {
		if _, _, err := b.Get([]byte("a")); !errors.Is(err, want) {
			t.Fatalf("read %d: %v, want %v", i, err, want)
		}
	}
}

// Of two matching rules, the first determines the error. The failed operation has no effect.
func TestFirstMatchingRuleApplies(t *testing.T) {
	full, broken := errors.New("no space"), errors.New("input or output error")
	d := New()
	open(t, d, 1, false)

	d.Set(Rule{Ops: OpSwitch, Err: broken}, Rule{Ops: OpSwitch, Err: full})
	if err := d.SetCurrent(1); !errors.Is(err, broken) {
		t.Fatalf("SetCurrent with two rules: error = %v, want %v", err, broken)
	}
	if d.mu.current != 0 {
		t.Fatalf("current generation after a failed SetCurrent = %d, want 0", d.mu.current)
	}
}

// With Rule.TakesEffect, the operation is performed although it returns an error.
func TestFailedOperationTakesEffect(t *testing.T) {
	broken := errors.New("input or output error")
	d := New()
	open(t, d, 1, false)

	d.Set(Rule{Ops: OpSwitch, Err: broken, TakesEffect: true})
	if err := d.SetCurrent(1); !errors.Is(err, broken) {
		t.Fatalf("SetCurrent with TakesEffect: error = %v, want %v", err, broken)
	}
	if d.mu.current != 1 {
		t.Fatalf("current generation with TakesEffect = %d, want 1", d.mu.current)
	}
}

// After Corrupt, reading a damaged row fails in every state. All other rows stay readable, and so does a damaged row
// that is written again.
func TestCorrupt(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 4))
	d := New()
	if d.Corrupt(rng) {
		t.Fatal("Corrupt on an empty disk = true, want false")
	}

	var reported error
	b, err := d.Open(1, false, func(err error) { reported = err })
	if err != nil {
		t.Fatal(err)
	}

	// Write 100 rows, and corrupt a random block of them.
	rows := b.NewBatch(0)
	for i := range byte(100) {
		if err := rows.Set([]byte{i}, []byte{i}); err != nil {
			t.Fatal(err)
		}
	}

	if err := errors.Join(rows.Commit(), b.Flush(), d.SetCurrent(1)); err != nil {
		t.Fatal(err)
	}

	snap, intact := b.NewSnapshot(), d.Clone()
	if !d.Corrupt(rng) {
		t.Fatal("Corrupt = false, want true")
	}

	// Exactly one run of adjacent rows fails, and each failure is reported.
	var bad []byte
	for i := range byte(100) {
		value, _, err := b.Get([]byte{i})
		if err == nil && bytes.Equal(value, []byte{i}) {
			continue
		}
		if !errors.Is(err, engine.ErrCorrupt) {
			t.Fatalf("Get(%d) = %x, %v; want the written value or ErrCorrupt", i, value, err)
		}
		if reported == nil || reported.Error() != err.Error() {
			t.Fatalf("Get(%d): onCorruption received %v, want %v", i, reported, err)
		}
		bad = append(bad, i)
	}

	if len(bad) == 0 || len(bad) > blockRows || int(bad[len(bad)-1]-bad[0]) != len(bad)-1 {
		t.Fatalf("damaged rows = %v, want 1 to %d adjacent rows", bad, blockRows)
	}

	// Every kind of iterator fails at the damage, and works up to it.
	for name, newIter := range map[string]func(lo, hi []byte) (engine.Iterator, error){
		"newest":                b.NewIter,
		"snapshot":              snap.NewIter,
		"durable":               b.NewDurableIter,
		"after a loss of power": open(t, d.Crash(rng), 1, true).NewIter,
	} {
		if got := formatState(t, newIter, nil, nil); !strings.Contains(got, engine.ErrCorrupt.Error()) {
			t.Errorf("%s: read %s, want ErrCorrupt", name, got)
		}
		if got := formatState(t, newIter, nil, bad[:1]); strings.Count(got, "=") != int(bad[0]) {
			t.Errorf("%s: rows before the damage = %s, want %d rows", name, got, bad[0])
		}
	}

	if got := formatState(t, open(t, intact, 1, true).NewIter, nil, nil); strings.Count(got, "=") != 100 {
		t.Errorf("rows of a clone from before Corrupt = %s, want 100 rows", got)
	}

	again := b.NewBatch(0)
	if err := errors.Join(again.Set(bad[:1], []byte("new")), again.Commit()); err != nil {
		t.Fatal(err)
	}
	if value, _, err := b.Get(bad[:1]); err != nil || string(value) != "new" {
		t.Errorf("Get of a rewritten row = %q, %v; want \"new\", nil", value, err)
	}

	// CorruptName damages the record of which generation is current.
	d.CorruptName()
	if _, _, err := d.Crash(rng).Current(); !errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("Current after CorruptName: error = %v, want ErrCorrupt", err)
	}
}

// A generation is one numbered database on the disk, and a separate record says which generation is current. Only a
// disk without any data may lack that record.
func TestMissingRecordOfCurrentGeneration(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 5))
	d := New()
	if _, ok, err := d.Current(); ok || err != nil {
		t.Fatalf("Current on a new disk: ok = %v, error = %v; want false, nil", ok, err)
	}

	// The first start is interrupted after it has created an empty generation.
	b := open(t, d, 1, false)
	interrupted := d.Crash(rng)
	if _, ok, err := interrupted.Current(); ok || err != nil {
		t.Fatalf("Current after an interrupted first start: ok = %v, error = %v; want false, nil", ok, err)
	}
	if got := interrupted.Generations(); len(got) != 0 {
		t.Fatalf("generations after an interrupted first start = %v, want none", got)
	}

	if err := errors.Join(commit(t, rng, b, map[string]string{}), b.Flush()); err != nil {
		t.Fatal(err)
	}
	if _, _, err := d.Crash(rng).Current(); !errors.Is(err, engine.ErrCorrupt) {
		t.Fatalf("Current with data but no current generation: error = %v, want ErrCorrupt", err)
	}
}

// An open generation can be neither opened again nor removed.
func TestOpenGenerationIsLocked(t *testing.T) {
	d := New()
	open(t, d, 1, false)

	if _, err := d.Open(1, true, nil); err == nil || errors.Is(err, engine.ErrCorrupt) {
		t.Fatalf("Open of an open generation: error = %v, want an error other than ErrCorrupt", err)
	}
	if err := d.Remove(1); err == nil {
		t.Fatal("Remove of an open generation succeeded, want an error")
	}
}

func TestSwitchToAnotherGeneration(t *testing.T) {
	d := New()
	first := open(t, d, 1, false)
	rng := rand.New(rand.NewPCG(1, 5))
	if err := errors.Join(commit(t, rng, first, map[string]string{}), first.Flush()); err != nil {
		t.Fatal(err)
	}

	open(t, d, 2, false)
	if err := errors.Join(d.SetCurrent(2), first.Close(), d.RemoveOthers(2)); err != nil {
		t.Fatal(err)
	}

	if n, ok, err := d.Current(); n != 2 || !ok || err != nil {
		t.Fatalf("Current = %d, %v, %v; want 2, true, nil", n, ok, err)
	}
	if got := d.Generations(); !slices.Equal(got, []uint64{2}) {
		t.Fatalf("generations after RemoveOthers = %v, want [2]", got)
	}
}

// A generation must exist if the caller of Open expects it, or if it is recorded as current.
func TestMissingGenerationIsCorruption(t *testing.T) {
	d := New()
	if _, err := d.Open(1, true, nil); !errors.Is(err, engine.ErrCorrupt) {
		t.Fatalf("Open of a missing generation: error = %v, want ErrCorrupt", err)
	}

	b := open(t, d, 2, false)
	if err := errors.Join(d.SetCurrent(2), b.Close(), d.Remove(2)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := d.Current(); !errors.Is(err, engine.ErrCorrupt) {
		t.Fatalf("Current after the current generation was removed: error = %v, want ErrCorrupt", err)
	}
}

// After Alter, the changed value is returned without an error in every state that contained the row, and after a power
// loss. Earlier snapshots and other rows stay the same. Altered reports false once the row is overwritten in every
// state.
func TestAlter(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 6))
	d := New()
	change := func(_, value []byte) []byte { return append(bytes.Clone(value), '!') }
	if _, ok := d.Alter(rng, change); ok {
		t.Fatal("a row of an empty disk was altered")
	}

	b, model := open(t, d, 1, false), map[string]string{}
	for range 20 {
		if err := commit(t, rng, b, model); err != nil {
			t.Fatal(err)
		}
	}

	if err := errors.Join(b.Flush(), d.SetCurrent(1)); err != nil {
		t.Fatal(err)
	}

	before, snap := formatMap(model, nil, nil), b.NewSnapshot()
	if _, ok := d.Alter(rng, func(_, _ []byte) []byte { return nil }); ok || d.Altered() {
		t.Fatal("Alter changed a row although the callback returned nil")
	}

	key, ok := d.Alter(rng, change)
	if !ok || !d.Altered() {
		t.Fatalf("Alter = %v and Altered = %v, want both true", ok, d.Altered())
	}

	was := model[string(key)]
	model[string(key)] += "!"
	after := formatMap(model, nil, nil)
	if after == before {
		t.Fatal("the expected state is the same before and after Alter")
	}

	for name, newIter := range map[string]func(lo, hi []byte) (engine.Iterator, error){
		"newest":                b.NewIter,
		"durable":               b.NewDurableIter,
		"after a loss of power": open(t, d.Crash(rng), 1, true).NewIter,
	} {
		if got := formatState(t, newIter, nil, nil); got != after {
			t.Errorf("%s is %q, want %q", name, got, after)
		}
	}

	if got := formatState(t, snap.NewIter, nil, nil); got != before {
		t.Errorf("the snapshot is %q, want %q", got, before)
	}

	// Write the original value back. The durable state has the altered row until the next flush.
	rows := b.NewBatch(0)
	if err := errors.Join(rows.Set(key, []byte(was)), rows.Commit()); err != nil {
		t.Fatal(err)
	}
	if !d.Altered() {
		t.Error("Altered = false while the durable state has the altered row, want true")
	}
	if err := b.Flush(); err != nil {
		t.Fatal(err)
	}
	if d.Altered() {
		t.Error("Altered = true after the row was overwritten in every state, want false")
	}
}
