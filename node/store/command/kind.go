package command

import (
	"iter"
	"math/bits"

	"raftsman.dev/node/version"
)

// Kind is the kind of a command. The values are part of the log format, and must not change.
//
// A new kind needs a field in Command, a constant, a row in the table kinds, and a line in Command.kindBits.
// TestEveryFieldHasAKind fails until it has all of them. The linter then reports the switches that lack it.
type Kind byte

// The kinds of commands. Each has the name of its field in Command.
const (
	KindTxn        Kind = 0
	KindOpen       Kind = 1
	KindCompact    Kind = 2
	KindGrant      Kind = 3
	KindRevoke     Kind = 4
	KindCheckpoint Kind = 5
	KindAuth       Kind = 6
	KindAlarm      Kind = 7
	KindVersions   Kind = 8
	KindRole       Kind = 9
	KindReplay     Kind = 10
)

// properties holds what is true for all commands of one kind.
type properties struct {
	name string
	// since is the first cluster version that has the kind, or 0 if all versions have it.
	since version.Version
	// isInternal is set if only the cluster itself and the operator send the kind. See Command.IsInternal.
	isInternal bool
	// runsOnStandby is set if a standby applies the kind. It rejects all other kinds.
	runsOnStandby bool
	// etcdName is the value of the label "op" in etcd's metrics. It is empty if etcd has no single name for the kind.
	etcdName string
}

var kinds = [...]properties{
	KindTxn:        {name: "Txn", etcdName: "Txn"},
	KindOpen:       {name: "Open", isInternal: true, runsOnStandby: true},
	KindCompact:    {name: "Compact", etcdName: "Compaction"},
	KindGrant:      {name: "Grant", etcdName: "LeaseGrant"},
	KindRevoke:     {name: "Revoke", etcdName: "LeaseRevoke"},
	KindCheckpoint: {name: "Checkpoint", isInternal: true, etcdName: "LeaseCheckpoint"},
	KindAuth:       {name: "Auth"},
	KindAlarm:      {name: "Alarm", etcdName: "Alarm"},
	KindVersions:   {name: "Versions", isInternal: true, runsOnStandby: true, etcdName: "ClusterVersionSet"},
	KindRole:       {name: "Role", since: version.Standbys, isInternal: true, runsOnStandby: true},
	KindReplay:     {name: "Replay", since: version.Standbys, isInternal: true, runsOnStandby: true},
}

// kindBits has the bit 1<<kind for each field of c that is set, other than Txn. The table cannot hold these conditions
// as functions, because calling them would move every command to the heap.
func (c *Command) kindBits() uint {
	return KindOpen.bitIf(c.Open) |
		KindCompact.bitIf(c.Compact != nil) |
		KindGrant.bitIf(c.Grant != nil) |
		KindRevoke.bitIf(c.Revoke != nil) |
		KindCheckpoint.bitIf(c.Checkpoint != nil) |
		KindAuth.bitIf(c.Auth != nil) |
		KindAlarm.bitIf(c.Alarm != nil) |
		KindVersions.bitIf(c.Versions != nil) |
		KindRole.bitIf(c.Role != nil) |
		KindReplay.bitIf(c.Replay != nil)
}

func (k Kind) bitIf(isSet bool) uint {
	if isSet {
		return 1 << k
	}
	return 0
}

// Kind returns the command's kind.
func (c *Command) Kind() Kind {
	if set := c.kindBits(); set != 0 {
		return Kind(bits.TrailingZeros(set))
	}
	return KindTxn
}

// Kinds returns all kinds of commands.
func Kinds() iter.Seq[Kind] {
	return func(yield func(Kind) bool) {
		for k := range Kind(len(kinds)) {
			if !yield(k) {
				return
			}
		}
	}
}

// String returns the name of the kind's field in Command.
func (k Kind) String() string { return kinds[k].name }

// RunsOnStandby reports whether a standby applies commands of this kind.
func (k Kind) RunsOnStandby() bool { return kinds[k].runsOnStandby }

// EtcdName returns the value of the label "op" in etcd's metrics, or "" if etcd has no single name for the kind.
func (k Kind) EtcdName() string { return kinds[k].etcdName }

// existsAt reports whether k, which may be any byte, is a kind of command at the cluster version v.
func (k Kind) existsAt(v version.Version) bool { return int(k) < len(kinds) && v >= kinds[k].since }
