package kv

import (
	"bytes"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/store/mvcc"
)

// One command may delete any number of keys, by deleting a range or revoking a lease. So that its memory does not
// depend on the number of keys, it finds and deletes them in chunks, and the batch writes them to the database ahead of
// its commit (see the partial batches of package mvcc).

// deletionChunk holds the next keys to delete, in order.
type deletionChunk struct {
	deletions []deletion
	room      int    // bytes of memory that further deletions may take
	next      []byte // the first key that did not fit; nil if all keys fit
}

// deletion is a key to be deleted, with its newest version.
type deletion struct {
	key      []byte
	previous mvcc.Meta
}

// add adds a copy of key to the chunk. If the chunk is full, it returns engine.ErrStop instead.
func (p *deletionChunk) add(key []byte, previous mvcc.Meta) error {
	if p.room <= 0 {
		p.next = bytes.Clone(key)
		return engine.ErrStop
	}
	p.room -= mvcc.RemovalBytes(key)
	p.deletions = append(p.deletions, deletion{bytes.Clone(key), previous})
	return nil
}

// removeAll deletes keys chunk by chunk, starting at first, and returns their number. find must call p.add for each key
// to delete at or after from, in order, and return the first error of p.add.
func (e *txnExecution) removeAll(
	first []byte,
	find func(from []byte, p *deletionChunk) error,
) (deleted int64, err error) {
	for from := first; ; {
		p := deletionChunk{room: e.s.opts.PartialBatchBytes}
		if err := engine.WithoutStop(find(from, &p)); err != nil {
			return 0, err
		}

		for _, d := range p.deletions {
			// Give the batch the chance to write its earlier deletions to the database.
			if err := e.keys.BeforeDeletion(d.key); err != nil {
				return 0, err
			}
			e.remove(d.key, d.previous)
		}

		deleted += int64(len(p.deletions))
		if p.next == nil {
			return deleted, nil
		}
		from = p.next
	}
}

// remove deletes a key whose newest version is previous.
func (e *txnExecution) remove(key []byte, previous mvcc.Meta) {
	e.write(KeyValue{Key: key, ModRevision: e.nextRevision}, nil, previous)
}

// delete executes d, and returns the number of deleted keys. For a range, it deletes spans: the parts of the range that
// no earlier delete of the transaction covers.
func (e *txnExecution) delete(d *command.DeleteRequest, spans []mvcc.Span) (deleted int64, err error) {
	if key, _, one := command.Bounds(d.Key, d.End); one {
		previous, err := e.keys.Newest(key)
		if err != nil || previous.Version <= 0 {
			return 0, err
		}
		e.remove(key, previous)
		return 1, nil
	}

	for _, s := range spans {
		n, err := e.removeAll(s.Lo, func(from []byte, p *deletionChunk) error {
			return e.keys.ScanPresent(from, s.Hi, func(kv *KeyValue) error {
				// The scan also returns the keys that this batch has already deleted, which have Version 0.
				if kv.Version == 0 {
					return nil
				}
				return p.add(kv.Key, kv.Meta())
			})
		})
		if err != nil {
			return 0, err
		}
		deleted += n
	}
	return deleted, nil
}

// deleteAttached deletes the keys that are attached to a lease, and returns their number.
func (e *txnExecution) deleteAttached(id int64) (deleted int64, err error) {
	return e.removeAll(nil, func(from []byte, p *deletionChunk) error {
		return e.keys.ScanAttached(id, from, p.add)
	})
}
