// Package invariants switches on checks that are too expensive for production, such as a comparison of a whole data
// structure with what it summarizes. They run in builds with the tag invariants, and under the race detector.
//
// A package lists its invariants in a comment, and has a method CheckInvariants that returns the first one that is
// violated. The simulator calls these methods in every build.
package invariants

// Check panics with the error of check. It does nothing unless Enabled is set.
func Check(check func() error) {
	if !Enabled {
		return
	}
	if err := check(); err != nil {
		panic("invariant violated: " + err.Error())
	}
}
