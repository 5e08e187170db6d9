package catalog

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/format"
)

// A verified backup records in its manifest which periods of the archive it has proven, and which are damaged (see
// check.Survey). This file applies that record to a listing, so that a reader can omit a damaged period without
// downloading its deltas.
//
// The record ages. Pruning deletes the start of the archive, and a user may delete the backup at which a proven period
// starts. Branch.Proof therefore returns only the part that still applies.

// NewestProof returns the newest record among the backups of the given branch number, or the zero value. If a later
// verification has failed at its start, the result has that reason in Unchecked. m is the newest verified backup.
func NewestProof(backups []format.Manifest, branch int) (proof format.Proof, m format.Manifest) {
	verified := filter(backups, func(m *format.Manifest) bool { return m.Branch == branch && m.Proof != nil })
	slices.SortFunc(verified, CompareBackups)

	for _, m = range verified {
		if !m.Proof.Time.IsZero() {
			proof = *m.Proof
		}
		proof.Unchecked = m.Proof.Unchecked
	}
	return proof, m
}

// noteRecordedDamage flags the backups that a verification could not load, and remembers the damaged periods for
// EachDelta.
func (c *Catalog) noteRecordedDamage(backups []format.Manifest) {
	c.recordedDamage = map[int][]format.Damage{}
	for i, m := range backups {
		damage, known := c.recordedDamage[m.Branch]
		if !known {
			proof, _ := NewestProof(backups, m.Branch)
			damage = proof.Damage
			c.recordedDamage[m.Branch] = damage
		}

		if slices.ContainsFunc(damage, func(d format.Damage) bool { return d.Snapshot == m.Data }) {
			backups[i].Suspect = true
		}
	}
}

// isRecordedDamage reports whether the delta lies in a period that a verification has found damaged.
func (c *Catalog) isRecordedDamage(delta format.Delta) bool {
	return slices.ContainsFunc(c.recordedDamage[delta.Branch], func(d format.Damage) bool { return d.Covers(delta) })
}

// Bases returns the own backups that the archive reaches back to, oldest first. An older backup, such as a manual
// backup whose deltas were pruned, can only be restored as it is.
func (b *Branch) Bases() []format.Manifest {
	return slices.DeleteFunc(b.OwnBackups(), func(m format.Manifest) bool {
		return b.firstDelta.Path == "" || m.Revision < b.firstDelta.Start.Revision
	})
}

// Proof returns what the verified backups have found out about the archive that b still has. Each proven period runs
// from its first to its last restorable time, and ends before any damage that the catalog knows of. The result is the
// zero value if no backup was verified.
func (b *Branch) Proof() format.Proof {
	proof := b.RetainedProof()
	proof.Proven = proof.Marked()
	for _, d := range b.listedDamage() {
		proof.Proven = EndBefore(proof.Proven, d.Period)
	}

	for i, p := range proof.Proven {
		first := b.firstMarks.after(format.Manifest{Started: p.From}, b.Number)
		if !first.IsZero() && !first.After(p.Until) {
			proof.Proven[i].From = first
		}
	}
	return proof
}

// Summarize returns the form of a proof that the status reports. It has only the newest period and the newest damage.
func Summarize(proof format.Proof) admin.ArchiveProof {
	summary := admin.ArchiveProof{Problem: proof.Problem()}
	if n := len(proof.Proven); n > 0 {
		newest := proof.Marked()[n-1]
		summary.From = newest.FirstSecond().Truncate(time.Second)
		summary.Until = newest.Until.Truncate(time.Second)
		summary.Time = newest.Time.Truncate(time.Second)
	}
	if n := len(proof.Damage); n > 0 {
		summary.Damage = proof.Damage[n-1].String()
	}
	return summary
}

// RetainedProof returns the newest record without the parts that have been pruned or deleted.
func (b *Branch) RetainedProof() format.Proof {
	recorded, verified := NewestProof(b.Backups, b.Number)
	bases := b.Bases()
	if len(bases) == 0 {
		return format.Proof{}
	}

	proof := recorded
	proof.Proven = nil
	for _, p := range recorded.Proven {
		isStart := func(m format.Manifest) bool {
			return m.Intact() && m.Revision >= p.First && !m.Started.Before(p.From)
		}
		i := slices.IndexFunc(bases, isStart)
		if i >= 0 && bases[i].Revision <= p.Last && bases[i].Started.Before(p.Until) {
			p.First = bases[i].Revision
			p.From = bases[i].Started
			proof.Proven = append(proof.Proven, p)
		}
	}

	proof.Damage = slices.DeleteFunc(slices.Clone(recorded.Damage), func(d format.Damage) bool {
		if d.Snapshot != "" {
			return !slices.ContainsFunc(b.Backups, func(m format.Manifest) bool { return m.Data == d.Snapshot })
		}
		return !isAfter(d.Period, bases[0])
	})
	if CompareBackups(verified, bases[0]) <= 0 { // the archive that could not be examined is pruned
		proof.Unchecked = ""
	}
	return proof
}

// isAfter reports whether the period has a change or a mark that is newer than the backup m.
func isAfter(p format.Period, m format.Manifest) bool {
	return p.Last > m.Revision || (p.Last == m.Revision && p.Until.After(m.Started))
}

// EndBefore shortens each proven period that overlaps the damage, so that it ends before the damage. The part after the
// damage is dropped too, because it has not been replayed from a later backup.
func EndBefore(proven []format.Proven, damage format.Period) []format.Proven {
	var remaining []format.Proven
	for _, p := range proven {
		if p.Overlaps(damage) {
			p.Last = damage.First
			p.Until = damage.From.Add(-time.Second) // without marks, the time of the damage is unknown
		}
		if p.First <= p.Last && !p.Until.Before(p.From) {
			remaining = append(remaining, p)
		}
	}
	return remaining
}

// listedDamage returns the periods of the own deltas that are suspect or missing.
func (b *Branch) listedDamage() []format.Damage {
	damage := b.MissingPeriods()
	var lastMark time.Time
	for _, d := range b.OwnDeltas() {
		if d.Suspect {
			damage = append(damage, format.Damage{Period: LostWith(d, lastMark)})
		}
		if d.Until != 0 {
			lastMark = format.Second(d.Until)
		}
	}
	return damage
}

// LostWith returns the period that cannot be restored without d. That includes the unmarked seconds since lastMark, the
// last mark before d, because their state follows only from the marks on both sides (see mark.go).
func LostWith(d format.Delta, lastMark time.Time) format.Period {
	p := d.Period()
	if !lastMark.IsZero() && lastMark.Before(p.From) {
		p.From = lastMark.Add(time.Second)
	}
	return p
}

// MissingPeriods returns what the deltas held that a later delta refers to as its predecessor, but that are neither
// listed nor pruned. The catalog may omit the oldest deltas.
func (b *Branch) MissingPeriods() (missing []format.Damage) {
	listed := map[uint32]bool{}
	for _, d := range b.Deltas {
		listed[d.ID()] = true
	}
	prunedUpTo := b.PrunedUpTo()

	// before is the end of the deltas that the loop has passed.
	before := format.End{Position: format.Position{Revision: prunedUpTo}}
	for i, d := range b.OwnDeltas() {
		followsOmitted := i == 0 && !d.Is(b.firstDelta)
		if d.Previous != 0 && !listed[d.Previous] && d.Start.Revision > prunedUpTo && !followsOmitted {
			p := format.Period{First: min(before.Revision, d.Start.Revision), Last: d.Start.Revision}
			if !before.Time.IsZero() && d.From > before.Time.Unix()+1 {
				p.From = before.Time.Add(time.Second)
				p.Until = format.Second(d.From - 1)
			}
			if p.First < p.Last || p.HasTimes() { // otherwise, another delta holds the same
				missing = append(missing, format.Damage{Period: p, Reason: "a delta of the archive is missing"})
			}
		}

		before.Revision = d.End.Revision
		if d.Until != 0 {
			before.Time = format.Second(d.Until)
		}
	}
	return missing
}

// describeDamagedTimes returns the restriction that Branch.String adds to the restorable ranges, or "". A range ends
// before damaged changes, but it continues past a damaged delta that holds only marks.
func (b *Branch) describeDamagedTimes() string {
	var texts []string
	for _, d := range b.RetainedProof().Damage {
		if d.Snapshot == "" && d.First == d.Last {
			texts = append(texts, d.Extent())
		}
	}

	const maxShown = 2
	if hidden := len(texts) - maxShown; hidden > 0 {
		texts = append([]string{fmt.Sprintf("older periods (%d)", hidden)}, texts[hidden:]...)
	}
	if len(texts) == 0 {
		return ""
	}
	return ", except for " + strings.Join(texts, " and ")
}

// CheckReplay returns an error if the replay from base would use changes that did not lead to the keys of a later
// backup. Either those changes or that backup are wrong, so a point that specifies the base only gets a warning.
func (route *Route) CheckReplay(base format.Manifest) (warnings []string, _ error) {
	replayed := format.Period{First: base.Revision, Last: route.Revision}
	for _, d := range route.Branch.RetainedProof().Damage {
		if !d.Mismatch || !d.Overlaps(replayed) {
			continue
		}

		doubt := fmt.Sprintf("%s may be wrong: %s", d.Extent(), d.Reason)
		if route.point.Backup == "" {
			return nil, route.Refuse(fmt.Errorf("%s; to replay them anyway, also set the backup %s", doubt, base.Name))
		}
		warnings = append(warnings, doubt)
	}
	return warnings, nil
}

// ProofWatch notices new verified backups at a much lower cost than a listing of the archive.
type ProofWatch struct {
	cluster string
	// seen holds the names of the backups that need not be read.
	seen map[string]bool
}

// WatchProofs returns a ProofWatch for the backups that are added after this listing.
func (c *Catalog) WatchProofs() ProofWatch {
	w := ProofWatch{cluster: c.Cluster, seen: map[string]bool{}}
	for _, b := range c.Branches {
		for _, m := range b.Backups {
			w.seen[m.Name] = true
		}
	}
	return w
}

// NewProofs returns the records of the verified backups that w has not seen before. If the object store fails, a later
// call returns them.
func (r Repository) NewProofs(ctx context.Context, w ProofWatch) (proofs []format.Proof) {
	objects, _ := r.Store.List(ctx, path.Join(w.cluster, format.ManifestDir))
	for _, o := range objects {
		name, isManifest := strings.CutSuffix(o.Name, ".json")
		if !isManifest || w.seen[name] {
			continue
		}

		m, err := r.ReadManifest(ctx, w.cluster, name)
		w.seen[name] = err == nil || IsLost(err) || errors.Is(err, format.ErrUntrusted)
		if err == nil && m.Proof != nil {
			proofs = append(proofs, *m.Proof)
		}
	}
	return proofs
}
