// Package seeds decides how many cases a randomized test runs. By default it runs a tenth of them, which finds most
// mistakes in seconds. With the environment variable RAFTSMAN_ALL_SEEDS, which `make test-all` sets, it runs all.
// It also records which cases of a search have not passed: see Try.
package seeds

import (
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
)

// EnvAll is the environment variable that, if it is not empty, makes randomized tests run in full length.
const EnvAll = "RAFTSMAN_ALL_SEEDS"

// envSeed is the environment variable that selects a single seed.
const envSeed = "RAFTSMAN_SEED"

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

// Chosen is Of for a test whose cases are too expensive to cover everything by chance. It returns the chosen seeds, and
// in full length also n random seeds, which differ from run to run.
func Chosen(t testing.TB, chosen []uint64, n int) []uint64 {
	t.Helper()
	if os.Getenv(envSeed) != "" {
		return Of(t, n)
	}

	list := slices.Clone(chosen)
	if All() {
		for range n {
			list = append(list, uint64(rand.Uint32()))
		}
	}
	return list
}

// Of returns the seeds 1 to Count(n), or only the one in the environment variable RAFTSMAN_SEED.
func Of(t testing.TB, n int) []uint64 {
	t.Helper()
	if s := os.Getenv(envSeed); s != "" {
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
