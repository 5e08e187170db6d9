package memorylimit

import (
	"errors"
	"io/fs"
	"math"
	"runtime/debug"
	"testing"
)

// TestSelectLimit checks that the cgroup's limit takes precedence unless it exceeds the machine's memory. Go's limit is
// 82 % of a cgroup's limit. Without one, Memory is a quarter of the machine's memory, and Go's limit is 90 % of it.
func TestSelectLimit(t *testing.T) {
	const machine = 8000 << 20
	for name, test := range map[string]struct {
		group uint64
		want  Limit
	}{
		"control group": {
			group: 200 << 20,
			want:  Limit{Memory: 200 << 20, GoLimit: 164 << 20, Limited: true, Source: "control group"},
		},
		"neither": {want: Limit{Memory: 2000 << 20, GoLimit: 7200 << 20, Source: "a quarter of the machine"}},
		"group above the machine": {
			group: 2 * machine,
			want:  Limit{Memory: 2000 << 20, GoLimit: 7200 << 20, Source: "a quarter of the machine"},
		},
	} {
		if got := selectLimit(test.group, machine); got != test.want {
			t.Errorf("%s: selectLimit = %+v, want %+v", name, got, test.want)
		}
	}
}

// TestMeasure checks that the limits can be read on the machine that runs the test.
func TestMeasure(t *testing.T) {
	p, err := Measure()
	if err != nil {
		t.Fatal(err)
	}
	if p.Memory <= 0 || p.GoLimit <= 0 {
		t.Errorf("Measure = %+v, want positive values for Memory and GoLimit", p)
	}
}

// TestGOMEMLIMITComesFirst checks that GOMEMLIMIT takes precedence over all other limits.
func TestGOMEMLIMITComesFirst(t *testing.T) {
	// Set Go's limit as GOMEMLIMIT would, and restore the previous limit afterwards.
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(100 << 20))
	got, err := Measure()
	if err != nil {
		t.Fatal(err)
	}
	if want := (Limit{Memory: 100 << 20, GoLimit: 100 << 20, Limited: true, Source: "GOMEMLIMIT"}); got != want {
		t.Errorf("Measure = %+v, want %+v", got, want)
	}
}

// TestHiddenControlGroup checks that an unreadable cgroup is reported, and that the machine's memory is used instead.
func TestHiddenControlGroup(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))

	limit, err := measure(func() (uint64, error) { return 0, fs.ErrNotExist })
	if err != nil {
		t.Fatalf("measure: error = %v, want nil", err)
	}
	if limit.Memory <= 0 {
		t.Errorf("Memory = %d, want a share of the machine's memory", limit.Memory)
	}
	if !errors.Is(limit.CgroupErr, fs.ErrNotExist) {
		t.Errorf("CgroupErr = %v, want fs.ErrNotExist", limit.CgroupErr)
	}
}
