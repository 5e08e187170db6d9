package kv

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine"
)

// A standby is a cluster that rejects its clients' commands, and whose leader copies another cluster, the source,
// through the log. This file applies its two commands, and standby_actions.go applies the steps in them.
//
// Some changes do not fit into one entry: a backup, or a revision that deletes very many keys. If the source were lost
// halfway, the store would be left with a state that the source never had. The leader therefore stages such a change
// first, which only stores its steps, and then has them applied one by one:
//
//	entry         staged steps   keys
//	StageFirst    1              revision 7
//	StageLast     1 2            revision 7              from here on, any leader can finish without the source
//	ApplyStaged     2            a part of revision 8    not IsComplete
//	ApplyStaged                  revision 8
//
// Invariant: a store serves clients, and is backed up, only while it IsComplete.

// Errors with which commands are rejected.
var (
	// ErrStandby means that a client's command has reached a standby.
	ErrStandby = errors.New("not serving clients: this cluster is a standby")
	// ErrStaleReplay means that the store has changed since the leader decided on a command.Replay.
	ErrStaleReplay = errors.New("the command does not follow the standby's last command")
	// ErrBadStep means that an action does not fit the store's state. Unlike any other rejection, it leaves the earlier
	// actions and revisions of its step applied.
	ErrBadStep = errors.New("the source's data does not continue the standby's data")
)

// Standby is the replicated state of a cluster that is or was a standby. It is zero in any other cluster.
type Standby struct {
	// Active is set while the cluster is a standby.
	Active bool
	// Request is the newest command.RoleRequest, and Requests is their number.
	Request  command.RoleRequest
	Requests uint64
	// Replays is the number of command.Replay commands so far.
	Replays    uint64
	Provenance Provenance
	Note       command.Note
	// Adopted is the revision at which the cluster last adopted another cluster's data, and Branch is that
	// command.Adopt.Branch.
	Adopted Revision
	Branch  uint64

	// isLoading is set from a command.Reset until command.Loaded, and in a new standby.
	isLoading bool
	// written is the number of events in the history for the store's revision, while that revision is unfinished.
	written uint64
	// The staged steps have the numbers from firstStaged up to endStaged, exclusive. isSealed is set if they include
	// the end of their series.
	firstStaged, endStaged uint64
	isSealed               bool
}

// Provenance states how the store's data relates to the writes that clients have seen.
type Provenance byte

// The values are part of the store's format.
const (
	// Own data was last written by this cluster's clients, or has been adopted.
	Own Provenance = 0
	// Copied data comes from a source that may have acknowledged more writes.
	Copied Provenance = 1
	// HandedOver data is the final state of a source that has stopped serving.
	HandedOver Provenance = 2
)

// IsComplete reports whether the store holds a state that this cluster or its source has had.
func (s Standby) IsComplete() bool { return !s.isLoading && s.written == 0 }

// MustApplyStaged reports whether the next command.Replay must have the mode ApplyStaged.
func (s Standby) MustApplyStaged() bool { return s.isSealed }

// HasStaged reports whether the store holds staged steps.
func (s Standby) HasStaged() bool { return s.firstStaged < s.endStaged }

// IsConfirmed reports whether a promotion is requested with a confirmation that has not been spent.
func (s Standby) IsConfirmed() bool {
	return s.Request.Promote && s.Request.Confirmation != "" && s.Request.Confirmation != s.Note.Spent
}

// Standby returns the cluster's state as a standby.
func (s *Store) Standby() Standby { return s.published.Load().meta.standby }

// IsStandby returns Standby().Active. It is cheap enough for every request.
func (s *Store) IsStandby() bool { return s.published.Load().meta.standby.Active }

// Standby returns the view's state as a standby.
func (v *View) Standby() Standby { return v.meta.standby }

// checkStandby returns ErrStandby if the cluster is a standby, and c would change its data in any other way than by a
// replay.
func (b *batch) checkStandby(c *command.Command) error {
	if b.meta.standby.Active && !c.Kind().RunsOnStandby() {
		return ErrStandby
	}
	return nil
}

// requestRole applies a command.RoleRequest.
func (b *batch) requestRole(r command.RoleRequest) {
	s := &b.meta.standby
	if r.Promote && !s.Active {
		return
	}

	if isNew := !s.Active && !b.meta.openToClients && b.meta.Revision == 1; isNew {
		s.Provenance = Copied
		s.isLoading = true
	}
	if !s.Active { // the rest of the note describes what the cluster followed before its last promotion
		s.Note = command.Note{Spent: s.Note.Spent, Outcome: s.Note.Outcome}
	}
	s.Active = true
	s.Request = r
	s.Requests++
	b.hashStandby()
}

// replay applies a command.Replay.
func (b *batch) replay(r *command.Replay) error {
	s := &b.meta.standby
	continuesSeries := r.Mode == command.StageNext || r.Mode == command.StageLast
	fitsStage := s.isSealed == (r.Mode == command.ApplyStaged) && (s.HasStaged() || !continuesSeries)
	if !s.Active || r.After != s.Replays || !fitsStage {
		return ErrStaleReplay
	}

	s.Replays++
	defer b.hashStandby()
	if r.Mode == command.ApplyStaged {
		return b.applyStaged()
	}

	if !continuesSeries {
		s.firstStaged = s.endStaged
	}
	if r.Mode == command.ApplyNow {
		return b.applyStep(r.Step)
	}

	b.staged[s.endStaged] = r.Step
	b.answerBytes += len(r.Step)
	s.endStaged++
	s.isSealed = r.Mode == command.StageLast
	return nil
}

// applyStaged applies the first staged step. If that step is rejected, it discards the whole series.
func (b *batch) applyStaged() error {
	s := &b.meta.standby
	step, err := b.stagedStep(s.firstStaged)
	if err != nil {
		return err
	}

	err = b.applyStep(step)
	s.firstStaged++
	if err != nil {
		s.firstStaged = s.endStaged
	}
	s.isSealed = s.HasStaged()
	return err
}

func (b *batch) stagedStep(number uint64) ([]byte, error) {
	if step, isNew := b.staged[number]; isNew {
		return step, nil
	}

	step, closer, err := b.s.gen.db.Get(rowStaged(number))
	if err != nil {
		return nil, engine.ReadError("a staged step", err)
	}
	if closer == nil {
		return nil, fmt.Errorf("staged step %d is not in the store: %w", number, ErrCorrupt)
	}
	return slices.Clone(step), closer.Close()
}

// fillStaged writes the steps that the batch has staged, and deletes those that it has applied or discarded.
func (b *batch) fillStaged(rows *engine.Writer) {
	// An estimate is enough, because the size only tells the engine that the deletion frees much space.
	const stepBytes = 512 << 10

	before, now := &b.s.meta.standby, &b.meta.standby
	for number := before.firstStaged; number < min(now.firstStaged, before.endStaged); number++ {
		rows.DeleteSized(rowStaged(number), stepBytes)
	}
	for number := max(now.firstStaged, before.endStaged); number < now.endStaged; number++ {
		rows.Set(rowStaged(number), b.staged[number])
	}
}

func rowStaged(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{prefixStaged}, number)
}

func (b *batch) hashStandby() {
	b.meta.hashRow(&b.buf, []byte{prefixStaged}, b.meta.standby.append(nil))
}

func (s *Standby) append(b []byte) []byte {
	b = append(b, codec.Flags(s.Active, s.isLoading, s.isSealed), byte(s.Provenance))
	b = s.Request.AppendTo(b)
	b = s.Note.AppendTo(b)
	numbers := []uint64{s.Requests, s.Replays, uint64(s.Adopted), s.Branch, s.written, s.firstStaged, s.endStaged}
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func decodeStandby(d *codec.Decoder) Standby {
	flags := d.Flags(1 | 2 | 4)
	s := Standby{
		Active:      flags&1 != 0,
		isLoading:   flags&2 != 0,
		isSealed:    flags&4 != 0,
		Provenance:  Provenance(d.Byte()),
		Request:     command.DecodeRoleRequest(d),
		Note:        command.DecodeNote(d),
		Requests:    d.Uvarint(),
		Replays:     d.Uvarint(),
		Adopted:     Revision(d.Uvarint()),
		Branch:      d.Uvarint(),
		written:     d.Uvarint(),
		firstStaged: d.Uvarint(),
		endStaged:   d.Uvarint(),
	}
	d.Require(s.Requests > 0 && s.Provenance <= HandedOver && s.firstStaged <= s.endStaged)
	return s
}
