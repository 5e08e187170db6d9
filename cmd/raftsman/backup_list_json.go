package main

import (
	"slices"
	"strconv"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
)

// listing is the output of `raftsman backup list --output json`.
type listing struct {
	Branches []listedBranch `json:"branches"`
	// Owner describes the cluster that owns the location.
	Owner    string   `json:"owner"`
	Problems []string `json:"problems,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Objects is the number of snapshots and deltas, and UncheckedObjects is the number that were not read.
	Objects          int `json:"objects"`
	UncheckedObjects int `json:"uncheckedObjects"`
	// SignaturesVerified is set if the listing has only objects with a valid signature.
	SignaturesVerified bool `json:"signaturesVerified"`
}

type listedBranch struct {
	ID string `json:"id"`
	// Restorable holds the ranges that have no gap according to the listing. Proven holds the parts of them that have
	// been replayed, and the rest is unchecked.
	Restorable []listedPeriod `json:"restorable"`
	Proven     []listedPeriod `json:"proven"`
	Damaged    []listedPeriod `json:"damaged,omitempty"`
	Backups    []listedBackup `json:"backups"`
}

type listedPeriod struct {
	FirstRevision int64     `json:"firstRevision"`
	LastRevision  int64     `json:"lastRevision"`
	From          time.Time `json:"from,omitzero"`
	Until         time.Time `json:"until,omitzero"`
	ProvenAt      time.Time `json:"provenAt,omitzero"`
}

type listedBackup struct {
	Name     string    `json:"name"`
	Started  time.Time `json:"started"`
	Revision int64     `json:"revision"`
	Bytes    int64     `json:"bytes"`
	// Intact is true, false, unchecked or salvaged, as in the table.
	Intact    string `json:"intact"`
	Encrypted bool   `json:"encrypted"`
	Signed    bool   `json:"signed"`
	Tested    bool   `json:"tested"`
	Schedule  string `json:"schedule,omitempty"`
}

func newListing(lineages []catalog.Lineage, f check.Findings) listing {
	l := listing{
		Branches:         []listedBranch{},
		Problems:         f.Problems,
		Warnings:         f.Warnings,
		Objects:          f.Objects,
		UncheckedObjects: f.Objects - f.Read,
	}
	for _, c := range slices.Concat(lineages...) {
		for _, b := range c.Branches {
			l.Branches = append(l.Branches, newListedBranch(b, f))
		}
	}
	return l
}

func newListedBranch(b *catalog.Branch, f check.Findings) listedBranch {
	listed := listedBranch{ID: b.ID, Restorable: []listedPeriod{}, Proven: []listedPeriod{}, Backups: []listedBackup{}}
	for _, r := range b.Ranges() {
		listed.Restorable = append(listed.Restorable, newListedPeriod(r.Period()))
	}

	proof := b.Proof()
	for _, p := range proof.Proven {
		period := newListedPeriod(p.Period)
		period.ProvenAt = p.Time
		listed.Proven = append(listed.Proven, period)
	}
	for _, d := range proof.Damage {
		if d.Snapshot == "" {
			period := newListedPeriod(d.Period)
			period.FirstRevision = min(d.First+1, d.Last) // the state before the first damaged change is intact
			listed.Damaged = append(listed.Damaged, period)
		}
	}

	for _, m := range b.OwnBackups() {
		listed.Backups = append(listed.Backups, newListedBackup(m, f))
	}
	return listed
}

func newListedPeriod(p format.Period) listedPeriod {
	return listedPeriod{FirstRevision: p.First, LastRevision: p.Last, From: p.From, Until: p.Until}
}

func newListedBackup(m format.Manifest, f check.Findings) listedBackup {
	schedule := m.Schedule
	if schedule == format.AnySchedule {
		schedule = "(archive)"
	}

	return listedBackup{
		Name:      m.Name,
		Started:   m.Started,
		Revision:  m.Revision,
		Bytes:     m.Bytes,
		Intact:    describeIntact(m, slices.Contains(f.ReadSnapshots, m.DataPath())),
		Encrypted: len(m.Recipients) > 0,
		Signed:    m.Signed(),
		Tested:    m.Verified,
		Schedule:  schedule,
	}
}

// describeIntact returns the value for the INTACT column. Only a backup that was read is called intact, and a salvaged
// backup must not look like a complete backup.
func describeIntact(m format.Manifest, wasRead bool) string {
	switch {
	case m.Intact() && !wasRead:
		return admin.Unchecked
	case m.Intact() && m.Salvage != nil:
		return "salvaged"
	}
	return strconv.FormatBool(m.Intact())
}
