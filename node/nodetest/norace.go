//go:build !race

package nodetest

// RaceDetector reports whether the tests run under the race detector.
const RaceDetector = false
