package kv

import (
	"errors"
	"slices"

	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/limit"
)

// Errors of commands that an alarm forbids. The command has changed nothing.
var (
	ErrNoSpaceAlarm = errors.New("the alarm NOSPACE is active")
	ErrCorruptAlarm = errors.New("the alarm CORRUPT is active")
)

// Alarms returns the active alarms, the oldest first. The caller must not change them.
func (s *Store) Alarms() []command.Alarm { return s.published.Load().meta.alarms }

// changeAlarm replaces the list of alarms, because readers share the previous one.
func (b *batch) changeAlarm(c *command.AlarmChange) (changed bool, err error) {
	alarms := b.meta.alarms
	i := slices.Index(alarms, c.Alarm)
	switch {
	case c.Active == (i >= 0):
		return false, nil
	case !c.Active:
		b.meta.alarms = slices.Concat(alarms[:i], alarms[i+1:])
	case len(alarms) >= limit.Alarms:
		return false, limit.ErrAlarms
	default:
		b.meta.alarms = append(slices.Clip(alarms), c.Alarm)
	}

	b.meta.hashRow(&b.buf, rowApplied(), command.AppendAlarms(nil, b.meta.alarms))
	return true, nil
}

// checkAlarms returns an error if an alarm forbids a command. Leases still expire: their holders rely on that.
func (m *meta) checkAlarms(c *command.Command) error {
	if len(m.alarms) == 0 {
		return nil
	}

	has := func(t command.AlarmType) bool {
		return slices.ContainsFunc(m.alarms, func(a command.Alarm) bool { return a.Type == t })
	}
	changesData := c.Kind() != command.KindAuth && c.Kind() != command.KindAlarm && !c.IsInternal()
	switch {
	case has(command.AlarmCorrupt) && changesData:
		return ErrCorruptAlarm
	case has(command.AlarmNoSpace) && c.Grows():
		return ErrNoSpaceAlarm
	}
	return nil
}
