package command

const (
	// operationBytes is the approximate size of a command, compare or operation in the log, without keys and values.
	operationBytes = 64
	// deletedKeyCopies is the number of times that a deletion writes its key to disk: in three rows, and again when
	// garbage collection removes it.
	deletedKeyCopies = 4
)

// DeletionBytes estimates how many bytes the store writes to delete one key of a range or a lease.
func DeletionBytes(key []byte) int64 { return int64(operationBytes + deletedKeyCopies*len(key)) }

// Grows reports whether the command may increase the size of the data. As in etcd, that is the case if it grants a
// lease, or if any branch of its transaction contains a put.
func (c *Command) Grows() bool {
	if c.Grant != nil {
		return true
	}
	isNoPut := func(op *Op) bool { return op.Put == nil }
	return c.Kind() == KindTxn && !c.Txn.All(isNoPut)
}

// NeedsSpace reports whether the command is rejected at the storage quota and while disk space is low. That holds for
// every command that Grows, except the one that begins a compaction. The proposer decides this. An alarm that a client
// has activated is a rule of the state machine instead, and rejects everything that Grows.
func (c *Command) NeedsSpace() bool {
	if c.Replay != nil {
		return c.Replay.StoreBytes > 0
	}
	return c.Grows() && !c.BeginsCompaction()
}

const (
	// compactionKey is the key through which the instances of kube-apiserver agree on which of them compacts.
	compactionKey = "compact_rev_key"
	// maxCompactionTxnBytes bounds the DiskBytes of their transaction, whose value is a revision in decimal.
	maxCompactionTxnBytes = 512
)

// BeginsCompaction reports whether the command is the transaction that kube-apiserver sends before each compaction:
//
//	if version(compact_rev_key) = N   then put compact_rev_key REVISION   else get compact_rev_key
//
// kube-apiserver does not compact if this transaction fails, so rejecting it would keep a full cluster full.
func (c *Command) BeginsCompaction() bool {
	t := &c.Txn
	if c.Kind() != KindTxn || len(t.Compares) != 1 || len(t.Success) != 1 || len(t.Failure) != 1 {
		return false
	}

	put := t.Success[0].Put
	// IgnoreValue would write the previous value again, which may be large.
	putsRevision := put != nil && string(put.Key) == compactionKey && !put.IgnoreValue
	return putsRevision && t.Failure[0].Range != nil && t.diskBytes() <= maxCompactionTxnBytes
}

// DiskBytes estimates how many bytes the command writes to the log and the store. deletesMany is true if the command
// deletes ranges or revokes leases. It then writes an additional DeletionBytes for each deleted key.
func (c *Command) DiskBytes() (size int64, deletesMany bool) {
	if c.Replay != nil {
		return operationBytes + int64(len(c.Replay.Step)) + c.Replay.StoreBytes, false
	}
	if c.Kind() != KindTxn {
		return operationBytes, c.Kind() == KindRevoke
	}

	noRange := c.Txn.All(func(op *Op) bool { return op.Delete == nil || len(op.Delete.End) == 0 })
	return int64(c.Txn.diskBytes()), !noRange
}

func (t *Txn) diskBytes() int {
	size := operationBytes
	for i := range t.Compares {
		c := &t.Compares[i]
		size += operationBytes + len(c.Key) + len(c.End) + len(c.Value)
	}

	for _, ops := range [][]Op{t.Success, t.Failure} {
		for i := range ops {
			size += operationBytes + ops[i].diskBytes()
		}
	}
	return size
}

func (o *Op) diskBytes() int {
	switch {
	case o.Put != nil:
		return 2 * (len(o.Put.Key) + len(o.Put.Value)) // once in the log, and once in the store
	case o.Delete != nil:
		return (1+deletedKeyCopies)*len(o.Delete.Key) + len(o.Delete.End) // the 1 is the copy in the log
	case o.Range != nil:
		return len(o.Range.Key) + len(o.Range.End)
	case o.Txn != nil:
		return o.Txn.diskBytes()
	}
	return 0
}
