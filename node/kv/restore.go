package kv

import (
	"fmt"
	"iter"

	"raftsman.dev/node/auth"
)

// Contents is the state of another store without its history.
type Contents struct {
	// Revision is the revision of the state. No version may be later.
	Revision Revision
	Auth     *auth.State
	// Leases have distinct IDs. Their field Granted is ignored.
	Leases []Lease
	// Versions yields what View.CurrentByRevision does: each key at most once, in the order of modification revisions. The
	// store owns the versions.
	Versions iter.Seq2[KeyValue, error]
}

// Restore fills an empty store with contents, at their exact revisions, and makes them durable. The store is then compacted at
// c.Revision, open to clients, and at the position of the log that at names.
//
// It writes many batches. After an error or a crash the store is incomplete, and the caller must delete it. The error matches
// ErrMalformed if the contents are not a valid state. Only the applying goroutine may call Restore.
func (s *Store) Restore(c Contents, at Applied) error {
	if s.gen == nil {
		return ErrClosed
	}
	if s.meta.Index != 0 {
		return fmt.Errorf("store %s is not empty: it has applied entry %d", s.dir, s.meta.Index)
	}
	b := &s.batch
	b.begin()
	defer b.end()
	b.meta.Applied = at
	if !c.Auth.IsNew() {
		b.auth = c.Auth
	}
	for _, l := range c.Leases {
		l.Granted = at.Index
		b.setLease(l, false)
	}
	for kv, err := range c.Versions {
		if err == nil {
			err = b.restoreVersion(kv, c.Revision)
		}
		if err != nil {
			return err
		}
	}
	b.meta.revision, b.meta.compacted, b.meta.openToClients = c.Revision, c.Revision, true
	if err := s.commitBatch(b); err != nil {
		return err
	}
	return s.Flush()
}

// restoreVersion writes a version as the only event of its key. It first commits a full batch, but only between revisions,
// because the history numbers the events of a revision within one batch.
func (b *batch) restoreVersion(kv KeyValue, newest Revision) error {
	if len(kv.Key) == 0 || kv.ModRevision < b.meta.revision || kv.ModRevision > newest ||
		kv.Version < 0 || kv.Version > 0 && (kv.CreateRevision < 1 || kv.CreateRevision > kv.ModRevision) {
		return fmt.Errorf("key %q has version %d, create revision %d and modification revision %d, after revision %d of %d: %w",
			kv.Key, kv.Version, kv.CreateRevision, kv.ModRevision, b.meta.revision, newest, ErrMalformed)
	}
	if _, exists := b.lease(kv.Lease); kv.Lease != 0 && !exists {
		return fmt.Errorf("key %q is attached to the missing lease %016x: %w", kv.Key, uint64(kv.Lease), ErrMalformed)
	}
	if b.full() && kv.ModRevision > b.meta.revision {
		if err := b.s.commitBatch(b); err != nil {
			return err
		}
		b.begin()
	}
	b.meta.revision = kv.ModRevision
	return b.write(kv, b.hash(kv.Key), keyMeta{}, b.s.opts.ValueSeparationThreshold)
}
