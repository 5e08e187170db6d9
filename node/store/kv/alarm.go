package kv

import (
	"encoding/binary"
	"errors"
	"slices"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/limit"
)

// Errors of commands that an alarm forbids. The command has changed nothing.
var (
	ErrNoSpaceAlarm = errors.New("the alarm NOSPACE is active")
	ErrCorruptAlarm = errors.New("the alarm CORRUPT is active")
)

// AlarmType says which commands an alarm forbids. Frozen: the numbers are etcd's, and part of the command format.
type AlarmType uint8

const (
	// AlarmNoSpace forbids the commands that may increase the size of the data.
	AlarmNoSpace AlarmType = 1
	// AlarmCorrupt forbids all commands of clients that change keys, leases or the history.
	AlarmCorrupt AlarmType = 2
)

// String returns etcd's name of the type.
func (t AlarmType) String() string {
	if t == AlarmNoSpace {
		return "NOSPACE"
	}
	return "CORRUPT"
}

func (t AlarmType) known() bool { return t == AlarmNoSpace || t == AlarmCorrupt }

// Alarm is an alarm that a client has activated. It affects the whole cluster; Member is only a label, and need not be
// the ID of a member.
type Alarm struct {
	Member uint64
	Type   AlarmType
}

// AlarmChange activates or deactivates an alarm. Result.Succeeded says whether it has changed the alarms. It fails with
// limit.ErrAlarms.
type AlarmChange struct {
	Alarm
	Active bool
}

// Alarms returns the active alarms, the oldest first. The caller must not change them.
func (s *Store) Alarms() []Alarm { return s.published.Load().meta.alarms }

// changeAlarm replaces the list of alarms, because readers share the previous one.
func (b *batch) changeAlarm(c *AlarmChange) (changed bool, err error) {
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

	b.meta.hashRow(&b.buf, rowApplied(), appendAlarms(nil, b.meta.alarms))
	return true, nil
}

// checkAlarms returns an error if an alarm forbids a command. Leases still expire: their holders rely on that.
func (m *meta) checkAlarms(c *Command) error {
	if len(m.alarms) == 0 {
		return nil
	}

	has := func(t AlarmType) bool {
		return slices.ContainsFunc(m.alarms, func(a Alarm) bool { return a.Type == t })
	}
	changesData := c.kind() != kindAuth && c.kind() != kindAlarm && !c.isInternal()
	switch {
	case has(AlarmCorrupt) && changesData:
		return ErrCorruptAlarm
	case has(AlarmNoSpace) && c.Grows():
		return ErrNoSpaceAlarm
	}
	return nil
}

func (a Alarm) append(b []byte) []byte {
	return append(binary.AppendUvarint(b, a.Member), byte(a.Type))
}

func decodeAlarm(d *codec.Decoder) Alarm {
	a := Alarm{Member: d.Uvarint(), Type: AlarmType(d.Byte())}
	d.Require(a.Type.known())
	return a
}

func appendAlarms(b []byte, alarms []Alarm) []byte {
	b = binary.AppendUvarint(b, uint64(len(alarms)))
	for _, a := range alarms {
		b = a.append(b)
	}
	return b
}

func decodeAlarms(d *codec.Decoder) (alarms []Alarm) {
	for n := d.Count(limit.Alarms); n > 0 && !d.Failed(); n-- {
		alarms = append(alarms, decodeAlarm(d))
	}
	d.Require(len(alarms) > 0) // the row has a list only if it is not empty
	return alarms
}
