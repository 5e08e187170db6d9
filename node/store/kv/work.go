package kv

import (
	"bytes"
	"slices"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
)

// A small transaction can scan many keys. No other command is applied meanwhile, and the member does the work again
// when it replays its log. So the plan counts the keys as it passes them, and stops at Limits.Work.
//
// Invariant: all members count the same. A scan therefore counts only the keys whose rows every member has:
//
//	compacted at 5    a: put@2   b: put@3 delete@4   c: put@3 delete@7
//	a scan counts     a and c. GC may have removed b on one member and not on another
//
// Keys like b take time as well, even after GC, until the engine has dropped them. Only the number of passes over them
// can be bounded. Ranges that do not overlap make up one pass, and each pass after the second has a fixed price.

func (p *planner) addWork(work int) error {
	p.work += work
	if p.work > p.limits.Work {
		return limit.ErrWork.At(p.limits.Work)
	}
	return nil
}

// addToPass adds a span to the first pass that has none of its keys, and reports whether that is a plain one.
func (p *planner) addToPass(s span) (plain bool, err error) {
	i := slices.IndexFunc(p.passes, func(pass coverage) bool { return !pass.overlaps(s) })
	if i < 0 {
		i = len(p.passes)
		p.passes = append(p.passes, nil)
		if i >= command.PlainPasses {
			err = p.addWork(command.PassWork)
		}
	}
	p.passes[i].add(s)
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

func (s *plannedState) find(key []byte, withValue bool) (KeyValue, bool, error) {
	if s.at > 0 {
		return s.findPast(key)
	}
	if err := s.indexWrites(); err != nil || s.deleted.contains(key) { // no put may follow the deletion of its key
		return KeyValue{}, false, err
	}

	hash := s.b.hash(key)
	if own := s.written.find(key, hash); own != nil {
		return own.kv, own.kv.Version > 0, nil
	}

	// The cache answers repeated reads of a missing key. In the database each would pass all its removed versions.
	newest, err := s.b.newestMeta(key, hash)
	if err != nil || newest.version == 0 {
		return KeyValue{}, false, err
	}
	if withValue {
		kv, err := s.b.versionAt(key, latest)
		return kv, err == nil, err
	}
	return KeyValue{
		Key:            key,
		CreateRevision: newest.create,
		ModRevision:    newest.mod,
		Version:        newest.version,
		Lease:          newest.lease,
	}, true, nil
}

func (s *plannedState) findPast(key []byte) (KeyValue, bool, error) {
	if err := s.addWork(command.SeekWork); err != nil {
		return KeyValue{}, false, err
	}

	kv, err := s.b.versionAt(key, s.at)
	if err == nil && kv.Version == 0 { // the lookup may have passed all removed versions
		_, err = s.addToPass(span{key, append(bytes.Clone(key), 0)})
	}
	return kv, kv.Version > 0, err
}

func (s *plannedState) scan(lo, hi []byte, f func(KeyValue) error) error {
	free, err := s.beginScan(span{lo, hi})
	if err != nil {
		return err
	}

	hidesDeleted := s.at <= 0 && !s.deleting && s.deleted.overlaps(span{lo, hi})
	visit := func(newest *KeyValue) (err error) {
		mayBePurged := newest.Version == 0 && newest.ModRevision <= s.b.meta.compacted
		if mayBePurged {
			return nil
		}

		kv, work := *newest, command.KeyWork(len(newest.Key))
		if s.at > 0 && kv.ModRevision > s.at {
			kv, err = s.b.versionAt(kv.Key, s.at)
			work += command.LookupWork
		}
		if err == nil && !free {
			err = s.addWork(work)
		}

		exists := kv.Version > 0 && (!hidesDeleted || !s.deleted.contains(kv.Key))
		if err != nil || !exists {
			return err
		}
		return f(kv)
	}

	if s.at > 0 {
		return s.b.scanVersions(lo, hi, visit)
	}
	if err := s.indexWrites(); err != nil {
		return err
	}
	return s.written.scanOver(s.b.scanVersions, lo, hi, visit)
}

// beginScan counts the beginning of a scan, and reports whether Limits.FreePass exempts its keys.
func (s *plannedState) beginScan(keys span) (free bool, err error) {
	if err := s.addWork(command.SeekWork); err != nil || s.deleting { // the deleted spans do not overlap
		return s.limits.FreePass, err
	}
	plain, err := s.addToPass(keys)
	return plain && s.limits.FreePass, err
}

// complete reads a value that is compared or sorted by. No response bounds these, so they always count.
func (s *plannedState) complete(kv KeyValue) (KeyValue, error) {
	if err := s.addWork(kv.ValueBytes() / command.BytesPerKey); err != nil {
		return KeyValue{}, err
	}
	return s.b.stored().complete(kv)
}

// fetchAll reads values that only the response needs. If one is damaged, the command is applied without a response, as
// on the other members.
func (s *plannedState) fetchAll(kvs []KeyValue) error {
	err := s.b.stored().fetchAll(kvs)
	if err != nil && s.b.s.gen.noteDamage(err) {
		s.noAnswer = true
		return nil
	}
	return err
}

// beginCount returns nil: counts are only kept for published states.
func (s *plannedState) beginCount() *rangeCount { return nil }
