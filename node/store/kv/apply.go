package kv

import (
	"bytes"
	"fmt"
	"slices"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/mvcc"
)

// Apply applies committed entries in order, in one atomic batch that also saves the store's position in the log.
//
// The store does not interpret membership changes, but saves the latest one with its position, so that it survives a
// log compaction. config is the index of the last membership change among the entries, and membership is its content.
// If config is 0, the stored membership is left unchanged.
//
// Apply returns one result for each applied entry. The batch ends early once its writes and responses take about 4 MiB,
// or after a very large deletion, but it always includes the first entry and the entry at config. Only a standby
// ends it before config, after a command.Reset or when its state becomes complete, so the entries must have no earlier
// membership change. The caller then passes the remaining entries again, with the same config.
//
// An error is a failure of the store itself, and means that no entry was applied. If it occurs during a large deletion,
// the store must be reopened.
func (s *Store) Apply(entries []Entry, config uint64, membership []byte) ([]Result, error) {
	if err := s.checkWritable(); err != nil {
		return nil, err
	}

	began := s.metrics.clock.Now()
	s.metrics.commandBegan = began
	b := &s.batch
	b.begin()
	defer b.end()
	if s.opts.NeedsBlocks != nil && !s.opts.NeedsBlocks() {
		b.keys.OmitBlocks()
	}

	results := make([]Result, 0, len(entries))
	hashes := make([]StateHash, 0, len(entries))
	for i := range entries {
		e := &entries[i]
		if e.Index != b.meta.Index+1 {
			return nil, fmt.Errorf("apply entry %d after entry %d: %w", e.Index, b.meta.Index, ErrMalformed)
		}

		// The position is saved atomically with the keys, and a restart replays the log from there. If it were saved
		// separately, a crash between the two writes would leave the position ahead of or behind the keys.
		b.meta.Index, b.meta.Term = e.Index, e.Term
		var res Result
		if e.Command != nil {
			var err error
			if res, err = b.command(e); err != nil {
				return nil, fmt.Errorf("apply entry %d: %w", e.Index, err)
			}
			b.meta.hashOutcome(&b.buf, &res)
		}

		results = append(results, res)
		// The state hash is a running checksum of all writes and outcomes. Members compare it to detect divergence.
		hashes = append(hashes, StateHash{b.meta.Index, b.meta.StateHash})
		// A later entry could write a partial batch, which must not include the rest of a standby's unfinished state.
		completes := !s.meta.standby.IsComplete() && b.meta.standby.IsComplete()
		if b.resets || completes || (e.Index >= config && b.full()) {
			break
		}
	}

	if config != 0 && config <= b.meta.Index {
		b.meta.ConfigIndex, b.meta.Membership = config, bytes.Clone(membership)
	}

	committing := s.metrics.clock.Now()
	if err := s.commitBatch(b); err != nil {
		return nil, err
	}
	writes := b.keys.Counts()
	s.addedEvents = int(writes.Puts + writes.Deletions)
	s.metrics.applied(began, committing, writes)

	s.stateHashes = hashes
	return results, nil
}

// command applies the command in e, unless it is a duplicate.
func (b *batch) command(e *Entry) (res Result, err error) {
	if err := command.CheckVersion(e.Command, b.s.opts.Versions); err != nil {
		return Result{}, err
	}
	c, err := b.commands.Decode(e.Command)
	if err != nil {
		return Result{}, err
	}

	// A command can be in the log twice, because a member that gets no result may resend it (Raft thesis §6.3):
	//
	//	entry 7: put x=1 (ID a)    entry 8: put x=2 (ID b)    entry 9: put x=1 (ID a)
	//
	// Applying entry 9 would undo an acknowledged write. This check precedes all rejections, or a command that was
	// reported as rejected at 7 could succeed at 9.
	if !b.admit(&c) {
		return Result{ID: c.ID, Duplicate: true, Revision: b.meta.Revision}, nil
	}

	before := b.meta.Revision
	err = b.checkStandby(&c)
	if err == nil {
		err = b.authorize(&c)
	}
	if err == nil {
		err = b.checkAlarms(&c)
	}
	if err == nil {
		res, err = b.execute(&c, e)
	}
	if b.meta.Revision > before && c.Replay == nil { // replayed events have times of their own
		b.recordTime(before, c.Time)
	}

	// A rejection, such as a missing lease, follows from the state. It is the same on all members, so it is a result.
	// Any other error is local, such as a failed read. Continuing would skip a write that the other members apply.
	if rejectionOf(err) != 0 {
		res.Err, err = err, nil
	}

	b.s.metrics.appliedCommand(&c, err == nil && res.Err == nil)
	res.ID, res.Revision = c.ID, b.meta.Revision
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
		res.RevokedKeys, err = b.revoke(c.Revoke)
	case command.KindCheckpoint:
		err = b.checkpoint(c.Checkpoint)
	case command.KindAuth:
		res.Err = b.changeAuth(c.Auth)
	case command.KindAlarm:
		res.Succeeded, err = b.changeAlarm(c.Alarm)
	case command.KindVersions:
		err = b.changeVersions(c)
	case command.KindRole:
		b.requestRole(*c.Role)
	case command.KindReplay:
		err = b.replay(c.Replay)
	}
	return res, err
}

// admit records c's ID, and returns false if c is a duplicate. For each proposing member (c.ID.Origin), the store has a
// "window": a bitmap of the sequence numbers that it has applied. The proposer no longer waits for numbers below
// c.Floor, so the window can forget those.
//
// The batch changes its own copy of the window, because the store's window must stay as it is if the batch fails.
func (b *batch) admit(c *command.Command) bool {
	w, isCopied := b.windows[c.ID.Origin]
	if !isCopied {
		w = b.s.windows[c.ID.Origin]
		w.bits = slices.Clone(w.bits)
	}
	admitted := w.admit(c.ID, c.Floor)
	b.windows[c.ID.Origin] = w
	return admitted
}

// txn plans a transaction (see plan.go), and then executes its writes, if any, at one new revision.
//
// The batch also holds the writes of earlier entries, and cannot roll back a part of them. The plan therefore finds
// every reason for a rejection before the first write. For example, "put a, put b with an unknown lease" must not leave
// a behind.
func (b *batch) txn(c *command.Command, e *Entry) (Result, error) {
	p := &b.planner
	p.begin(b, c.Limits, e.NoAnswer)
	defer p.end()

	chosen, err := p.plan(&c.Txn)
	if err != nil {
		return Result{}, err
	}

	b.s.metrics.executed(&c.Txn, &chosen)
	w := txnExecution{batch: b, nextRevision: b.meta.Revision + 1}
	res, err := w.run(&chosen)
	// There are two reasons for not building responses (p.noAnswer):
	//
	//   - No client on this member waits for them (e.NoAnswer).
	//   - The planner found a damaged value that only the response needs. The writes must still succeed, as they do on
	//     the other members, so the client gets ResponseDamaged instead of responses.
	if p.noAnswer {
		res.Responses = nil
		res.ResponseDamaged = !e.NoAnswer
	} else {
		b.answerBytes += p.responseBytes
	}
	return res, err
}

// txnExecution performs the writes of one revision. Its first write advances the store's revision.
type txnExecution struct {
	*batch
	nextRevision Revision

	// deletesPuts is set while put writes a key that the same transaction deletes again. The value of such a put must
	// stay inside its history event, however large it is.
	//
	// A large value normally gets a row of its own (Separate), which garbage collection finds through the key's version
	// row. Here the deletion takes the place of that version row, so a separate value would never be collected.
	deletesPuts bool
	// released, unless it is nil, collects the leases of the versions that replayed events replace.
	released map[int64]bool
}

// run executes the writes of a planned branch, which is the Success or Failure list that the compares have selected.
// The planner has already executed the reads, and has left their results in b.results. run adds what is only known
// after the writes. Any error is a failure of the store, not a rejection.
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
		case b.results == nil: // no client waits for the response
		case op.Range != nil:
			b.results[i].Range.Revision = e.meta.Revision
		case op.Delete != nil:
			b.results[i].Delete.Deleted = deleted
		case op.Txn != nil:
			b.results[i].Txn = new(nested)
		}
	}
	return Result{Revision: e.meta.Revision, Succeeded: b.succeeded, Responses: b.results}, nil
}

func (e *txnExecution) put(p *command.PutRequest) error {
	next, before, err := e.versionOf(p, e.nextRevision)
	if err != nil {
		return err
	}

	compressed := p.Compressed()
	if p.IgnoreValue { // the request's compressed value is not the value that is written
		compressed = nil
	}
	e.deletesPuts = e.planner.deletesAgain(p.Key)
	e.write(next, compressed, before)
	return nil
}

// versionOf returns the version that p writes at the given revision, and the version that it replaces.
func (b *batch) versionOf(p *command.PutRequest, at Revision) (next KeyValue, before mvcc.Meta, err error) {
	next = KeyValue{
		Key:            p.Key,
		Value:          p.Value,
		Lease:          p.Lease,
		ModRevision:    at,
		CreateRevision: at,
		Version:        1,
	}

	before, err = b.keys.Newest(p.Key)
	if err != nil || before.Version == 0 { // Version is 0 if the key does not exist
		return next, before, err
	}

	next.CreateRevision, next.Version = before.CreateRevision, before.Version+1
	if p.IgnoreLease {
		next.Lease = before.Lease
	}
	if !p.IgnoreValue {
		return next, before, nil
	}

	// With IgnoreValue, the new version repeats the current value. Complete reads that value if it is stored
	// separately.
	old, err := b.keys.VersionAt(p.Key, mvcc.Latest)
	if err == nil {
		old, err = b.keys.Stored().Complete(old)
	}
	next.Value = old.Value
	return next, before, err
}

// write adds kv to the batch and to the state hash. compressed is its value as an S2 block, or nil.
func (e *txnExecution) write(kv KeyValue, compressed []byte, previous mvcc.Meta) {
	if !e.deletesPuts {
		e.keys.Separate(&kv, compressed)
	}
	e.meta.hashKey(&e.buf, &kv)
	e.keys.Write(kv, previous)
}
