// Package plan decides what the operator does next. It maps an Observation of one RaftCluster to one Step with its
// reason. It performs no I/O, reads no clock and keeps no state, so the same observation always gives the same step.
// The rules are an ordered list and the first rule that returns a step wins: the order is the policy. A second list, of
// checks, then adds findings to that step: why it waits, and whether a person must act (findings.go).
//
// From one reconcile to the next, a rule may rely only on what is persisted in status (PersistedState): the cluster ID
// and the member on which the cluster is bootstrapped; that the cluster once had all its voters; the size before
// hibernation; and the announced operation. Everything else is what the members and the API server report now. The
// state of a member that does not answer is unknown: projections count it as failed, and no rule treats its volume as
// empty. The caller keeps one more thing in memory, whose loss only delays a replacement: Absences.
package plan
