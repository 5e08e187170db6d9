package compactor

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

func TestParseRetention(t *testing.T) {
	for _, c := range []struct {
		mode, retention string
		want            Retention
	}{
		{"periodic", "", Retention{}}, // keeps all history
		{"periodic", "5m", Retention{Period: 5 * time.Minute}},
		{"periodic", "2", Retention{Period: 2 * time.Hour}},
		{"revision", "1000", Retention{Revisions: 1000}},
	} {
		if got, err := ParseRetention(c.mode, c.retention); got != c.want || err != nil {
			t.Errorf("ParseRetention(%q, %q) = %+v, %v; want %+v, nil", c.mode, c.retention, got, err, c.want)
		}
	}
}

func TestInvalidRetention(t *testing.T) {
	for name, c := range map[string]struct{ mode, retention string }{
		"an unknown mode":                     {"nonsense", "5m"},
		"an unknown mode without compaction":  {"nonsense", "0"},
		"a period below one second":           {"periodic", "10ms"},
		"a negative number of hours":          {"periodic", "-1"},
		"hours that overflow a time.Duration": {"periodic", "9999999999"},
		"a duration instead of revisions":     {"revision", "5m"},
		"a negative number of revisions":      {"revision", "-5"},
	} {
		if got, err := ParseRetention(c.mode, c.retention); got != (Retention{}) || err == nil {
			t.Errorf("%s: ParseRetention = %+v, %v; want the zero value and an error", name, got, err)
		}
	}
}

// Every revision stays readable for its period, and not for much longer. The compactor samples the revision ten times
// per period, so it keeps at most a tenth more history, and 11 samples.
func TestHistoryByTime(t *testing.T) {
	retention := Retention{Period: 100 * time.Second}
	h := revisionHistory{retention: retention}
	compacted := kv.Revision(0)
	for now := time.Duration(0); now < 1000*time.Second; now += retention.interval() {
		revision := kv.Revision(now/time.Second) + 1 // one revision per second
		if at := h.next(now, revision); at != 0 {
			compacted = at
		}
		age := revision - compacted // in seconds
		if compacted > 0 && age < 100 {
			t.Fatalf("after %v: %d s of history are kept, want at least 100", now, age)
		}
		if now > 110*time.Second && age > 110 {
			t.Fatalf("after %v: %d s of history are kept, want at most 110", now, age)
		}
		if len(h.samples) > 11 {
			t.Fatalf("%d samples are kept, want at most 11", len(h.samples))
		}
	}
}

// enablingLeader is a fake store and log. It enables authentication just before it applies a proposal.
type enablingLeader struct {
	state     *auth.State
	compacted kv.Revision
	callers   []auth.Caller
	frozen    bool
}

func (l *enablingLeader) Revision() kv.Revision  { return 10 }
func (l *enablingLeader) Compacted() kv.Revision { return l.compacted }
func (l *enablingLeader) Frozen() bool           { return l.frozen }
func (l *enablingLeader) Leads() bool            { return true }

func (l *enablingLeader) Propose(_ context.Context, c command.Command) (res kv.Result, err error) {
	l.callers = append(l.callers, c.Caller)
	l.state, err = l.state.Apply(&auth.Change{Op: auth.SetManaged, Managed: auth.Managed{Prefix: "s:", Enabled: true}})
	if err != nil {
		return res, err
	}
	if _, res.Err = l.state.RightsOf(c.Caller); res.Err == nil {
		l.compacted = c.Compact.Revision
	}
	return res, nil
}

// The first compaction succeeds even if authentication is enabled while the proposal is in flight, because it always
// has root as its caller. The store is at revision 10 and retains one revision, so it is compacted at 9.
func TestCompactsAsRoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		l := &enablingLeader{state: auth.New()}
		Run(ctx, Retention{Revisions: 1}, l, l, logr.Discard())
		if l.compacted != 9 {
			t.Errorf("compacted at %d, want 9", l.compacted)
		}
		if want := []auth.Caller{{Name: auth.Root}}; !slices.Equal(l.callers, want) {
			t.Errorf("callers of the proposals = %+v, want %+v", l.callers, want)
		}
	})
}

// No compaction is proposed while an alarm forbids it, because each proposal would be rejected and logged as a failure.
func TestFrozenStoreIsNotCompacted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()

		l := &enablingLeader{state: auth.New(), frozen: true}
		Run(ctx, Retention{Revisions: 1}, l, l, logr.Discard())
		if len(l.callers) > 0 {
			t.Errorf("%d compactions were proposed, want 0", len(l.callers))
		}
	})
}

// With a retention of 100 revisions, the compaction is at the current revision minus 100. 0 means no compaction.
func TestHistoryByNumber(t *testing.T) {
	h := revisionHistory{retention: Retention{Revisions: 100}}
	for revision, want := range map[kv.Revision]kv.Revision{1: 0, 100: 0, 101: 1, 1000: 900} {
		if at := h.next(0, revision); at != want {
			t.Errorf("at revision %d: compacted at %d, want %d", revision, at, want)
		}
	}
}
