package memory

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
)

// This file injects faults into the in-memory storage engine. A Disk holds numbered databases, called generations, one
// of which is current. A generation has several states, each a sorted list of rows (key-value pairs): the durable
// state, and the later states that have not been flushed. The states share unchanged rows, so rows are compared by
// pointer.

// Op is a bit set of disk operations into which a fault can be injected.
type Op uint8

const (
	OpOpen   Op = 1 << iota // opening a generation, or reading which one is current
	OpRead                  // reading a row, or creating an iterator
	OpCommit                // committing a batch
	OpFlush
	OpSwitch // making a generation the current one
	OpRemove
)

// OpChange contains the operations that change the disk, and OpSpace those that fail on a full disk. A commit needs no
// space, because its rows stay in memory.
const (
	OpChange = OpCommit | OpFlush | OpSwitch | OpRemove
	OpSpace  = OpFlush | OpSwitch
)

// Rule injects a fault. The first After operations that match Ops succeed. The next Times matching operations fail, or
// all further ones if Times is 0.
type Rule struct {
	Ops   Op
	After int
	Times int
	// Err is wrapped in the error that the operation returns.
	Err error
	// TakesEffect is set if the operation takes effect although it returns an error.
	TakesEffect bool

	seen int // number of matching operations so far
}

// Set replaces all rules and resets their counters.
func (d *Disk) Set(rules ...Rule) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.rules = slices.Clone(rules)
}

// hitLocked counts op in every matching rule, and returns the first rule that fires, or nil.
func (d *Disk) hitLocked(op Op) *Rule {
	var hit *Rule
	for i := range d.mu.rules {
		r := &d.mu.rules[i]
		if r.Ops&op == 0 {
			continue
		}
		r.seen++
		if hit == nil && r.seen > r.After && (r.Times == 0 || r.seen <= r.After+r.Times) {
			hit = r
		}
	}
	return hit
}

// injectedErrorLocked returns the injected error of an operation that changes nothing, or nil.
func (d *Disk) injectedErrorLocked(op Op, what string) error { return d.doLocked(op, what, func() {}) }

// doLocked runs do unless a rule prevents it, and returns the injected error, if any.
func (d *Disk) doLocked(op Op, what string, do func()) error {
	rule := d.hitLocked(op)
	if rule == nil || rule.Err == nil || rule.TakesEffect {
		do()
	}
	if rule == nil || rule.Err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", what, rule.Err)
}

// blockRows is the maximum number of rows that one call to Corrupt damages.
const blockRows = 8

// Corrupt damages some adjacent durable rows of the current generation. It returns false if there are none. Reads of a
// damaged row return engine.ErrCorrupt in every state that contains it. A row that is written again is intact.
func (d *Disk) Corrupt(rng *rand.Rand) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	g := d.mu.generations[d.mu.current]
	if g == nil || len(g.durable) == 0 {
		return false
	}

	all := g.durable
	bad := map[*row]bool{}
	if old := d.corruptRows.Load(); old != nil {
		maps.Copy(bad, *old)
	}

	first := rng.IntN(len(all))
	for _, r := range all[first:min(first+1+rng.IntN(blockRows), len(all))] {
		bad[r] = true
	}

	d.corruptRows.Store(&bad)
	return true
}

// CorruptName corrupts the record of which generation is current, so that the store cannot be opened any more.
func (d *Disk) CorruptName() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.nameCorrupt = true
}

// Alter simulates silent corruption: it changes the value of a random durable row in all states of the current
// generation. Later reads return the new value without an error. change returns the new value, or nil to leave the row
// alone. ok is false if no row was changed.
func (d *Disk) Alter(rng *rand.Rand, change func(key, value []byte) []byte) (key []byte, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	g := d.mu.generations[d.mu.current]
	if g == nil || len(g.durable) == 0 {
		return nil, false
	}

	all := g.durable
	old := all[rng.IntN(len(all))]

	value := change(old.key, old.value)
	// Skip a row that has since been overwritten or deleted, because no read would see the change.
	if value == nil || g.newest().get(old.key) != old {
		return nil, false
	}

	r := &row{key: old.key, value: value}
	alter := func(s rows) rows {
		if s.get(old.key) != old {
			return s
		}
		return s.apply([]*row{r})
	}

	g.durable = alter(g.durable)
	for i := range g.unflushed {
		g.unflushed[i] = alter(g.unflushed[i])
	}

	d.mu.altered = append(slices.Clone(d.mu.altered), r)
	return r.key, true
}

// Altered reports whether any state of the current generation still contains a row that Alter has changed.
func (d *Disk) Altered() bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	g := d.mu.generations[d.mu.current]
	if g == nil {
		return false
	}

	for _, r := range d.mu.altered {
		holds := func(rs rows) bool { return rs.get(r.key) == r }
		if holds(g.durable) || slices.ContainsFunc(g.unflushed, holds) {
			return true
		}
	}

	return false
}
