package kv

import "bytes"

// Versions calls f once for every version and every deletion that can still be read, of the keys with a prefix. newest
// is set for the present version of a key. The order is not defined, and f must not keep its argument.
//
// The scan calls pace at every step, also at those that find nothing. It may pause the scan briefly, or end it with an
// error.
func (v *View) Versions(prefix []byte, pace func() error, f func(kv KeyValue, newest bool)) error {
	err := v.scan(prefix, nil, true, func(kv KeyValue) error {
		if !bytes.HasPrefix(kv.Key, prefix) {
			return errStop
		}
		f(kv, true)
		return pace()
	})
	if err := withoutStop(err); err != nil {
		return err
	}

	history := historyScan{view: v, found: func(kv KeyValue) { f(kv, false) }}
	return eachEvent(v.snap, v.meta.compacted+1, func(e Event) error {
		if bytes.HasPrefix(e.KV.Key, prefix) {
			if err := history.visit(e); err != nil {
				return err
			}
		}
		return pace()
	})
}

// historyScan finds the versions that are no longer the newest ones, from the events after the compacted revision.
type historyScan struct {
	view  *View
	found func(KeyValue)

	// A transaction may put a key and then delete it, and both events name the same previous version. written holds the
	// keys that revision has put.
	revision Revision
	written  map[string]bool
}

// visit reports the event itself unless it is the newest version, and the version that it has replaced if no event
// after the compacted revision holds that.
func (h *historyScan) visit(e Event) error {
	if err := h.visitReplaced(e); err != nil {
		return err
	}
	if e.Deletion() {
		h.found(e.KV)
		return nil
	}

	newest, exists, err := h.view.stat(e.KV.Key)
	if err != nil || (exists && newest.ModRevision == e.KV.ModRevision) {
		return err
	}
	return e.KV.withValue(h.view.snap, true, func(kv KeyValue) error {
		h.found(kv)
		return nil
	})
}

func (h *historyScan) visitReplaced(e Event) error {
	if e.PrevRevision == 0 || e.PrevRevision > h.view.meta.compacted {
		return nil
	}

	if h.revision != e.KV.ModRevision {
		h.revision = e.KV.ModRevision
		h.written = map[string]bool{}
	}
	if h.written[string(e.KV.Key)] {
		return nil
	}
	if !e.Deletion() {
		h.written[string(e.KV.Key)] = true
	}

	replaced, existed, err := h.view.PrevKV(e)
	if existed {
		h.found(replaced)
	}
	return err
}
