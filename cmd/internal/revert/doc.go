// Package revert sets the keys below a prefix back to an earlier state, while the cluster serves. It uses only Range,
// Txn and Watch within that prefix, so it needs no other permission, and also works on etcd.
//
// # Three states
//
// A revert must undo a mistake, but no write that the user has not seen in the plan. So it compares three states: old
// is the state to return to, base is the state at the revision of the plan, and live is the newest state. With
// value@revision, for a return to revision 5 that was planned at revision 8:
//
//	key   old   base   live
//	a     1@2   -      -      create, if a is still missing
//	b     1@3   2@7    2@7    change, if b is still at revision 7
//	c     -     2@7    2@7    delete, if c is still at revision 7
//	d     1@4   2@7    3@9    skip: another client has written d since the plan
//	e     1@4   2@7    1@10   nothing: e has its old value, perhaps from an interrupted run
//	f     1@5   1@5    3@9    nothing: f is no part of the plan
//
// The conditions are the compares of a transaction. They make it safe to repeat a transaction whose outcome is unknown,
// and to repeat a whole run with the same base. A missing key has no revision, so a compare cannot detect that another
// client has created a and deleted it again.
//
// # Compaction and memory
//
// An API server compacts every five minutes, and a confirmation alone may take longer. So the states are read only
// once, and the writes of the plan wait in a temporary file (see spool). After the plan is printed, the command reads
// only the newest state of the target, and a compare needs no history: no compaction can change the outcome. A
// repeated run makes a new plan, and needs old and base again.
//
// Memory holds a page of each state while the plan is made, and then one batch of writes.
package revert
