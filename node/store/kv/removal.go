package kv

import (
	"bytes"

	"raftsman.dev/node/store/command"
)

// One command may delete any number of keys, by a range or with a lease. It finds and deletes them in portions, and the
// batch writes its rows in pieces (pieces.go), so the memory does not depend on the number of keys.

// Memory to delete one key, measured with keys of 40 to 1000 bytes. It is used by the event, the rows and the batch.
const (
	removalOverhead = 1 << 10 // bytes
	removalFactor   = 8       // times the key's length
)

// removalBytes returns about how much memory the deletion of a key takes until its rows are written.
func removalBytes(key []byte) int { return removalOverhead + removalFactor*len(key) }

// portion contains the next keys to be deleted, in order.
type portion struct {
	deletions []deletion
	room      int    // bytes of memory that further deletions may take
	next      []byte // the first key that found no room; nil if there is none
}

// deletion is a key to be deleted, with its newest version.
type deletion struct {
	key      []byte
	previous keyMeta
}

// add adds a copy of a key. It returns errStop instead if the portion is full.
func (p *portion) add(key []byte, previous keyMeta) error {
	if p.room <= 0 {
		p.next = bytes.Clone(key)
		return errStop
	}
	p.room -= removalBytes(key)
	p.deletions = append(p.deletions, deletion{bytes.Clone(key), previous})
	return nil
}

// removeAll deletes keys in portions, and returns their number. find adds the keys from a key on to a portion, in
// order, and returns the error of portion.add. The search starts at first.
func (e *txnExecution) removeAll(first []byte, find func(from []byte, p *portion) error) (deleted int64, err error) {
	for from := first; ; {
		p := portion{room: e.s.opts.PieceBytes}
		if err := withoutStop(find(from, &p)); err != nil {
			return 0, err
		}

		for _, d := range p.deletions {
			if err := e.makeRoom(d.key); err != nil {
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
func (e *txnExecution) remove(key []byte, previous keyMeta) {
	e.write(KeyValue{Key: key, ModRevision: e.nextRevision}, nil, e.hash(key), previous)
}

// delete deletes a single key, or the spans that the plan has found for a range. It returns the number of keys.
func (e *txnExecution) delete(d *command.DeleteRequest, spans []span) (deleted int64, err error) {
	if key, _, one := command.Bounds(d.Key, d.End); one {
		previous, err := e.newestMeta(key, e.hash(key))
		if err != nil || previous.version <= 0 {
			return 0, err
		}
		e.remove(key, previous)
		return 1, nil
	}

	for _, s := range spans {
		n, err := e.removeAll(s.lo, func(from []byte, p *portion) error {
			return e.scanVersions(from, s.hi, func(kv *KeyValue) error {
				if kv.Version == 0 {
					return nil
				}
				return p.add(kv.Key, kv.keyMeta())
			})
		})
		if err != nil {
			return 0, err
		}
		deleted += n
	}
	return deleted, nil
}

// deleteAttached deletes the keys that are attached to a lease.
func (e *txnExecution) deleteAttached(id int64) error {
	_, err := e.removeAll(nil, func(from []byte, p *portion) error {
		return e.scanAttached(id, from, p.add)
	})
	return err
}
