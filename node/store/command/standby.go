package command

import (
	"encoding/binary"
	"fmt"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/limit"
)

// RoleRequest records which role a user wants the cluster to have. See kv.Standby.
type RoleRequest struct {
	// Promote asks a standby to serve clients, and has no effect on any other cluster. Without it, the command makes
	// the cluster a standby at once, and withdraws an earlier request for a promotion.
	Promote bool
	// Confirmation is set if a person has accepted that the promotion may lose writes. Each text works only once.
	Confirmation string
	// Detach makes a confirmed promotion ignore the source's owner.
	Detach bool
	// AwaitsRelease limits the promotion to a switchover, however long the source's owner is silent.
	AwaitsRelease bool
	// IsMigration is set if the source is a live cluster instead of a backup location.
	IsMigration bool
}

// AppendTo appends the encoded request.
func (r RoleRequest) AppendTo(b []byte) []byte {
	b = append(b, codec.Flags(r.Promote, r.Detach, r.IsMigration, r.AwaitsRelease))
	return codec.AppendText(b, r.Confirmation)
}

// DecodeRoleRequest decodes the output of RoleRequest.AppendTo.
func DecodeRoleRequest(d *codec.Decoder) RoleRequest {
	flags := d.Flags(1 | 2 | 4 | 8)
	r := RoleRequest{
		Promote:       flags&1 != 0,
		Detach:        flags&2 != 0,
		IsMigration:   flags&4 != 0,
		AwaitsRelease: flags&8 != 0,
		Confirmation:  d.Text(),
	}
	d.Require(r.check() == nil)
	return r
}

func (r RoleRequest) check() error {
	if len(r.Confirmation) > limit.NameBytes {
		return fmt.Errorf("confirmation of more than %d bytes: %w", limit.NameBytes, ErrMalformed)
	}
	return nil
}

// Replay is a command with which the leader of a standby changes the store. See kv.Standby.
type Replay struct {
	// After is the number of Replay commands that must have been applied before this one. A former leader's late
	// command is therefore rejected.
	After uint64
	Mode  ReplayMode
	// Step is the result of EncodeStep. It is empty for ApplyStaged.
	Step []byte
	// StoreBytes estimates by how much the command grows the store. Only the proposer uses it, so it is not encoded.
	StoreBytes int64
}

// ReplayMode determines what happens to the step of a Replay.
type ReplayMode byte

// The modes are part of the log format. ApplyNow and StageFirst discard a staged series that has no end.
const (
	ApplyNow    ReplayMode = 0
	StageFirst  ReplayMode = 1 // stores the step as the first of a series
	StageNext   ReplayMode = 2
	StageLast   ReplayMode = 3 // ends the series, after which only ApplyStaged is accepted until it is used up
	ApplyStaged ReplayMode = 4 // applies and deletes the first stored step
)

func (r *Replay) append(b []byte) []byte {
	b = binary.AppendUvarint(b, r.After)
	return codec.AppendBytes(append(b, byte(r.Mode)), r.Step)
}

func decodeReplay(d *codec.Decoder) *Replay {
	r := &Replay{After: d.Uvarint(), Mode: ReplayMode(d.Byte()), Step: d.Bytes()}
	d.Require(r.check() == nil)
	return r
}

func (r *Replay) check() error {
	if r.Mode > ApplyStaged {
		return fmt.Errorf("replay with the unknown mode %d: %w", r.Mode, ErrMalformed)
	}
	return nil
}
