package kv

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"raftsman.dev/node/store/limit"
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
	c, err := DecodeCommand(e.Command)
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

func (b *batch) execute(c *Command, e *Entry) (res Result, err error) {
	switch c.kind() {
	case kindTxn:
		res, err = b.txn(&c.Txn, e)
	case kindOpen:
		b.meta.openToClients = true
	case kindCompact:
		err = b.compact(c.Compact)
	case kindGrant:
		err = b.grant(c.Grant, c.Caller)
	case kindRevoke:
		err = b.revoke(c.Revoke)
	case kindCheckpoint:
		err = b.checkpoint(c.Checkpoint)
	case kindAuth:
		res.Err = b.changeAuth(c.Auth)
	case kindAlarm:
		res.Succeeded, err = b.changeAlarm(c.Alarm)
	}
	return res, err
}

// admit reports whether a command is not a duplicate, and records it in the window of its origin.
func (b *batch) admit(c *Command) bool {
	w, changed := b.windows[c.ID.Origin]
	if !changed {
		w = b.s.windows[c.ID.Origin]
		w.bits = slices.Clone(w.bits)
	}
	admitted := w.admit(c.ID, c.Floor)
	b.windows[c.ID.Origin] = w
	return admitted
}

// txn checks the whole transaction, then executes it at one new revision if it writes.
func (b *batch) txn(t *Txn, e *Entry) (Result, error) {
	if err := t.Check(); err != nil { // of a decoded command, it can only be the error of a limit
		return Result{}, err
	}
	chosen, err := plan(b, t, work{max: limit.DefaultWork, writing: true})
	if err != nil {
		return Result{}, err
	}

	// The client API has checked this too, but the history cannot represent a key that is written twice.
	deletesPuts, err := t.checkDuplicateWrites(context.Background())
	if err != nil {
		return Result{}, err
	}

	w := &txnExecution{
		batch:        b,
		nextRevision: b.meta.revision + 1,
		noAnswer:     e.NoAnswer,
		deletesPuts:  deletesPuts,
	}

	res, err := w.run(&chosen)
	if w.noAnswer {
		res.Responses = nil
		res.ResponseDamaged = !e.NoAnswer
	}
	return res, err
}

// txnExecution is a transaction in execution. It reads its own writes, and its first write advances the revision.
type txnExecution struct {
	*batch
	nextRevision   Revision
	noAnswer       bool // no responses: no client waits for them, or they became too large
	maxAnswerBytes int  // maximum size of the responses in bytes; 0 is no limit
	txnAnswerBytes int  // size of the responses so far, in bytes

	// deletesPuts is set if the transaction may delete a key that it has put. Such a put has an event but no version,
	// so its value must not be separated: GC would never remove it.
	deletesPuts bool
}

func (e *txnExecution) run(b *branch) (Result, error) {
	res := Result{Succeeded: b.succeeded}
	if len(b.ops) > 0 && !e.noAnswer {
		res.Responses = make([]OpResult, len(b.ops))
	}

	for i := range b.ops {
		var r OpResult
		var err error
		op := &b.ops[i]
		switch {
		case op.Put != nil:
			r.Put, err = e.put(op.Put)
		case op.Range != nil:
			r.Range, err = e.read(op.Range)
		case op.Delete != nil:
			r.Delete, err = e.delete(op.Delete)
		case op.Txn != nil:
			var n Result
			n, err = e.run(&b.nested[i])
			r.Txn = &n
		}

		if err != nil {
			return Result{}, err
		}
		if e.noAnswer {
			res.Responses = nil // also the responses from before the limit was exceeded
		} else {
			res.Responses[i] = r
		}
	}

	res.Revision = e.meta.revision
	return res, nil
}

func (e *txnExecution) put(p *PutRequest) (*PutResult, error) {
	res := &PutResult{}
	kv := KeyValue{
		Key:            p.Key,
		Value:          p.Value,
		Lease:          p.Lease,
		ModRevision:    e.nextRevision,
		CreateRevision: e.nextRevision,
		Version:        1,
	}

	hash := e.hash(p.Key)
	previous, err := e.newestMeta(p.Key, hash)
	if err != nil {
		return nil, err
	}

	if previous.version > 0 {
		kv.CreateRevision, kv.Version = previous.create, previous.version+1
		if p.IgnoreLease {
			kv.Lease = previous.lease
		}
	}

	compressed := p.compressed
	returnsPrev := p.PrevKV && !e.noAnswer
	if previous.version > 0 && (returnsPrev || p.IgnoreValue) {
		old, _, err := e.get(p.Key, nil)
		if !p.IgnoreValue {
			err = e.answerError(err)
		}
		if err != nil {
			return nil, err
		}
		if p.IgnoreValue {
			kv.Value, compressed = old.Value, nil
		}
		if returnsPrev && e.charge(answerBytes(&old)) == nil {
			res.Prev = &old
		}
	}

	e.write(kv, compressed, hash, previous)
	return res, nil
}

// write adds a write of the transaction to the batch. compressed is that of batch.separate.
func (e *txnExecution) write(kv KeyValue, compressed []byte, hash uint64, previous keyMeta) {
	e.meta.revision = e.nextRevision
	if !e.deletesPuts {
		e.separate(&kv, compressed)
	}
	e.batch.write(kv, hash, previous)
}
