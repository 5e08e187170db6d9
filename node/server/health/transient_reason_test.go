package health

import (
	"testing"

	"raftsman.dev/node/replication/runner"
)

func TestTransientReason(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*runner.Status)
		want   string
	}{
		{"in step", func(*runner.Status) {}, ""},
		{"without a leader", func(s *runner.Status) { s.Leader = 0 }, "no leader is known"},
		{"disk hangs", func(s *runner.Status) { s.DiskHangs = true }, "the disk does not respond"},
		{"greatest tolerated lag", func(s *runner.Status) { s.Commit += readyLag }, ""},
		{"greater lag", func(s *runner.Status) { s.Commit += readyLag + 1 }, "the store is 10001 entries behind"},
		{"applied beyond the known commit index", func(s *runner.Status) { s.Applied++ }, ""},
		{"lost entries that the store does not need", func(s *runner.Status) { s.Lost = 2 }, ""},
		{"lost entries that it may need", func(s *runner.Status) {
			s.Lost = 2
			s.Commit++
		}, "the store waits for 2 lost entries of the log"},
	} {
		status := &runner.Status{Applied: 100}
		status.Leader = 1
		status.Commit = 100
		if transientReason(status, false) == "" {
			t.Fatal("a member that has not caught up since its start is ready")
		}

		c.change(status)
		if got := transientReason(status, true); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
