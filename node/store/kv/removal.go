package kv

import "bytes"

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

func (e *txnExecution) delete(d *DeleteRequest) (*DeleteResult, error) {
	lo, hi, one := bounds(d.Key, d.End)
	if one {
		return e.deleteKey(lo, d.PrevKV)
	}
	return e.deleteRange(lo, hi, d.PrevKV)
}

// deleteKey deletes a key if it exists. It returns the key's version if prevKV is set and the response has room. The
// cache suffices, except for the value.
func (e *txnExecution) deleteKey(key []byte, prevKV bool) (*DeleteResult, error) {
	previous, err := e.newestMeta(key, e.hash(key))
	if err != nil || previous.version <= 0 {
		return &DeleteResult{}, err
	}

	res := &DeleteResult{Deleted: 1}
	if prevKV && !e.noAnswer {
		kv, _, err := e.get(key, nil)
		if err := e.answerError(err); err != nil {
			return nil, err
		}
		if e.charge(answerBytes(&kv)) == nil {
			res.Prev = []KeyValue{kv}
		}
	}

	e.remove(key, previous)
	return res, nil
}

// deleteRange is deleteKey for the keys in [lo, hi).
func (e *txnExecution) deleteRange(lo, hi []byte, prevKV bool) (res *DeleteResult, err error) {
	res = &DeleteResult{}
	res.Deleted, err = e.removeAll(lo, func(from []byte, p *portion) error {
		return e.scan(from, hi, func(kv KeyValue) error {
			if err := p.add(kv.Key, kv.keyMeta()); err != nil {
				return err
			}
			if !prevKV || e.noAnswer || e.charge(answerBytes(&kv)) != nil {
				res.Prev = nil
				return nil
			}

			prev, err := e.complete(kv)
			res.Prev = append(res.Prev, prev)
			return e.answerError(err)
		})
	})
	return res, err
}

// deleteAttached deletes the keys that are attached to a lease.
func (e *txnExecution) deleteAttached(id int64) error {
	_, err := e.removeAll(nil, func(from []byte, p *portion) error {
		return e.scanAttached(id, from, p.add)
	})
	return err
}
