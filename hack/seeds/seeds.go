// Package seeds decides how many cases a randomized test runs. By default it runs a tenth of them, which finds most
// mistakes in seconds. With the environment variable RAFTSMAN_ALL_SEEDS, which `make test-all` sets, it runs all.
// It also records which cases of a search have not passed: see Try.
package seeds

import (
	"os"
	"strconv"
	"testing"
)

// EnvAll is the environment variable that, if it is not empty, makes randomized tests run in full length.
const EnvAll = "RAFTSMAN_ALL_SEEDS"

// fraction is the ratio between a run in full length and the default.
const fraction = 10

// All reports whether randomized tests run in full length.
func All() bool { return os.Getenv(EnvAll) != "" }

// Count returns how many cases to run of a test that has n in full length: at least one.
func Count(n int) int {
	if All() {
		return n
	}
	return (n + fraction - 1) / fraction
}

// Step returns the distance between the positions that a test tries, such as the bytes of a file that it damages. n is
// the distance in full length. The default is odd if n is, so it does not always hit the same bit or field.
func Step(n int) int {
	if All() {
		return n
	}
	return n * (fraction + 1)
}

// Of returns the seeds 1 to Count(n), or only the one in the environment variable RAFTSMAN_SEED.
func Of(t testing.TB, n int) []uint64 {
	t.Helper()
	if s := os.Getenv("RAFTSMAN_SEED"); s != "" {
		seed, err := strconv.ParseUint(s, 0, 64)
		if err != nil {
			t.Fatalf("RAFTSMAN_SEED=%s: %v", s, err)
		}
		return []uint64{seed}
	}

	var list []uint64
	for i := range Count(n) {
		list = append(list, uint64(i)+1)
	}
	return list
}
