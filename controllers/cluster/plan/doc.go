// Package plan decides what the operator does next for a RaftCluster. Next maps the desired state (Spec) and the actual
// state (Observation) to a single Step, which includes the reason for it. The package performs no I/O, reads no clock
// and keeps no state, so the same input always gives the same step. Package model defines these types, and the terms
// that the rules use.
//
// The decision is made by an ordered list of rules (next.go). The first rule that returns a step wins, so the order of
// the rules is the policy. A second list, the checks, then adds findings to that step, which explain why it is waiting
// and whether the user must intervene (findings.go). Describe passes the result to package clusterstatus, which turns
// it into the RaftCluster's status.
//
// From one reconcile to the next, a rule may rely only on what is persisted in the status (PersistedState), such as the
// cluster ID, whether the cluster is initialized, the size before hibernation and the current operation. Everything
// else is what the members and the API server report now. The state of a member that does not respond is unknown:
// quorum calculations count it as failed, and no rule treats its volume as empty. The caller also keeps Absences in
// memory, whose loss only delays a replacement.
package plan
