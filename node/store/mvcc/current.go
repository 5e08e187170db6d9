package mvcc

import (
	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// Current calls f for each version that would survive a compaction at the view's revision: the newest version of every
// live key, and the deletions made in that revision, which have Version 0. The order is unspecified. Large values are
// omitted; see KeyValue.ValueBytes and KeyValue.ValueSum. f must not retain its argument. It must not block on a client
// either, because an open iterator pins tables in memory. Current stops at the first error from f, and returns it.
func (v *View) Current(f func(KeyValue) error) error {
	if err := v.scan(nil, nil, f); err != nil {
		return err
	}
	return EachStoredEvent(v.snap, v.State.Revision, func(e Event) error {
		if !e.Deletion() {
			return nil
		}
		return f(e.KV)
	})
}

// CurrentFrom calls f for the newest version of each live key at or after key, in key order, until f returns false. f
// must not retain its argument.
func (v *View) CurrentFrom(key []byte, f func(KeyValue) bool) error {
	return engine.WithoutStop(v.scan(key, nil, v.withValues(func(kv KeyValue) error {
		if !f(kv) {
			return engine.ErrStop
		}
		return nil
	})))
}

// VersionScan iterates over a set of versions in a view, without their separated (large) values. It calls f once for
// each version, stops at the first error from f, and returns that error.
type VersionScan func(f func(KeyValue) error) error

// CheckValues verifies that the separated values of the given versions exist and match their KeyValue.ValueSum. Like
// EachByRevision, it reads the values in their stored order, and may run the whole scan more than once.
func (v *View) CheckValues(versions VersionScan, sorting extsort.Resources) error {
	separated := func(f func(KeyValue) error) error {
		return versions(func(kv KeyValue) error {
			if !kv.separated() {
				return nil
			}
			return f(kv)
		})
	}

	pace := func() error { return v.meter.add(command.LookupWork) }
	return v.EachByRevision(separated, sorting, pace, func(kv KeyValue) error { return v.meter.add(kv.fetchWork()) })
}

// EachByRevision calls f for the versions in the order of a RevisionOrder, with all values. See SortByRevision and
// RevisionOrder.Each for the arguments.
func (v *View) EachByRevision(
	versions VersionScan,
	sorting extsort.Resources,
	pace func() error,
	f func(KeyValue) error,
) error {
	order, err := v.SortByRevision(versions, sorting, pace)
	if err != nil {
		return err
	}
	defer order.Close()
	return order.Each(f)
}
