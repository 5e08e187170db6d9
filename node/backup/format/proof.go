package format

import (
	"fmt"
	"time"
)

// Proof is the part of a verified backup's manifest that records which states of the archive were replayed and found
// correct, and which are damaged. It covers only the objects that were written to the backup's branch. It includes the
// results of the earlier verified backups, so a reader needs only the newest Proof, and pruning loses none of it.
//
// It is written at every cluster version, because a reader that ignores it restores and prunes as it did before.
type Proof struct {
	// Time is when the archive was examined. It is zero if that failed at the start. Only Unchecked is set then, and
	// the previous Proof still applies.
	Time time.Time `json:"time,omitzero"`
	// Listed is when the newest examined delta was stored, by the object store's clock. A delta of a proven period with
	// a later time has been overwritten, and must be read again.
	Listed time.Time `json:"listed,omitzero"`
	// LastMark is the latest mark in the deltas that were read. It can precede the backup, because an idle cluster
	// uploads its marks only once a minute.
	LastMark time.Time `json:"lastMark,omitzero"`
	// Resume identifies the backup from which the next verification continues.
	Resume End `json:"resume,omitzero"`

	// Proven and Damage are sorted, oldest first.
	Proven []Proven `json:"proven,omitempty"`
	Damage []Damage `json:"damage,omitempty"`
	// Unchecked explains why a part of the archive could not be examined, and what to do about it.
	Unchecked string `json:"unchecked,omitempty"`
}

// Period is a part of a branch: the changes after the revision First up to the revision Last, and the times from From
// to Until. The times are zero if the period has no marks.
type Period struct {
	First int64     `json:"first"`
	Last  int64     `json:"last"`
	From  time.Time `json:"from,omitzero"`
	Until time.Time `json:"until,omitzero"`
}

// Proven is a period between two backups, in which replaying the archive has led from each backup to the keys of the
// next verified backup.
type Proven struct {
	Period
	// Time is when the period was last extended.
	Time time.Time `json:"time"`
}

// Damage is a period that cannot be restored, or a backup that cannot be loaded.
type Damage struct {
	Period
	// Snapshot is Manifest.Data of the damaged backup. If it is set, Period is that backup's state.
	Snapshot string `json:"snapshot,omitempty"`
	// Mismatch is set if the deltas have the right checksums, but do not lead to the keys of the next backup. A restore
	// cannot detect that by itself.
	Mismatch bool   `json:"mismatch,omitempty"`
	Reason   string `json:"reason"`
	// Known is set if an earlier verified backup has already reported the damage.
	Known bool `json:"known,omitempty"`
}

// Period returns the changes and the marks that the delta holds.
func (d Delta) Period() Period {
	p := Period{First: d.Start.Revision, Last: d.End.Revision}
	if d.From != 0 {
		p.From = Second(d.From)
		p.Until = Second(d.Until)
	}
	return p
}

// PeriodBetween returns the period from the backup first to the backup last.
func PeriodBetween(first, last Manifest) Period {
	return Period{First: first.Revision, Last: last.Revision, From: first.Started, Until: last.Started}
}

// HasTimes reports whether the period includes any marks.
func (p Period) HasTimes() bool { return !p.From.IsZero() }

// Overlaps reports whether the periods have a change or a marked time in common.
func (p Period) Overlaps(other Period) bool {
	first, last := max(p.First, other.First), min(p.Last, other.Last)
	sharesTime := p.HasTimes() && other.HasTimes() && !p.From.After(other.Until) && !other.From.After(p.Until)
	return first < last || (first == last && sharesTime)
}

// Contains reports whether p includes all changes and all marks of other. An empty period is in no other period.
func (p Period) Contains(other Period) bool {
	if other.First < p.First || other.Last > p.Last {
		return false
	}
	if !other.HasTimes() {
		return other.First < other.Last
	}
	return p.HasTimes() && !other.From.Before(p.From) && !other.Until.After(p.Until)
}

// Union returns the shortest period that includes p and other.
func (p Period) Union(other Period) Period {
	p.First = min(p.First, other.First)
	p.Last = max(p.Last, other.Last)
	if other.HasTimes() && (!p.HasTimes() || other.From.Before(p.From)) {
		p.From = other.From
	}
	if other.Until.After(p.Until) {
		p.Until = other.Until
	}
	return p
}

// Covers reports whether the delta is a part of the damage.
func (d Damage) Covers(delta Delta) bool { return d.Snapshot == "" && d.Contains(delta.Period()) }

// String describes the revisions and times, and when they were proven.
func (p Proven) String() string {
	return fmt.Sprintf("revisions %d to %d (%s to %s), verified at %s",
		p.First, p.Last, Time(p.FirstSecond()), Time(p.Until), Time(p.Time))
}

// FirstSecond returns the first whole second of the period, or From if there is none. The second in which a backup
// began cannot be restored from that backup.
func (p Proven) FirstSecond() time.Time {
	if next := p.From.Add(time.Second - 1).Truncate(time.Second); !next.After(p.Until) {
		return next
	}
	return p.From
}

// String describes what cannot be restored, and why.
func (d Damage) String() string { return d.Extent() + " cannot be restored: " + d.Reason }

// Extent describes the damaged backup, revisions or times.
func (d Damage) Extent() string {
	switch {
	case d.Snapshot != "":
		return "backup " + BackupOfData(d.Snapshot)
	case d.First == d.Last:
		return fmt.Sprintf("the times %s to %s", Time(d.From), Time(d.Until))
	case d.HasTimes():
		return fmt.Sprintf("the changes of revisions %d to %d (%s to %s)",
			d.First+1, d.Last, Time(d.From), Time(d.Until))
	}
	return fmt.Sprintf("the changes of revisions %d to %d", d.First+1, d.Last)
}

// Problem describes what the verification has newly found damaged, or else why it is incomplete. It returns "" if there
// is no such problem.
func (p Proof) Problem() string {
	var found []Damage
	for _, d := range p.Damage {
		if !d.Known {
			found = append(found, d)
		}
	}

	switch len(found) {
	case 0:
		return p.Unchecked
	case 1:
		return found[0].String()
	}
	return fmt.Sprintf("the archive is damaged in %d places, and most recently %v", len(found), found[len(found)-1])
}

// Marked returns the proven periods without the times after LastMark, whose marks have not been read yet.
func (p Proof) Marked() []Proven {
	var marked []Proven
	for _, period := range p.Proven {
		if period.Until.After(p.LastMark) {
			period.Until = p.LastMark
		}
		if period.Until.Before(period.From) {
			period.Until = period.From
		}
		marked = append(marked, period)
	}
	return marked
}
