package datadir

import (
	"fmt"
	"path/filepath"
	"strings"

	"raftsman.dev/node/raft"
)

const splitBrainFile = "split-brain"

// MarkSplitBrain durably records that the member's cluster, own, has taken the place of a member of the cluster other.
// It returns the path of the marker file.
func (d *Dir) MarkSplitBrain(own, other raft.ClusterID) (path string, err error) {
	path = filepath.Join(d.path, splitBrainFile)
	if err := d.writeMarker(splitBrainFile, own.String()+" "+other.String()); err != nil {
		return path, fmt.Errorf("record the split brain in data directory %s: %w", d.root, err)
	}
	return path, nil
}

// SplitBrain returns the other cluster that MarkSplitBrain has recorded for the cluster own, and the path of the marker
// file. other is "" if there is no such record. A record does not apply to a cluster that a recovery has created since.
func (d *Dir) SplitBrain(own raft.ClusterID) (other, path string, err error) {
	prefix := own.String() + " "
	text, err := d.readMarker(splitBrainFile, prefix+"(unknown)")
	other, found := strings.CutPrefix(text, prefix)
	if !found {
		other = ""
	}
	return other, filepath.Join(d.path, splitBrainFile), err
}
