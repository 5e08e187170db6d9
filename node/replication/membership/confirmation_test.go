package membership

import (
	"errors"
	"sync/atomic"
	"testing"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/runner"
)

// A peer can report that this member was removed, that it is a copy of another process, or that its volume was rolled
// back. One faulty peer must not be able to stop a member, so a report takes full effect only once a quorum confirms
// it. The last two reports already "isolate" the member before that, which means that it rejects clients. The tests
// submit reports by calling the methods of Reports, and CheckReports is the loop that polls the other members.

// reports returns a Reports for s, and a counter of its RejectClients calls.
func (s *testService) reports() (Reports, *atomic.Int64) {
	var rejections atomic.Int64
	return Reports{
		Service:         s.Service,
		Incarnation:     1,
		RejectClients:   func() { rejections.Add(1) },
		Fail:            func(err error) { s.t.Errorf("unexpected call of Fail: %v", err) },
		StorageFailed:   s.StorageFailed,
		RemovalRecorded: func() {},
	}, &rejections
}

// A false removal report has no effect, and does not prevent a later true report from being confirmed.
func TestRemovalTakesEffectOnlyOnceItIsTrue(t *testing.T) {
	t.Parallel()
	a := startLeader(t, "a")
	b := a.addVoter("b")
	reports, rejections := b.reports()
	inBackground(t, b.CheckReports)

	// b is still a member, so a denies the report.
	reports.Removed()
	b.awaitLogged("a quorum refutes the report")
	if b.Runner.Status().Removed {
		t.Fatal("Removed = true after a false report, want false")
	}
	if n := rejections.Load(); n != 0 {
		t.Fatalf("clients were rejected %d times after a false report, want 0", n)
	}

	// Now a really removes b, and confirms the same report.
	_, err := a.Remove(testContext(t), b.Self.ID)
	must(t, err)
	reports.Removed()
	b.await("its confirmed removal", func(now *runner.Status) bool { return now.Removed })
	if n := rejections.Load(); n != 1 {
		t.Errorf("clients were rejected %d times, want once", n)
	}
}

// The first report isolates the member immediately, and later reports do not replace it in the status.
func TestFirstReportIsolates(t *testing.T) {
	t.Parallel()
	s := startLeader(t, "a")
	reports, rejections := s.reports()

	reports.Copied(errors.New("another process answers"))
	reports.RolledBack(errors.New("a later incarnation was seen"))

	isolation := s.PendingReports.Isolation.Load()
	if isolation == nil || isolation.Report != raft.ReportCopy {
		t.Errorf("Isolation = %+v, want one with ReportCopy", isolation)
	}
	if n := rejections.Load(); n != 1 {
		t.Errorf("clients were rejected %d times, want once", n)
	}
}

// A report stops the member only once it is confirmed, and does so with an error that identifies the cause.
func TestConfirmedReportsStopTheMember(t *testing.T) {
	t.Parallel()
	s := startLeader(t, "a")
	reports, _ := s.reports()
	var failure error
	reports.Fail = func(err error) { failure = err }

	reason := errors.New("the report of a peer")
	reports.Copied(reason)
	reports.RolledBack(reason)
	if failure != nil {
		t.Fatalf("Fail was called with %v, want no call before a confirmation", failure)
	}

	// Instead of polling, take the pending reports and confirm each of them by hand.
	open := map[raft.Report]PendingReport{}
	s.PendingReports.moveTo(open)
	wanted := map[raft.Report]error{raft.ReportCopy: datadir.ErrCopy, raft.ReportRolledBack: datadir.ErrCorrupt}
	for report, want := range wanted {
		open[report].Confirmed()
		if !errors.Is(failure, want) || !errors.Is(failure, reason) {
			t.Errorf("report %v: the member stops with %v, want %v and the reason", report, failure, want)
		}
	}
}
