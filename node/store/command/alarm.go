package command

import (
	"encoding/binary"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/limit"
)

// AlarmType determines which commands an alarm forbids. The values are etcd's and part of the log format, so they must
// not change.
type AlarmType uint8

const (
	// AlarmNoSpace forbids the commands that may increase the size of the data.
	AlarmNoSpace AlarmType = 1
	// AlarmCorrupt freezes the store: clients cannot change keys, leases, users or the history, and no lease expires.
	AlarmCorrupt AlarmType = 2
)

// String returns etcd's name for the type.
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

// AlarmChange is a command that activates or deactivates an alarm. kv.Result.Succeeded reports whether it changed the
// set of alarms. It fails with limit.ErrAlarms if too many alarms are active.
type AlarmChange struct {
	Alarm
	Active bool
}

func (a Alarm) append(b []byte) []byte {
	return append(binary.AppendUvarint(b, a.Member), byte(a.Type))
}

func decodeAlarm(d *codec.Decoder) Alarm {
	a := Alarm{Member: d.Uvarint(), Type: AlarmType(d.Byte())}
	d.Require(a.Type.known())
	return a
}

// AppendAlarms appends a list of alarms.
func AppendAlarms(b []byte, alarms []Alarm) []byte {
	b = binary.AppendUvarint(b, uint64(len(alarms)))
	for _, a := range alarms {
		b = a.append(b)
	}
	return b
}

// DecodeAlarms decodes the output of AppendAlarms. An empty list is invalid.
func DecodeAlarms(d *codec.Decoder) (alarms []Alarm) {
	for n := d.Count(limit.Alarms); n > 0 && !d.Failed(); n-- {
		alarms = append(alarms, decodeAlarm(d))
	}
	d.Require(len(alarms) > 0) // the store omits an empty list instead of encoding it
	return alarms
}
