package mvcc

import (
	"bytes"
	"cmp"
	"sync"
	"sync/atomic"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// Separated values are stored in the order of their revisions. A range needs them in the order of their keys, so it
// looks up several at once. A backup takes them as they are stored, in one sequential pass.

// fetchers is the number of goroutines that read the values of a large range.
const fetchers = 4

// fetchWork returns the work to read the value of a scanned version.
func (kv *KeyValue) fetchWork() int {
	work := command.KeyWork(kv.ValueBytes())
	if kv.separated() {
		work += command.LookupWork
	}
	return work
}

// FetchAll reads the values in rounds. Only a read with a Budget.Step uses further goroutines: its caller bounds the
// number of such reads, and no goroutine runs while Step waits.
func (s Reader) FetchAll(kvs []KeyValue) error {
	const roundWork = 2 * fetchers * StepWork
	for len(kvs) > 0 {
		n, work := 0, 0
		for ; n < len(kvs) && work < roundWork; n++ {
			if kvs[n].separated() {
				work += kvs[n].fetchWork()
			}
		}
		if err := s.meter.add(work); err != nil || work == 0 {
			return err
		}

		goroutines := 1
		if s.meter != nil && s.meter.step != nil {
			goroutines = min(n, fetchers, fetchers*work/roundWork)
		}
		if err := fetchTogether(s.r, kvs[:n], goroutines); err != nil {
			return err
		}
		kvs = kvs[n:]
	}
	return nil
}

// fetchTogether reads separated values on that many goroutines, the caller's included.
func fetchTogether(r engine.Reader, kvs []KeyValue, goroutines int) error {
	var taken atomic.Int64
	fetch := func() error {
		for n := taken.Add(1); n <= int64(len(kvs)); n = taken.Add(1) {
			if err := kvs[n-1].fetch(r, nil); err != nil {
				return err
			}
		}
		return nil
	}

	var errs [fetchers]error
	var others sync.WaitGroup
	for i := 1; i < goroutines; i++ {
		others.Go(func() { errs[i] = fetch() })
	}
	errs[0] = fetch()
	others.Wait()
	return cmp.Or(errs[:]...)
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

// add adds a version, and does not keep its argument. The caller calls flush after the last one.
func (p *valuePass) add(kv KeyValue) error {
	if len(p.versions) == 0 && !kv.separated() { // it is complete, and no earlier version waits
		return p.visit(kv)
	}

	const overhead = 128
	p.versions = append(p.versions, kv.Clone())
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
	it, err := p.r.NewIter([]byte{KindValue}, []byte{KindValue + 1})
	if err != nil {
		return engine.ReadError("values", err)
	}
	defer it.Close()

	var key []byte
	p.rows = p.rows[:0]
	for i := range p.versions {
		kv := &p.versions[i]
		if !kv.separated() {
			continue
		}

		key = ValueRow(key[:0], kv.ModRevision, kv.Key)
		found := it.Seek(key) && bytes.Equal(it.Key(), key) && len(it.Value()) == int(kv.ref.stored)
		if !found {
			return kv.valueNotFound(it.Error())
		}
		p.rows = append(p.rows, it.Value()...)
	}
	return nil
}
