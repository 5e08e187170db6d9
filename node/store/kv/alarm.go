package kv

import (
	"errors"
	"slices"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
)

// Errors for commands that an active alarm forbids. The command has changed nothing.
var (
	ErrNoSpaceAlarm = errors.New("the alarm NOSPACE is active")
	ErrCorruptAlarm = errors.New("the alarm CORRUPT is active")
)

// Alarms returns the active alarms, the oldest first. The caller must not change them.
func (s *Store) Alarms() []command.Alarm { return s.published.Load().meta.alarms }

// Frozen reports whether the CORRUPT alarm is active, or the cluster is a standby. Clients can then change neither keys
// nor history, and no lease is granted or revoked.
func (s *Store) Frozen() bool {
	m := &s.published.Load().meta
	return m.hasAlarm(command.AlarmCorrupt) || m.standby.Active
}

// changeAlarm activates or deactivates an alarm. It copies the list of alarms, because readers share the old list.
func (b *batch) changeAlarm(c *command.AlarmChange) (changed bool, err error) {
	alarms := b.meta.alarms
	i := slices.Index(alarms, c.Alarm)
	switch {
	// The alarm is already in the requested state.
	case c.Active == (i >= 0):
		return false, nil
	case !c.Active:
		b.meta.alarms = slices.Concat(alarms[:i], alarms[i+1:])
	case len(alarms) >= limit.Alarms:
		return false, limit.ErrAlarms
	default:
		b.meta.alarms = append(slices.Clip(alarms), c.Alarm)
	}

	// Include the change in the state checksum that members compare.
	b.meta.hashRow(&b.buf, rowApplied(), command.AppendAlarms(nil, b.meta.alarms))
	return true, nil
}

// checkAlarms returns an error if an active alarm forbids c.
func (b *batch) checkAlarms(c *command.Command) error {
	switch {
	case b.meta.hasAlarm(command.AlarmCorrupt) && !passesFreeze(c):
		if c.IsExpiry() {
			b.noteRejectedExpiry(c.Revoke)
		}
		return ErrCorruptAlarm
	case b.meta.hasAlarm(command.AlarmNoSpace) && c.Grows():
		return ErrNoSpaceAlarm
	}
	return nil
}

func (m *meta) hasAlarm(t command.AlarmType) bool {
	return slices.ContainsFunc(m.alarms, func(a command.Alarm) bool { return a.Type == t })
}

// passesFreeze reports whether c is applied even while the CORRUPT alarm freezes the store.
//
// A migration to a new cluster raises this alarm in its source cluster, and the new cluster continues with the next
// revision. A later change to the source would be lost, and could make a watcher miss an event. For example:
//
//  1. The source is frozen at revision 7, but a lease expiry still creates revision 8 there. A watcher receives it.
//  2. In the new cluster, a put creates a different revision 8.
//  3. The watcher resumes in the new cluster at revision 9, and never receives the put.
//
// A command is therefore allowed only if the new cluster does not need its effect. Lease checkpoints are allowed
// because renewals wait for them. The operator's user changes are allowed because they follow from its spec, and
// because the operator must be able to revoke access, or to give root a new password for disarming the alarm.
func passesFreeze(c *command.Command) bool {
	return c.Kind() == command.KindAlarm || (c.IsInternal() && !c.IsExpiry())
}

// noteRejectedExpiry records the leases that the rejected expiry r would have revoked, for Changes.RejectedExpiries. An
// expiry has no effect if the leader of another term decided it. It also skips a lease that was granted after the
// decision, which is a new lease with a reused ID.
func (b *batch) noteRejectedExpiry(r *command.Revocation) {
	if r.Term != b.meta.Term {
		return
	}
	for _, id := range r.Leases {
		if l, exists := b.lease(id); exists && l.Granted <= r.AppliedIndex {
			b.leases.rejectedExpiries = append(b.leases.rejectedExpiries, id)
		}
	}
}
