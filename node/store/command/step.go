package command

import (
	"encoding/binary"
	"fmt"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/auth"
)

// An Action is one change to the store of a standby. The actions of one log entry are called a step. The package doc
// has their encoding.
type Action interface{ append(b []byte) []byte }

// The kinds of actions.
const (
	actionReset   = 1
	actionLoad    = 2
	actionLoaded  = 3
	actionEvents  = 4
	actionUsers   = 5
	actionLeases  = 6
	actionCompact = 7
	actionNote    = 8
	actionDoubt   = 9
	actionAdopt   = 10
	actionServe   = 11
)

// Reset deletes all keys and leases, and the history, so that a backup can be loaded. It must be alone in its step.
type Reset struct{}

// Load writes a part of the keys that the source had at Revision, ordered by their modification revision.
type Load struct {
	Revision Revision
	Keys
}

// Loaded completes the state that Reset and Load have begun.
type Loaded struct {
	Revision Revision
	// HistorySum is the source's history sum at Revision. 0 keeps the sum of the loaded keys.
	HistorySum uint64
}

// Events writes the source's next revisions.
type Events struct {
	Keys
	// Continues is set if the next action has more events of the last revision.
	Continues bool
}

// Keys holds versions of keys, and the leases that they use.
type Keys struct {
	Versions []Version
	// Leases are written first. A lease of Versions that is neither listed nor stored gets the TTL UnknownTTL.
	Leases []Lease
}

// UnknownTTL is the TTL in seconds for a lease that has ended before the source could record its real TTL.
const UnknownTTL = 60

// Version is a version of a key in the source. Version 0 stands for a deletion.
type Version struct {
	Key, Value                  []byte
	CreateRevision, ModRevision Revision
	Version, Lease              int64
	// Time is the Unix time of an event, or 0 if it is unknown.
	Time int64
}

// Users replaces all users and roles.
type Users struct{ *auth.State }

// FinalLeases writes a part of the leases that the source had when it stopped serving. The first part deletes the
// leases without keys. The last part records that the store has all that the source has acknowledged.
type FinalLeases struct {
	Leases          []Lease
	IsFirst, IsLast bool
}

// Compact compacts the history at Revision, unless it is compacted that far already.
type Compact struct{ Revision Revision }

// Note replaces what a standby's leader leaves for its successors.
type Note struct {
	// Branch identifies the source's history that the store follows.
	Branch string
	// Until is a Unix time before which the source has acknowledged no write that the store lacks, or 0.
	Until int64
	// Archives is set if the standby archives what it follows to a location of its own.
	Archives bool
	// Spent is the last RoleRequest.Confirmation that was used or refused.
	Spent string
	// Outcome describes for people what became of the last promotion.
	Outcome string
}

// Doubt records that the source, or a successor of this cluster, may have acknowledged writes that the store lacks.
type Doubt struct{}

// Adopt makes the store's data the cluster's own.
type Adopt struct {
	// RaiseTo and Ancestors work as in kv.Completion. RaiseTo must be above the store's revision unless the store is
	// known to have every write.
	RaiseTo   Revision
	Ancestors []uint64
	// Branch is the lowest number that the cluster's archive may use for the data from now on, or 0 for any number.
	Branch uint64
}

// Serve ends the standby, provided that it has adopted its data, and that RoleRequest number Request is still the
// newest and asks for a promotion. Otherwise it has no effect.
type Serve struct{ Request uint64 }

func (Reset) append(b []byte) []byte { return append(b, actionReset) }

func (a Load) append(b []byte) []byte {
	return a.Keys.appendTo(binary.AppendVarint(append(b, actionLoad), int64(a.Revision)))
}

func (a Loaded) append(b []byte) []byte {
	b = binary.AppendVarint(append(b, actionLoaded), int64(a.Revision))
	return binary.AppendUvarint(b, a.HistorySum)
}

func (a Events) append(b []byte) []byte {
	return codec.AppendBool(a.Keys.appendTo(append(b, actionEvents)), a.Continues)
}

func (a Users) append(b []byte) []byte {
	return codec.AppendBytes(append(b, actionUsers), a.AppendTo(nil))
}

func (a FinalLeases) append(b []byte) []byte {
	return append(AppendLeases(append(b, actionLeases), a.Leases), codec.Flags(a.IsFirst, a.IsLast))
}

func (a Compact) append(b []byte) []byte {
	return binary.AppendVarint(append(b, actionCompact), int64(a.Revision))
}

func (a Note) append(b []byte) []byte { return a.AppendTo(append(b, actionNote)) }

func (Doubt) append(b []byte) []byte { return append(b, actionDoubt) }

func (a Adopt) append(b []byte) []byte {
	b = binary.AppendVarint(append(b, actionAdopt), int64(a.RaiseTo))
	b = binary.AppendUvarint(b, a.Branch)
	b = binary.AppendUvarint(b, uint64(len(a.Ancestors)))
	for _, id := range a.Ancestors {
		b = binary.AppendUvarint(b, id)
	}
	return b
}

func (a Serve) append(b []byte) []byte {
	return binary.AppendUvarint(append(b, actionServe), a.Request)
}

// AppendTo appends the encoded note.
func (a Note) AppendTo(b []byte) []byte {
	b = codec.AppendText(b, a.Branch)
	b = binary.AppendVarint(b, a.Until)
	b = codec.AppendBool(b, a.Archives)
	b = codec.AppendText(b, a.Spent)
	return codec.AppendText(b, a.Outcome)
}

// DecodeNote decodes the output of Note.AppendTo.
func DecodeNote(d *codec.Decoder) Note {
	return Note{
		Branch:   d.Text(),
		Until:    d.Varint(),
		Archives: d.Bool(),
		Spent:    d.Text(),
		Outcome:  d.Text(),
	}
}

func (k Keys) appendTo(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(k.Versions)))
	for i := range k.Versions {
		v := &k.Versions[i]
		b = codec.AppendBytes(b, v.Key)
		b = codec.AppendBytes(b, v.Value)
		for _, number := range []int64{int64(v.CreateRevision), int64(v.ModRevision), v.Version, v.Lease, v.Time} {
			b = binary.AppendVarint(b, number)
		}
	}
	return AppendLeases(b, k.Leases)
}

func decodeKeys(d *codec.Decoder) (k Keys) {
	for n := d.Count(maxListed); n > 0 && !d.Failed(); n-- {
		k.Versions = append(k.Versions, Version{
			Key:            d.Bytes(),
			Value:          d.Bytes(),
			CreateRevision: Revision(d.Varint()),
			ModRevision:    Revision(d.Varint()),
			Version:        d.Varint(),
			Lease:          d.Varint(),
			Time:           d.Varint(),
		})
	}
	k.Leases = DecodeLeases(d)
	return k
}

// AppendLeases appends a list of at most 65536 leases, without their fields RemainingTTL and Granted.
func AppendLeases(b []byte, leases []Lease) []byte {
	b = binary.AppendUvarint(b, uint64(len(leases)))
	for _, l := range leases {
		b = binary.AppendVarint(b, l.ID)
		b = binary.AppendVarint(b, l.TTL)
		b = codec.AppendText(b, l.Owner)
		b = codec.AppendBool(b, l.NonRenewable)
	}
	return b
}

// DecodeLeases decodes the output of AppendLeases.
func DecodeLeases(d *codec.Decoder) (leases []Lease) {
	for n := d.Count(maxListed); n > 0 && !d.Failed(); n-- {
		l := Lease{ID: d.Varint(), TTL: d.Varint(), Owner: d.Text(), NonRenewable: d.Bool()}
		d.Require(l.ID != 0)
		leases = append(leases, l)
	}
	return leases
}

// EncodeStep encodes and compresses the actions.
func EncodeStep(actions ...Action) []byte {
	plain := codec.AppendBool(nil, false)
	for _, a := range actions {
		plain = a.append(plain)
	}

	if block := CompressValue(plain[1:]); block != nil {
		return append(codec.AppendBool(plain[:0], true), block...)
	}
	return plain
}

// DecodeStep decodes the output of EncodeStep. Keys and values may alias step. Errors match ErrMalformed.
func DecodeStep(step []byte) (actions []Action, _ error) {
	d := codec.NewDecoder(step)
	if isCompressed := d.Bool(); isCompressed {
		plain, ok := DecompressValue(nil, d.Rest(), maxExpansion*len(step))
		d = codec.NewDecoder(plain)
		d.Require(ok)
	}

	resets := false
	for d.Len() > 0 && !d.Failed() {
		a := decodeAction(&d)
		resets = resets || a == Action(Reset{})
		actions = append(actions, a)
		d.Require(len(actions) <= maxListed)
	}

	if d.Failed() || (resets && len(actions) > 1) {
		return nil, fmt.Errorf("step of %d bytes: %w", len(step), ErrMalformed)
	}
	return actions, nil
}

func decodeAction(d *codec.Decoder) Action {
	switch d.Byte() {
	case actionReset:
		return Reset{}
	case actionLoad:
		return Load{Revision: Revision(d.Varint()), Keys: decodeKeys(d)}
	case actionLoaded:
		return Loaded{Revision: Revision(d.Varint()), HistorySum: d.Uvarint()}
	case actionEvents:
		return Events{Keys: decodeKeys(d), Continues: d.Bool()}
	case actionUsers:
		state, ok := auth.DecodeState(d.Bytes())
		d.Require(ok)
		return Users{state}
	case actionLeases:
		leases, flags := DecodeLeases(d), d.Flags(1|2)
		return FinalLeases{Leases: leases, IsFirst: flags&1 != 0, IsLast: flags&2 != 0}
	case actionCompact:
		return Compact{Revision: Revision(d.Varint())}
	case actionNote:
		return DecodeNote(d)
	case actionDoubt:
		return Doubt{}
	case actionAdopt:
		a := Adopt{RaiseTo: Revision(d.Varint()), Branch: d.Uvarint()}
		for n := d.Count(maxListed); n > 0 && !d.Failed(); n-- {
			a.Ancestors = append(a.Ancestors, d.Uvarint())
		}
		return a
	case actionServe:
		return Serve{Request: d.Uvarint()}
	}

	d.Fail()
	return nil
}
