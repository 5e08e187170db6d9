package kv

import (
	"bytes"
	"fmt"
	"slices"

	"raftsman.dev/node/store/command"
)

// Apply applies committed entries in order, in one atomic batch that also saves the store's position in the log. config
// is the index of the last membership change among the entries and membership its content; with config 0 they stay as
// they are.
//
// There is one result for each applied entry. Once the writes and responses of a batch take about 4 MiB, it ends
// early, but after the first entry and after that membership change at the earliest. The caller then passes the
// remaining entries again, with the same config. A batch that has written pieces ends in the same way. An error
// concerns the store itself; then no entry was applied, and if pieces were written, the store must be opened again.
func (s *Store) Apply(entries []Entry, config uint64, membership []byte) ([]Result, error) {
	if err := s.checkWritable(); err != nil {
		return nil, err
	}

	began := s.metrics.clock.Now()
	b := &s.batch
	b.begin()
	defer b.end()

	results := make([]Result, 0, len(entries))
	for i := range entries {
		e := &entries[i]
		if e.Index != b.meta.Index+1 {
			return nil, fmt.Errorf("apply entry %d after entry %d: %w", e.Index, b.meta.Index, ErrMalformed)
		}

		b.meta.Index, b.meta.Term = e.Index, e.Term
		var res Result
		if e.Command != nil {
			var err error
			if res, err = b.command(e); err != nil {
				return nil, fmt.Errorf("apply entry %d: %w", e.Index, err)
			}
		}

		results = append(results, res)
		b.recordStateHash()
		if e.Index >= config && b.full() { // the batch must include the membership change that it saves
			break
		}
	}

	if config != 0 {
		b.meta.ConfigIndex, b.meta.Membership = config, bytes.Clone(membership)
	}

	committing := s.metrics.clock.Now()
	if err := s.commitBatch(b); err != nil {
		return nil, err
	}
	s.metrics.applied(began, committing, b.writes.counts)

	s.stateHashes = append(s.stateHashes, b.stateHashes...)
	return results, nil
}

// command applies one command, unless it is a duplicate.
func (b *batch) command(e *Entry) (res Result, err error) {
	c, err := command.Decode(e.Command)
	if err != nil {
		return Result{}, err
	}
	if !b.admit(&c) {
		return Result{ID: c.ID, Duplicate: true, Revision: b.meta.revision}, nil
	}

	err = b.authorize(&c)
	if err == nil {
		err = b.meta.checkAlarms(&c)
	}
	if err == nil {
		res, err = b.execute(&c, e)
	}

	if err != nil && isCommandError(err) {
		res.Err, err = err, nil
	}

	res.ID, res.Revision = c.ID, b.meta.revision
	return res, err
}

func (b *batch) execute(c *command.Command, e *Entry) (res Result, err error) {
	switch c.Kind() {
	case command.KindTxn:
		res, err = b.txn(c, e)
	case command.KindOpen:
		b.meta.openToClients = true
	case command.KindCompact:
		err = b.compact(c.Compact)
	case command.KindGrant:
		err = b.grant(c.Grant, c.Caller, c.Limits)
	case command.KindRevoke:
		err = b.revoke(c.Revoke)
	case command.KindCheckpoint:
		err = b.checkpoint(c.Checkpoint)
	case command.KindAuth:
		res.Err = b.changeAuth(c.Auth)
	case command.KindAlarm:
		res.Succeeded, err = b.changeAlarm(c.Alarm)
	}
	return res, err
}

// admit reports whether a command is not a duplicate, and records it in the window of its origin.
func (b *batch) admit(c *command.Command) bool {
	w, changed := b.windows[c.ID.Origin]
	if !changed {
		w = b.s.windows[c.ID.Origin]
		w.bits = slices.Clone(w.bits)
	}
	admitted := w.admit(c.ID, c.Floor)
	b.windows[c.ID.Origin] = w
	return admitted
}

// txn plans a transaction, then executes it at one new revision if it writes.
func (b *batch) txn(c *command.Command, e *Entry) (Result, error) {
	p := &b.planner
	p.begin(b, c.Limits, e.NoAnswer)
	defer p.end()

	chosen, err := p.plan(&c.Txn)
	if err != nil {
		return Result{}, err
	}

	w := txnExecution{batch: b, nextRevision: b.meta.revision + 1}
	res, err := w.run(&chosen)
	if p.noAnswer {
		res.Responses = nil
		res.ResponseDamaged = !e.NoAnswer
	} else {
		b.answerBytes += p.responseBytes
	}
	return res, err
}

// txnExecution writes one revision. Its first write advances the store's revision.
type txnExecution struct {
	*batch
	nextRevision Revision

	// deletesPuts is set while the transaction puts keys that it may delete again. Such a put has an event but no
	// version, so its value must not be separated: GC would never remove it.
	deletesPuts bool
}

// run executes the writes of a planned branch, and completes its results. All errors are errors of the store.
func (e *txnExecution) run(b *branch) (Result, error) {
	for i := range b.ops {
		var deleted int64
		var nested Result
		var err error
		op := &b.ops[i]
		switch {
		case op.Put != nil:
			err = e.put(op.Put)
		case op.Delete != nil:
			deleted, err = e.delete(op.Delete, b.deleted[i])
		case op.Txn != nil:
			nested, err = e.run(&b.nested[i])
		}

		switch {
		case err != nil:
			return Result{}, err
		case b.results == nil:
		case op.Range != nil:
			b.results[i].Range.Revision = e.meta.revision
		case op.Delete != nil:
			b.results[i].Delete.Deleted = deleted
		case op.Txn != nil:
			b.results[i].Txn = new(nested)
		}
	}
	return Result{Revision: e.meta.revision, Succeeded: b.succeeded, Responses: b.results}, nil
}

func (e *txnExecution) put(p *command.PutRequest) error {
	next, err := e.versionOf(p, e.nextRevision)
	if err != nil {
		return err
	}

	compressed := p.Compressed()
	if p.IgnoreValue {
		compressed = nil
	}
	e.deletesPuts = e.planner.deletesAgain(p.Key)
	e.write(next.kv, compressed, next.hash, next.before)
	return nil
}

// versionOf returns the version that a put writes at a revision.
func (b *batch) versionOf(p *command.PutRequest, at Revision) (next pending, err error) {
	next.hash = b.hash(p.Key)
	next.kv = KeyValue{
		Key:            p.Key,
		Value:          p.Value,
		Lease:          p.Lease,
		ModRevision:    at,
		CreateRevision: at,
		Version:        1,
	}

	next.before, err = b.newestMeta(p.Key, next.hash)
	if err != nil || next.before.version == 0 {
		return next, err
	}

	next.kv.CreateRevision, next.kv.Version = next.before.create, next.before.version+1
	if p.IgnoreLease {
		next.kv.Lease = next.before.lease
	}
	if !p.IgnoreValue {
		return next, nil
	}

	old, err := b.versionAt(p.Key, latest)
	if err == nil {
		old, err = b.stored().complete(old)
	}
	next.kv.Value = old.Value
	return next, err
}

// write adds a write of the transaction to the batch. compressed is that of batch.separate.
func (e *txnExecution) write(kv KeyValue, compressed []byte, hash uint64, previous keyMeta) {
	e.meta.revision = e.nextRevision
	if !e.deletesPuts {
		e.separate(&kv, compressed)
	}
	e.batch.write(kv, hash, previous)
}
