package kv

import (
	"bytes"
	"slices"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/mvcc"
)

// A small transaction can scan many keys. No other command is applied meanwhile, and the member does the work again
// when it replays its log. So the plan counts the keys as it passes them, and stops at Limits.Work.
//
// Invariant: all members count the same. A scan therefore counts only the keys that it passes on every member:
//
//	compacted at 5           a: put@2   b: put@3 delete@4   c: put@3 delete@7
//	a scan of the present    counts a. It skips c or not, depending on the member's segments
//	a scan at revision 6     counts a and c. GC may have removed b on one member and not on another
//
// The other keys may take time as well. Only the number of passes over them can be bounded. Ranges that do not overlap
// make up one pass, and each pass after the second counts as command.PassWork.

func (p *planner) addWork(work int) error {
	p.work += work
	if p.work > p.limits.Work {
		return limit.ErrWork.At(p.limits.Work)
	}
	return nil
}

// addToPass adds a span to the first pass that has none of its keys, and reports whether that is a plain one.
func (p *planner) addToPass(s mvcc.Span) (plain bool, err error) {
	i := slices.IndexFunc(p.passes, func(pass mvcc.Coverage) bool { return !pass.Overlaps(s) })
	if i < 0 {
		i = len(p.passes)
		p.passes = append(p.passes, nil)
		if i >= command.PlainPasses {
			err = p.addWork(command.PassWork)
		}
	}
	p.passes[i].Add(s)
	return i < command.PlainPasses, err
}

func (p *planner) addResponse(bytes int) error {
	p.responseBytes += bytes
	if most := p.limits.ResponseBytes; most > 0 && p.responseBytes > most {
		return limit.ErrResponseBytes.At(most)
	}
	return nil
}

// addKept counts a value that a put keeps. The first one fits into memory: a request has contained it.
func (p *planner) addKept(bytes int) error {
	p.keptValues++
	if p.keptValues > 1 {
		p.keptBytes += bytes
	}
	if p.keptBytes > limit.KeptBytes {
		return limit.ErrKeptBytes
	}
	return p.addWork(command.KeyWork(bytes))
}

// plannedState is the state that a write reads, and counts the work. Single keys of the newest state count as none: the
// size of the request bounds their number.
type plannedState struct {
	*planner
	// at is the revision. 0 and less are the newest state, with the writes that the plan has noted.
	at Revision
	// deleting is set for the scan of a range that has just been noted as deleted. It still finds those keys.
	deleting bool
}

func (s *plannedState) Find(key []byte, withValue bool) (KeyValue, bool, error) {
	if s.at > 0 {
		return s.findPast(key)
	}
	if err := s.indexWrites(); err != nil || s.deleted.Contains(key) { // no put may follow the deletion of its key
		return KeyValue{}, false, err
	}

	if own := s.written.Find(key); own != nil {
		return *own, own.Version > 0, nil
	}

	// The cache answers repeated reads of a missing key. In the database each would pass all its removed versions.
	newest, err := s.b.keys.Newest(key)
	if err != nil || newest.Version == 0 {
		return KeyValue{}, false, err
	}
	if withValue {
		kv, err := s.b.keys.VersionAt(key, mvcc.Latest)
		return kv, err == nil, err
	}
	return KeyValue{
		Key:            key,
		CreateRevision: newest.CreateRevision,
		ModRevision:    newest.ModRevision,
		Version:        newest.Version,
		Lease:          newest.Lease,
	}, true, nil
}

func (s *plannedState) findPast(key []byte) (KeyValue, bool, error) {
	if err := s.addWork(command.SeekWork); err != nil {
		return KeyValue{}, false, err
	}

	kv, err := s.b.keys.VersionAt(key, s.at)
	if err == nil && kv.Version == 0 { // the lookup may have passed all removed versions
		_, err = s.addToPass(mvcc.Span{Lo: key, Hi: append(bytes.Clone(key), 0)})
	}
	return kv, kv.Version > 0, err
}

func (s *plannedState) Scan(lo, hi []byte, f func(KeyValue) error) error {
	free, err := s.beginScan(mvcc.Span{Lo: lo, Hi: hi})
	if err != nil {
		return err
	}

	hidesDeleted := s.at <= 0 && !s.deleting && s.deleted.Overlaps(mvcc.Span{Lo: lo, Hi: hi})
	visit := func(newest *KeyValue) (err error) {
		deletedBefore := newest.Version == 0 && (s.at <= 0 || newest.ModRevision <= s.b.meta.Compacted)
		if deletedBefore {
			return nil
		}

		kv, work := *newest, command.KeyWork(len(newest.Key))
		if s.at > 0 && kv.ModRevision > s.at {
			kv, err = s.b.keys.VersionAt(kv.Key, s.at)
			work += command.LookupWork
		}
		if err == nil && !free {
			err = s.addWork(work)
		}

		exists := kv.Version > 0 && (!hidesDeleted || !s.deleted.Contains(kv.Key))
		if err != nil || !exists {
			return err
		}
		return f(kv)
	}

	if s.at > 0 {
		return s.b.keys.ScanAll(lo, hi, visit)
	}
	if err := s.indexWrites(); err != nil {
		return err
	}
	return s.written.ScanOver(s.b.keys.ScanPresent, lo, hi, visit)
}

// beginScan counts the beginning of a scan, and reports whether Limits.FreePass exempts its keys.
func (s *plannedState) beginScan(keys mvcc.Span) (free bool, err error) {
	if err := s.addWork(command.SeekWork); err != nil || s.deleting { // the deleted spans do not overlap
		return s.limits.FreePass, err
	}
	plain, err := s.addToPass(keys)
	return plain && s.limits.FreePass, err
}

// Complete reads a value that is compared or sorted by. No response bounds these, so they always count.
func (s *plannedState) Complete(kv KeyValue) (KeyValue, error) {
	if err := s.addWork(kv.ValueBytes() / command.BytesPerKey); err != nil {
		return KeyValue{}, err
	}
	return s.b.keys.Stored().Complete(kv)
}

// FetchAll reads values that only the response needs. If one is damaged, the command is applied without a response, as
// on the other members.
func (s *plannedState) FetchAll(kvs []KeyValue) error {
	err := s.b.keys.Stored().FetchAll(kvs)
	if err != nil && s.b.s.gen.noteDamage(err) {
		s.noAnswer = true
		return nil
	}
	return err
}
