package config

import (
	"math"
	"strings"
	"testing"

	"github.com/go-logr/logr/funcr"
)

// A setting is changed only if it is out of range, and never in silence.
func TestFitLimitsWarnsOnce(t *testing.T) {
	var logged strings.Builder
	c := Config{Name: "a", DataDir: "data", KeepEntries: math.MaxUint64}
	c.Log = funcr.New(func(_, line string) { logged.WriteString(line + "\n") }, funcr.Options{})
	c.Limits.RequestBytes = 32 << 20
	c.Limits.Leases = math.MaxInt

	c.FitLimits()
	c.FitLimits() // the values are now at their bounds
	c.Default()
	if err := c.Validate(); err != nil {
		t.Errorf("Validate = %v, want nil", err)
	}

	for _, want := range []string{
		`"--max-request-bytes" "given"=33554432 "used"=15728640`,
		"--max-leases",
		"--snapshot-catchup-entries",
	} {
		if got := strings.Count(logged.String(), want); got != 1 {
			t.Errorf("the log contains %q %d times, want once:\n%s", want, got, &logged)
		}
	}
}
