// Package revert reverts selected keys to an earlier state while the cluster keeps serving. It uses only Range, Txn and
// Watch requests for those keys, so it needs no other permissions, and it also works on etcd. Only the times of changes
// come from a method that etcd lacks (package times).
//
// A run selects the keys (selection.go, kubernetes.go), finds the old state (old_*.go, times.go), makes and shows a
// plan (plan*.go), and writes it (write*.go). Without an old state, it lists the changes (list.go, history.go).
//
// # Three states
//
// A revert must undo a mistake without undoing any write that the user has not seen in the plan. It therefore compares
// three states: old is the state to return to, base is the state at the revision at which the plan is made, and live is
// the latest state. This example, in the notation value@revision, reverts to revision 5 with a plan made at revision 8:
//
//	key   old   base   live
//	a     1@2   -      -      create, if a is still missing
//	b     1@3   2@7    2@7    change, if b is still at revision 7
//	c     -     2@7    2@7    delete, if c is still at revision 7
//	d     1@4   2@7    3@9    skip: another client has written d since the plan
//	e     1@4   2@7    1@10   nothing: e has its old value, perhaps from an interrupted run
//	f     1@5   1@5    3@9    nothing: f is not part of the plan
//
// The conditions become the compares of a transaction. They make it safe to retry a transaction whose outcome is
// unknown, and to repeat a whole run with the same base. A missing key has no revision, so a compare cannot detect that
// another client created key a and then deleted it again.
//
// # Compaction and memory
//
// A Kubernetes API server compacts every five minutes, and the user may take longer than that to confirm the plan. The
// states are therefore read only once, and the planned writes are buffered in a temporary file (see spool). After
// printing the plan, the command reads only the target's latest state, and compares need no history, so a compaction
// cannot change the outcome. A repeated run makes a new plan, however, and needs old and base again.
//
// While planning, the command holds one page of each state in memory. While writing, it holds one batch of writes.
// For a namespace, it also holds the order of the writes.
package revert
