package kv

import "raftsman.dev/node/store/command"

// The tests of this package build many commands, and use these aliases to keep them short.

type (
	Command       = command.Command
	Limits        = command.Limits
	Compaction    = command.Compaction
	Revocation    = command.Revocation
	Checkpoint    = command.Checkpoint
	Txn           = command.Txn
	Op            = command.Op
	CompareTarget = command.CompareTarget
	CompareResult = command.CompareResult
	Compare       = command.Compare
	SortOrder     = command.SortOrder
	SortTarget    = command.SortTarget
	RangeRequest  = command.RangeRequest
	PutRequest    = command.PutRequest
	DeleteRequest = command.DeleteRequest
	AlarmType     = command.AlarmType
	Alarm         = command.Alarm
	AlarmChange   = command.AlarmChange
	CommandID     = command.ID
)

const (
	CompareVersion  = command.CompareVersion
	CompareCreate   = command.CompareCreate
	CompareMod      = command.CompareMod
	CompareValue    = command.CompareValue
	CompareLease    = command.CompareLease
	CompareEqual    = command.CompareEqual
	CompareGreater  = command.CompareGreater
	CompareLess     = command.CompareLess
	CompareNotEqual = command.CompareNotEqual
	SortNone        = command.SortNone
	SortAscend      = command.SortAscend
	SortDescend     = command.SortDescend
	SortByKey       = command.SortByKey
	SortByVersion   = command.SortByVersion
	SortByCreate    = command.SortByCreate
	SortByMod       = command.SortByMod
	SortByValue     = command.SortByValue
	AlarmNoSpace    = command.AlarmNoSpace
	AlarmCorrupt    = command.AlarmCorrupt
)
