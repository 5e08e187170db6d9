package admin

import (
	"fmt"
	"time"
)

// Unchecked describes stored data that has not been read or tested.
const Unchecked = "unchecked"

// ArchiveProof is what the verified backups have found out about the archive. A verified backup replays the archive
// from an earlier backup, and compares the result with its own keys.
type ArchiveProof struct {
	// From and Until bound the newest period that has passed this test, and Time is when its end was tested. They are
	// zero if the whole archive is unchecked.
	From  time.Time `json:"from,omitzero"`
	Until time.Time `json:"until,omitzero"`
	Time  time.Time `json:"time,omitzero"`
	// Problem describes the damage that the newest verified backup has found, or why it could not test the archive.
	Problem string `json:"problem,omitempty"`
	// Damage describes the newest damage that has not been pruned, even if it was found earlier.
	Damage string `json:"damage,omitempty"`
}

// Describe returns the proven period and when it was proven, or Unchecked.
func (p ArchiveProof) Describe() string {
	if p.Time.IsZero() {
		return Unchecked
	}

	text := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	return fmt.Sprintf("proven from %s to %s, at %s", text(p.From), text(p.Until), text(p.Time))
}
