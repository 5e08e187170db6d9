package kube

import (
	"time"

	api "raftsman.dev/api/v1beta1"
)

// A restore takes the operator dozens of steps, most of which last less than a second. The plugin prints one line for
// each phase instead, and quotes the operator only if a phase takes long.

// detailDelay is how long a phaseLog prints nothing before it quotes the operator.
const detailDelay = 15 * time.Second

// phaseLog decides which of the operator's messages are printed.
type phaseLog struct {
	print func(string)
	// phase describes the current phase. If it returns "", each new message is printed.
	phase func() string

	lastPhase, lastMessage string
	printed                time.Time
}

// report takes the operator's current message.
func (l *phaseLog) report(message string, now time.Time) {
	phase := l.phase()
	switch {
	case phase != l.lastPhase && phase != "":
		l.lastPhase = phase
		l.printed = now
		l.print(phase)
	case message != l.lastMessage && (phase == "" || now.Sub(l.printed) >= detailDelay):
		l.lastMessage = message
		l.printed = now
		l.print(message)
	}
}

// clonePhase describes the phase of a cluster that is being created from a backup.
func (c Cluster) clonePhase() string {
	if r := c.Status.Restore; r == nil || r.Phase.AwaitsJob() {
		return "restoring the data"
	}
	return "starting the member"
}

// restorePhase describes the phase of an in-place restore or a recovery that has begun.
func (c Cluster) restorePhase() string {
	restore, recovery := c.Status.RestoreInPlace, c.Status.Recovery
	restores := restore.InProgress() && restore.Phase.AwaitsJob()
	recovers := recovery.InProgress() && recovery.Phase != api.PhaseStarting

	switch {
	case (restores || recovers) && c.Status.Replicas > 0:
		return "stopping the members"
	case restores:
		return "restoring the data"
	case recovers:
		return "making the survivor the first member of a new cluster"
	}
	return "starting the members"
}
