package integration

import (
	"flag"
	"log"
	"runtime"
	"strconv"
	"testing"

	"raftsman.dev/node/nodetest"
)

// parallelTests returns how many tests run at the same time, unless -parallel overrides it. Go's default of one test
// per core would leave the cores idle, because most tests wait for elections, timeouts and fsync. Under the race
// detector the tests are CPU-bound, and running more of them would starve the members until they report themselves
// unhealthy.
func parallelTests() int {
	if nodetest.RaceDetector {
		return runtime.GOMAXPROCS(0)
	}
	return 4 * runtime.GOMAXPROCS(0)
}

func TestMain(m *testing.M) {
	// The command line is parsed later, so it overrides this value.
	if err := flag.Set("test.parallel", strconv.Itoa(parallelTests())); err != nil {
		log.Fatal(err)
	}

	nodetest.Main(m)
}

// inVirtualTime runs test in parallel with other tests, on a fake clock that advances when all goroutines are blocked.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	nodetest.InVirtualTime(t, test)
}

// runInVirtualTime is inVirtualTime for a subtest.
func runInVirtualTime(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { inVirtualTime(t, test) })
}
