// Package model defines the values that the phases of a reconcile pass to each other: the desired state (Spec), the
// actual state (Observation), and the next action (Step). It also computes the facts that follow from them and that
// several phases need, such as the leader, whether a change keeps the quorum, and which image the members may run.
//
// The package performs no I/O and reads no clock. Package plan chooses the step.
//
// The operator uses these terms:
//
//   - A claim is a member's PersistentVolumeClaim.
//   - A report is the status that a member returns to the operator (admin.Status).
//   - A cluster is initialized once it has had all its voters for the first time. It is then opened to clients.
//   - An operation is a change that takes several steps, such as a scale-out or a rolling update.
//   - An abandoned cluster is a previous cluster ID that a recovery or an in-place restore has replaced.
package model
