package format

import "strings"

// Early builds of release 0.2.0 called a delta a segment. A segment differs from a delta only in its file name
// extension and in the start of its signed message. Segments are read and pruned like deltas, and are never written.
const (
	segmentSuffix = ".seg"
	signedSegment = "raftsman segment\n"
)

// cutDeltaSuffix removes the extensions of a delta or a segment from name. It also returns the start of the message
// that the object's signature covers.
func cutDeltaSuffix(name string) (before, signedKind string, found bool) {
	name = strings.TrimSuffix(name, encryptedSuffix)
	if before, found := strings.CutSuffix(name, segmentSuffix); found {
		return before, signedSegment, true
	}

	before, found = strings.CutSuffix(name, deltaSuffix)
	return before, signedDelta, found
}
