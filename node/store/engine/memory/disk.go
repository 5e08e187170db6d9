// Package memory implements an in-memory storage engine for simulations. Its simulated disk can lose power, fill up,
// fail and corrupt data. It is deterministic, because it has no goroutines, clock or random source of its own. Whereas
// Pebble flushes older memtables at arbitrary times, this engine does so only when the caller requests it (FlushSome).
//
// A generation is one numbered database. One generation is current, and the store builds another one when it replaces
// its content, for example with a snapshot.
//
// A state is an immutable list of rows, so a snapshot needs no copy. For each generation, the disk keeps the durable
// state and the state after each later batch. A power loss reverts to one of these states, never to the middle of a
// batch. Pebble behaves the same way, because its flushes are atomic.
package memory

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"raftsman.dev/node/store/engine"
)

// maxStates is the maximum number of unflushed states that are kept for a power loss. Beyond that, every other state is
// dropped, as if the memtables were larger.
const maxStates = 256

// Disk is the simulated disk of one store, and implements engine.Engine. It tracks which data would survive a power
// loss.
type Disk struct {
	mu struct {
		sync.Mutex
		generations map[uint64]*generation
		current     uint64 // 0 while there is none
		nameCorrupt bool   // the record of which generation is current is corrupt
		rules       []Rule
		altered     []*row // rows that Alter has changed
	}
	corruptRows atomic.Pointer[map[*row]bool] // damaged rows; the map is replaced, never modified
}

var _ engine.Engine = (*Disk)(nil)

// generation contains the states of one generation. The disk's lock guards it.
type generation struct {
	number    uint64
	open      bool
	durable   rows
	unflushed []rows // the state after each batch since the durable state, in order
}

func (g *generation) newest() rows {
	if n := len(g.unflushed); n > 0 {
		return g.unflushed[n-1]
	}
	return g.durable
}

// flush makes the first n unflushed batches durable.
func (g *generation) flush(n int) {
	if n > 0 {
		g.durable = g.unflushed[n-1]
		g.unflushed = slices.Clone(g.unflushed[n:])
	}
}

// New returns an empty disk.
func New() *Disk {
	d := &Disk{}
	d.mu.generations = map[uint64]*generation{}
	return d
}

// Current implements engine.Engine, as do the methods below.
func (d *Disk) Current() (number uint64, ok bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if err := d.injectedErrorLocked(OpOpen, "read the current generation"); err != nil {
		return 0, false, err
	}
	if d.mu.nameCorrupt {
		return 0, false, fmt.Errorf("the name of the current generation is damaged: %w", engine.ErrCorrupt)
	}

	if d.mu.current != 0 {
		if d.mu.generations[d.mu.current] == nil {
			return 0, false, fmt.Errorf("current generation %d does not exist: %w", d.mu.current, engine.ErrCorrupt)
		}
		return d.mu.current, true, nil
	}

	// No generation is current, so the store must be new. An interrupted first start may have left an empty generation
	// 1, which is removed. Anything else means that the record was lost.
	for _, number := range slices.Sorted(maps.Keys(d.mu.generations)) {
		if number != 1 || len(d.mu.generations[number].durable) > 0 {
			return 0, false, fmt.Errorf("generation %d exists, but none is the current one: %w",
				number, engine.ErrCorrupt)
		}
		delete(d.mu.generations, number)
	}

	return 0, false, nil
}

func (d *Disk) SetCurrent(number uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.doLocked(OpSwitch, fmt.Sprintf("make generation %d current", number), func() {
		d.mu.current = number
		d.mu.nameCorrupt = false
	})
}

func (d *Disk) Open(number uint64, exists bool, onCorruption func(error)) (engine.DB, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if err := d.injectedErrorLocked(OpOpen, fmt.Sprintf("open generation %d", number)); err != nil {
		return nil, err
	}

	g := d.mu.generations[number]
	switch {
	case g != nil && g.open:
		return nil, fmt.Errorf("generation %d is open", number)
	case g == nil && exists:
		return nil, fmt.Errorf("generation %d does not exist: %w", number, engine.ErrCorrupt)
	case g == nil:
		g = &generation{number: number}
		d.mu.generations[number] = g
	}

	g.open = true
	return &db{d: d, g: g, onCorruption: onCorruption}, nil
}

func (d *Disk) Remove(number uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if g := d.mu.generations[number]; g != nil && g.open {
		return fmt.Errorf("generation %d is open", number)
	}
	return d.doLocked(OpRemove, fmt.Sprintf("remove generation %d", number), func() {
		delete(d.mu.generations, number)
	})
}

func (d *Disk) RemoveOthers(number uint64) error {
	for _, other := range d.Generations() {
		if other == number {
			continue
		}
		if err := d.Remove(other); err != nil {
			return err
		}
	}
	return nil
}

// Generations returns the numbers of all generations.
func (d *Disk) Generations() []uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.mu.generations))
}

// FlushSome makes a random number of the oldest unflushed batches durable, as Pebble does when a memtable is full.
func (d *Disk) FlushSome(rng *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, number := range slices.Sorted(maps.Keys(d.mu.generations)) {
		g := d.mu.generations[number]
		g.flush(rng.IntN(len(g.unflushed) + 1))
	}
}

// Crash simulates a power loss, and returns the disk that the next process finds. Each generation is at its durable
// state or, at random, at a later state whose flush had finished but was not reported yet. Fault rules are removed, but
// corruption stays. The crashed process can keep using d, and its writes do not affect the returned disk.
func (d *Disk) Crash(rng *rand.Rand) *Disk {
	found := d.Clone()
	if rng.IntN(2) == 0 {
		found.FlushSome(rng)
	}
	for _, g := range found.mu.generations {
		g.unflushed = nil
	}
	return found
}

// Clone returns a copy of the disk, in which all generations are closed and no fault rules are set.
func (d *Disk) Clone() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := New()
	c.mu.current = d.mu.current
	c.mu.nameCorrupt = d.mu.nameCorrupt
	c.mu.altered = d.mu.altered
	for number, g := range d.mu.generations {
		c.mu.generations[number] = &generation{number: number, durable: g.durable, unflushed: slices.Clone(g.unflushed)}
	}
	c.corruptRows.Store(d.corruptRows.Load())
	return c
}

// errClosed is returned when a closed generation is used, which the store never does.
var errClosed = errors.New("generation is closed")
