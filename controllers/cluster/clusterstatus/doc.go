// Package clusterstatus computes the status of a RaftCluster: its fields, its conditions and their messages. Update
// derives them from the observation and from the decisions of package plan. It performs no I/O and reads no clock.
//
// The rules read some fields back in the next reconcile (model.PersistedState). Operation, RestoreInPlace, Standby and
// Rollout compute only such a field, so that the planner's simulation need not compute the whole status in each step.
// The tests that need a simulated cluster are in package plan.
package clusterstatus
