package kv

// Grows reports whether the command may increase the size of the data, as in etcd: a branch of its transaction puts a
// key, or it grants a lease.
func (c *Command) Grows() bool {
	if c.Grant != nil {
		return true
	}
	isNoPut := func(op *Op) bool { return op.Put == nil }
	return c.kind() == kindTxn && !c.Txn.all(isNoPut)
}
