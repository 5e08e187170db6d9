package datadir

import (
	"fmt"
	"strings"

	"raftsman.dev/node/raft"
)

// A volume is "rolled back" if it was restored from an older copy, so that the member has forgotten votes and
// acknowledgements. Peers detect this, because they remember the member's incarnations, which are the numbers that
// identify its runs. This file records the evidence and the verdict on disk.

const (
	rolledBackFile      = "rolled-back"
	incarnationGapsFile = "incarnation-gaps"
	// maxIncarnationGaps limits the size of the file. The first gap comes from a rollback, and later gaps only come
	// from restarts after it.
	maxIncarnationGaps = 16
)

// RecordIncarnationGap durably records that this directory had no incarnation between the previous start and the given
// one, so that a rollback stays detectable after a restart.
//
// For example, a volume is restored to incarnation 20 and starts as 40, and a peer has seen incarnation 30. This start
// detects the rollback, because 30 is later than 20. The next start would only know of 40, and would assume that 30 was
// one of its own runs. The gap from 20 to 40 shows that it was not.
//
// The record is true whether or not the volume was rolled back, and does not prevent a start.
func (d *Dir) RecordIncarnationGap(incarnation raft.Incarnation) error {
	gaps, err := d.IncarnationGaps()
	if err != nil || len(gaps) >= maxIncarnationGaps {
		return err
	}
	var text strings.Builder
	for _, gap := range append(gaps, [2]raft.Incarnation{d.lastIncarnation, incarnation}) {
		fmt.Fprintln(&text, gap[0], gap[1])
	}
	return d.writeMarker(incarnationGapsFile, text.String())
}

// IncarnationGaps returns the pairs of consecutive incarnations that RecordIncarnationGap has recorded.
func (d *Dir) IncarnationGaps() (gaps [][2]raft.Incarnation, err error) {
	text, err := d.readMarker(incarnationGapsFile, "")
	for line := range strings.Lines(text) {
		var gap [2]raft.Incarnation
		if _, err := fmt.Sscan(line, &gap[0], &gap[1]); err == nil {
			gaps = append(gaps, gap)
		}
	}
	return gaps, err
}

// MarkRolledBack durably records that the directory was rolled back, and why. Every later Open fails. It may be called
// concurrently with any other method.
func (d *Dir) MarkRolledBack(reason string) error {
	if err := d.writeMarker(rolledBackFile, reason); err != nil {
		return fmt.Errorf("mark data directory %s as rolled back: %w", d.root, err)
	}
	return nil
}

// checkNotRolledBack returns an error if the directory was marked as rolled back.
func (d *Dir) checkNotRolledBack() error {
	reason, err := d.readMarker(rolledBackFile,
		"it was rolled back to an older state; remove the member from the cluster and add a new one")
	if err != nil || reason == "" {
		return err
	}
	return fmt.Errorf("data directory %s must not be used again: %s: %w", d.root, reason, ErrCorrupt)
}
