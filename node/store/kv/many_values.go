package kv

import (
	"bytes"
	"context"
	"sync/atomic"

	"raftsman.dev/node/store/kv/engine"
	"raftsman.dev/node/store/turn"
)

// Separated values are stored in the order of their revisions. A range needs them in the order of their keys, so it
// looks up several at once. A backup takes them as they are stored, in one sequential pass.

const (
	// valuesPerStep is the number of values in a step of turn.Spread.
	valuesPerStep = 64
	// maxFetchers is the number of goroutines that read the values of one range at most.
	maxFetchers = 4
)

func (s storedState) fetchAll(kvs []KeyValue) error {
	missing := 0
	for i := range kvs {
		missing += countTrue(kvs[i].separated())
	}
	if missing == 0 {
		return nil
	}

	ctx := context.Background()
	if s.view != nil {
		ctx = s.view.ctx
	}

	var taken atomic.Int64
	return turn.Spread(ctx, min(missing/valuesPerStep, maxFetchers), func() (more bool, err error) {
		end := int(taken.Add(valuesPerStep))
		for i := end - valuesPerStep; i < min(end, len(kvs)); i++ {
			if err := kvs[i].fetch(s.r, nil); err != nil {
				return false, err
			}
		}
		return end < len(kvs), ctx.Err()
	})
}

// maxPassBytes is how much a valuePass reads with one iterator at most, apart from its last version.
const maxPassBytes = 4 << 20

// valuePass adds the values to versions that come in the order of their rows v, and passes them to visit. The engine
// reads ahead for an iterator, but not for single lookups. An open iterator keeps tables in memory, and visit may wait
// for a client. So the pass collects some versions, copies their rows, and visits them once the iterator is closed.
type valuePass struct {
	r        engine.Reader
	visit    func(KeyValue) error // must not keep its argument
	maxBytes int

	versions []KeyValue
	bytes    int    // of the versions with their rows
	rows     []byte // of the separated values, one after the other
	value    []byte // scratch
}

// add takes over a version. The caller calls flush after the last one.
func (p *valuePass) add(kv KeyValue) error {
	const overhead = 128
	p.versions = append(p.versions, kv)
	p.bytes += overhead + len(kv.Key) + len(kv.Value) + int(kv.ref.stored)
	if p.bytes < p.maxBytes {
		return nil
	}
	return p.flush()
}

// flush visits the collected versions.
func (p *valuePass) flush() error {
	if err := p.readRows(); err != nil {
		return err
	}

	rest := p.rows
	for _, kv := range p.versions {
		if size := kv.ref.stored; size > 0 {
			if err := kv.setValue(rest[:size], &p.value); err != nil {
				return err
			}
			rest = rest[size:]
		}

		if err := p.visit(kv); err != nil {
			return err
		}
	}

	clear(p.versions)
	p.versions = p.versions[:0]
	p.bytes = 0
	return nil
}

func (p *valuePass) readRows() error {
	it, err := p.r.NewIter([]byte{prefixValue}, []byte{prefixValue + 1})
	if err != nil {
		return readError("values", err)
	}
	defer it.Close()

	var key []byte
	p.rows = p.rows[:0]
	for i := range p.versions {
		kv := &p.versions[i]
		if !kv.separated() {
			continue
		}

		key = rowValue(key[:0], kv.ModRevision, kv.Key)
		found := it.Seek(key) && bytes.Equal(it.Key(), key) && len(it.Value()) == int(kv.ref.stored)
		if !found {
			return kv.valueNotFound(it.Error())
		}
		p.rows = append(p.rows, it.Value()...)
	}
	return nil
}
