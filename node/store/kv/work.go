package kv

import (
	"bytes"
	"errors"
	"slices"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/store/mvcc"
)

// A small transaction can scan very many keys. No other command is applied meanwhile, and a member repeats the work
// when it replays its log. Before a transaction writes anything, the planner (plan.go) therefore runs its reads, and
// counts their "work". One unit of work is the time to visit one key. The transaction is rejected if its work exceeds
// Limits.Work.
//
// Invariant: all members count the same work, or they would disagree about the rejection. The charges are therefore
// computed only from what all members have in common. Two things differ between members:
//
//   - Which deleted keys still have rows, because garbage collection (GC) runs at different times.
//   - The regions, which are contiguous parts of the key space. A member counts the live keys in each region, so that a
//     scan can skip an empty region, and a count can add up whole regions.
//
// Rule 1: a scan is charged only for the keys that it visits on every member. In a store that is compacted at revision
// 5:
//
//	key   history            scan of the present               scan at revision 6
//	a     put@2              counted                           counted
//	b     put@3 delete@4     not counted                       not counted: GC may have removed it
//	c     put@3 delete@7     not counted: regions may skip it  counted
//
// Rule 2: scanning the same keys again and again costs extra, because the uncounted deleted keys take time too. Scans
// whose ranges do not overlap form one "pass". The first two passes are "plain", because an ordinary transaction needs
// them: one for a compare and one for a read. Each further pass costs up to command.PassWork (30,000):
//
//	scan    pass   extra work
//	[a,m)   1      0
//	[a,m)   2      0
//	[m,z)   1      0: it does not overlap the first scan
//	[a,m)   3      30,000
//	[m,z)   2      0
//
// Rule 3: a range with a limit visits only its first keys, and counts the others with the help of the regions. The
// count scans the two regions at its ends, and is charged as if they had the maximum size, command.RegionWork (1,024).
// For example, a limit of 1 in a range of 30,000 keys costs:
//
//	begin the scan (command.SeekWork)                         100
//	visit two keys; the second shows that there are more        2
//	count the other 29,998 keys: two regions                2,048
//
// In the third or a later pass, such a range is charged for the deleted keys of only the regions that it can touch,
// instead of the whole PassWork. Here that is five regions, or 5,120 (see scanFirst).
//
// Rule 4: with Limits.FreePass, the keys in plain passes and in range deletions are "free", that is, not charged at
// all. A proposer retries a rejected transaction with higher limits, and sets FreePass on its last attempt. A client
// can therefore always read or delete a prefix of any size.

// countedRegions is how many regions a count scans: one at each end of its range.
const countedRegions = 2

// pass is a set of ranges that do not overlap.
type pass struct {
	keys mvcc.Coverage
	work int // the work charged for deleted keys in this pass, at most command.PassWork
}

func (p *planner) addWork(work int) error {
	p.work += work
	if p.work > p.limits.Work {
		return limit.ErrWork.At(p.limits.Work)
	}
	return nil
}

// addToPass applies rule 2. It adds the span s to the first pass that s does not overlap, and reports whether that is a
// plain pass. If it is not, addToPass charges deletedWork, the caller's estimate for the deleted keys in s. All spans
// of one pass together are charged at most command.PassWork.
func (p *planner) addToPass(s mvcc.Span, deletedWork int) (plain bool, err error) {
	i := slices.IndexFunc(p.passes, func(other pass) bool { return !other.keys.Overlaps(s) })
	if i < 0 {
		i = len(p.passes)
		p.passes = append(p.passes, pass{})
	}

	found := &p.passes[i]
	found.keys.Add(s)
	if i < command.PlainPasses {
		return true, nil
	}

	work := min(deletedWork, command.PassWork-found.work)
	found.work += work
	return false, p.addWork(work)
}

func (p *planner) addResponse(bytes int) error {
	p.responseBytes += bytes
	if most := p.limits.ResponseBytes; most > 0 && p.responseBytes > most {
		return limit.ErrResponseBytes.At(most)
	}
	return nil
}

// addKept accounts for a put with IgnoreValue, which writes the key's existing value again. Such a put is small in the
// request but can be large on disk, so the total size of these values is limited to limit.KeptBytes. The first value is
// exempt from that limit, because it once fit in a request. Every value counts as work.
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

// plannedState is the state that a writing transaction reads while it is being planned. It counts the work of each
// read. Single-key reads at the newest revision cost nothing, because the request size bounds their number.
//
// A read must see the transaction's earlier writes, which are not in the store yet. The embedded planner has them:
//
//   - written holds the puts and single-key deletions. It is filled lazily, so call indexWrites before using it.
//   - deleted holds the deleted ranges.
//
// Everything else comes from b.keys, the store including the earlier commands of the same batch. A KeyValue with
// Version 0 is a deletion or a missing key.
type plannedState struct {
	*planner
	// at is the revision to read. 0 or less means the newest state, including the writes that the planner has noted.
	at Revision
	// deleting is set for the scan that finds the keys of a range deletion. The range is already in deleted, but this
	// scan must still see its keys.
	deleting bool
}

// Find returns the key's version at s.at, and whether the key exists. Without withValue, the value may be missing.
func (s *plannedState) Find(key []byte, withValue bool) (KeyValue, bool, error) {
	if s.at > 0 {
		return s.findPast(key)
	}
	if err := s.indexWrites(); err != nil {
		return KeyValue{}, false, err
	}
	// No put can follow a range deletion of its key, so the deletion is the key's last write.
	if s.deleted.Contains(key) {
		return KeyValue{}, false, nil
	}

	if own := s.written.Find(key); own != nil {
		return *own, own.Version > 0, nil
	}

	// Newest uses a cache, so that repeated reads of a missing key are cheap. In the database, each read would step
	// over all the key's removed versions.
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

// findPast implements Find for a past revision, at which the cache does not help. Looking up a missing key may step
// over many removed versions, so it counts as a scan for rule 2.
func (s *plannedState) findPast(key []byte) (KeyValue, bool, error) {
	if err := s.addWork(command.SeekWork); err != nil {
		return KeyValue{}, false, err
	}

	kv, err := s.b.keys.VersionAt(key, s.at)
	if err == nil && kv.Version == 0 {
		// [key, key+"\x00") is the range that contains only key.
		_, err = s.addToPass(mvcc.Span{Lo: key, Hi: append(bytes.Clone(key), 0)}, command.PassWork)
	}
	return kv, kv.Version > 0, err
}

func (s *plannedState) Scan(lo, hi []byte, f func(KeyValue) error) error {
	free, err := s.beginScan(mvcc.Span{Lo: lo, Hi: hi}, command.PassWork)
	if err != nil {
		return err
	}
	return s.visitKeys(lo, hi, free, f)
}

// canCount reports whether scanFirst can be used for keys. The regions' counters reflect neither past revisions nor the
// ranges that this transaction deletes.
func (s *plannedState) canCount(keys mvcc.Span) bool {
	return s.at <= 0 && !s.deleting && !s.deleted.Overlaps(keys)
}

// scanFirst calls f for the first n keys in the span, and returns the number of remaining keys. See rule 3.
func (s *plannedState) scanFirst(keys mvcc.Span, n int64, f func(KeyValue) error) (others int64, err error) {
	// The call scans at most: the region in which the span starts, one more region for each of the n keys, and the
	// regions of the count. Capping n only prevents an overflow, because addToPass caps the charge anyway.
	regions := 1 + int(min(n, command.PassWork)) + countedRegions
	free, err := s.beginScan(keys, regions*command.RegionWork)
	if err != nil {
		return 0, err
	}
	if err := s.indexWrites(); err != nil {
		return 0, err
	}
	if !free {
		// The count below must look up each key that the transaction has written, to see whether the key is new.
		if err := s.addWork(s.written.Count(keys) * command.LookupWork); err != nil {
			return 0, err
		}
	}

	// Visit the first n keys, and leave the rest of the span in keys.
	if n > 0 {
		err := s.visitKeys(keys.Lo, keys.Hi, free, func(kv KeyValue) error {
			n--
			if err := f(kv); err != nil || n > 0 {
				return err
			}
			keys.Lo = append(bytes.Clone(kv.Key), 0) // the next possible key
			return engine.ErrStop
		})
		// Without ErrStop, the scan has either failed, or has found fewer than n keys, so that none remain.
		if !errors.Is(err, engine.ErrStop) {
			return 0, err
		}
	}

	others, err = s.b.keys.CountWith(&s.written, keys)
	if err != nil || free {
		return others, err
	}
	return others, s.addWork(int(min(others, countedRegions*command.RegionWork)))
}

// visitKeys calls f for each key that exists in [lo, hi) at s.at. Unless free is set, it charges for the keys according
// to rule 1. The caller must have called beginScan.
func (s *plannedState) visitKeys(lo, hi []byte, free bool, f func(KeyValue) error) error {
	past := s.at > 0
	// Keys in the ranges that this transaction has deleted are still stored. They are charged, but not passed to f.
	hidesDeleted := !past && !s.deleting && s.deleted.Overlaps(mvcc.Span{Lo: lo, Hi: hi})

	// visit receives the newest version of each key, even in a scan of the past.
	visit := func(newest *KeyValue) (err error) {
		// These are the cases that the table of rule 1 does not count: another member may not see the deletion.
		uncounted := newest.Version == 0 && (s.at <= 0 || newest.ModRevision <= s.b.meta.Compacted)
		if uncounted {
			return nil
		}

		kv, work := *newest, command.KeyWork(len(newest.Key))
		if past && kv.ModRevision > s.at { // the key has changed since, so look up its older version
			kv, err = s.b.keys.VersionAt(kv.Key, s.at)
			work += command.LookupWork
		}
		if err == nil && !free {
			err = s.addWork(work)
		}
		if err != nil {
			return err
		}

		if kv.Version <= 0 || (hidesDeleted && s.deleted.Contains(kv.Key)) {
			return nil
		}
		return f(kv)
	}

	if past {
		return s.b.keys.ScanAll(lo, hi, visit)
	}
	if err := s.indexWrites(); err != nil {
		return err
	}
	// Scan the stored keys, with the transaction's own writes laid over them.
	return s.written.ScanOver(s.b.keys.ScanPresent, lo, hi, visit)
}

// beginScan charges for the start of a scan, and adds the scan to a pass. free reports whether rule 4 exempts the
// scan's keys. deletedWork is passed to addToPass.
func (s *plannedState) beginScan(keys mvcc.Span, deletedWork int) (free bool, err error) {
	// The scan for a range deletion joins no pass, because a transaction deletes each key only once.
	if err := s.addWork(command.SeekWork); err != nil || s.deleting {
		return s.limits.FreePass, err
	}
	plain, err := s.addToPass(keys, deletedWork)
	return plain && s.limits.FreePass, err
}

// Complete reads a value for a compare or for sorting. The response size does not bound such reads, so they always
// count as work.
func (s *plannedState) Complete(kv KeyValue) (KeyValue, error) {
	if err := s.addWork(kv.ValueBytes() / command.BytesPerKey); err != nil {
		return KeyValue{}, err
	}
	return s.b.keys.Stored().Complete(kv)
}

// FetchAll reads values that only the response needs. A corrupt value must not fail the command, because the other
// members apply it. Instead, FetchAll records the damage, and sets noAnswer, so that the command is applied without a
// response.
func (s *plannedState) FetchAll(kvs []KeyValue) error {
	err := s.b.keys.Stored().FetchAll(kvs)
	if err != nil && s.b.s.gen.noteDamage(err) {
		s.noAnswer = true
		return nil
	}
	return err
}
