package kube

import (
	"slices"
	"testing"
)

// Logs must merge the members' and the operator's lines by time, omit the operator's lines about other clusters, and
// report a log that cannot be read (demo-2) without giving up. The operator's Pod is named raftsman.
func TestLogsAreMergedByTime(t *testing.T) {
	w := newFakeKube()
	w.logs = map[string]string{
		"demo-0": "2026-01-01T00:00:01Z one\n2026-01-01T00:00:04Z four\n",
		"demo-1": "2026-01-01T00:00:02.5Z two\n",
		"raftsman": `2026-01-01T00:00:03Z {"namespace":"default","name":"demo"}` + "\n" +
			`2026-01-01T00:00:03Z {"namespace":"other","name":"demo"}` + "\n",
	}

	var got []string
	emit := func(line LogLine) { got = append(got, line.Source+" "+line.Text) }
	err := w.open(t).Logs(t.Context(), LogOptions{}, emit, func(err error) { got = append(got, err.Error()) })

	want := []string{
		"read the log of Pod demo-2: no route to host",
		"demo-0 one",
		"demo-1 two",
		`operator {"namespace":"default","name":"demo"}`,
		"demo-0 four",
	}
	if err != nil {
		t.Errorf("Logs: error = %v, want nil", err)
	}
	if !slices.Equal(got, want) {
		t.Errorf("errors and lines = %q, want %q", got, want)
	}
}
