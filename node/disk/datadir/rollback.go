package datadir

import (
	"fmt"
	"strings"

	"raftsman.dev/node/raft"
)

const (
	rolledBackFile      = "rolled-back"
	incarnationGapsFile = "incarnation-gaps"
	// maxIncarnationGaps bounds the file. The first gap comes from a rollback, and later gaps come from restarts after it.
	maxIncarnationGaps = 16
)

// RecordIncarnationGap records durably that the directory had no incarnation between the previous start and this one. A peer that has
// seen such an incarnation proves a rollback, and without the record the next start would take that incarnation for one of its own.
// The record is true whether or not the volume was rolled back, and prevents no start.
func (d *Dir) RecordIncarnationGap(incarnation raft.Incarnation) error {
	gaps, err := d.IncarnationGaps()
	if err != nil || len(gaps) >= maxIncarnationGaps {
		return err
	}
	var text strings.Builder
	for _, gap := range append(gaps, [2]raft.Incarnation{d.lastIncarnation, incarnation}) {
		fmt.Fprintln(&text, gap[0], gap[1])
	}
	return d.writeMark(incarnationGapsFile, text.String())
}

// IncarnationGaps returns the pairs of consecutive incarnations that RecordIncarnationGap has recorded.
func (d *Dir) IncarnationGaps() (gaps [][2]raft.Incarnation, err error) {
	text, err := d.readMark(incarnationGapsFile, "")
	for line := range strings.Lines(text) {
		var gap [2]raft.Incarnation
		if _, err := fmt.Sscan(line, &gap[0], &gap[1]); err == nil {
			gaps = append(gaps, gap)
		}
	}
	return gaps, err
}

// MarkRolledBack records durably that the directory is an older copy of itself, and why. Every later Open fails. It may
// be called concurrently with any other method.
func (d *Dir) MarkRolledBack(reason string) error {
	if err := d.writeMark(rolledBackFile, reason); err != nil {
		return fmt.Errorf("mark data directory %s as rolled back: %w", d.root, err)
	}
	return nil
}

// checkNotRolledBack returns an error if the directory was marked as rolled back.
func (d *Dir) checkNotRolledBack() error {
	reason, err := d.readMark(rolledBackFile,
		"it was rolled back to an older state; remove the member from the cluster and add a new one")
	if err != nil || reason == "" {
		return err
	}
	return fmt.Errorf("data directory %s must not be used again: %s: %w", d.root, reason, ErrCorrupt)
}
