package kv

import (
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/mvcc"
)

// Former names of package command, until all callers import it.

type (
	Command        = command.Command
	Limits         = command.Limits
	Compaction     = command.Compaction
	Revocation     = command.Revocation
	Checkpoint     = command.Checkpoint
	Txn            = command.Txn
	Op             = command.Op
	CompareTarget  = command.CompareTarget
	CompareResult  = command.CompareResult
	Compare        = command.Compare
	SortOrder      = command.SortOrder
	SortTarget     = command.SortTarget
	RangeRequest   = command.RangeRequest
	PutRequest     = command.PutRequest
	DeleteRequest  = command.DeleteRequest
	AlarmType      = command.AlarmType
	Alarm          = command.Alarm
	AlarmChange    = command.AlarmChange
	CommandID      = command.ID
	CommandChecker = command.Checker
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

// IDOf is command.IDOf.
func IDOf(b []byte) CommandID { return command.IDOf(b) }

// LeasesRevokedBy is command.LeasesRevokedBy.
func LeasesRevokedBy(b []byte) []int64 { return command.LeasesRevokedBy(b) }

// DecodeCommand is command.Decode.
func DecodeCommand(b []byte) (Command, error) { return command.Decode(b) }

// EventSum is mvcc.EventSum.
func EventSum(e *KeyValue) uint64 { return mvcc.EventSum(e) }

// EachEvent is mvcc.EachEvent.
func EachEvent(b []byte, f func(Event) bool) error { return mvcc.EachEvent(b, f) }

// AppendEvent is mvcc.AppendEvent.
func AppendEvent(b []byte, last Revision, e *Event) []byte { return mvcc.AppendEvent(b, last, e) }
