package etcdapi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr"
	"github.com/go-logr/logr/funcr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/metrics/metricstest"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/login"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/limit"
)

func logTo(lines *[]string) logr.Logger {
	return funcr.New(func(_, line string) { *lines = append(*lines, line) }, funcr.Options{})
}

func newPutObserver(log logr.Logger, work *Work) (*Observer, *grpc.UnaryServerInfo) {
	o := NewObserver(log, func() Work { return *work })
	o.AddMethods(map[string]grpc.ServiceInfo{"etcdserverpb.KV": {Methods: []grpc.MethodInfo{{Name: "Put"}}}})
	return o, &grpc.UnaryServerInfo{FullMethod: pb.KV_Put_FullMethodName}
}

// slowDisk is a member whose proposals each wait for one sync of the log.
type slowDisk struct {
	KV
	sync time.Duration
	work Work
}

func (d *slowDisk) Propose(context.Context, kv.Command) (kv.Result, error) {
	<-time.After(d.sync)
	d.work.LogSyncs += d.sync
	return kv.Result{}, nil
}

func TestSlowRequestIsLoggedWithItsStages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines []string
		disk := &slowDisk{}
		o, info := newPutObserver(logTo(&lines), &disk.work)
		a := &Authorizer{Services: Services{KV: disk, Auth: authDisabled(), Audit: NewAudit(logr.Discard())}}

		propose := func(ctx context.Context, _ any) (any, error) { return a.Services.propose(ctx, kv.Command{}) }
		waitForMemory := func(ctx context.Context, request any) (any, error) {
			<-time.After(50 * time.Millisecond)
			return a.unary(ctx, request, info, propose)
		}
		for _, disk.sync = range []time.Duration{249 * time.Millisecond, 400 * time.Millisecond} {
			if _, err := o.Unary(t.Context(), &pb.PutRequest{Key: []byte("secret")}, info, waitForMemory); err != nil {
				t.Fatal(err)
			}
		}

		want := `"level"=0 "msg"="slow request" "call"="/etcdserverpb.KV/Put" "remote"="" "result"="ok" ` +
			`"took"="450ms" "admission"="50ms" "replication"="400ms" "other"="0s" ` +
			`"memberLogSyncs"="400ms" "memberApplies"="0s" "omitted"=0`
		if !slices.Equal(lines, []string{want}) {
			t.Errorf("log:\n%s\nwant:\n%s", strings.Join(lines, "\n"), want)
		}
	})
}

func TestSlowRequestsAreLoggedAtBoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines []string
		o, info := newPutObserver(logTo(&lines), &Work{})
		for range 100 {
			o.logSlow(&timeline{Context: t.Context()}, info.FullMethod, time.Second, nil)
		}

		if len(lines) != logging.BurstLines {
			t.Errorf("%d lines, want %d", len(lines), logging.BurstLines)
		}
	})
}

// TestDenialsAreAuditedAtBoundedRate: a flood of denied reads hides neither a failed login, nor a call that succeeds,
// nor its own size.
func TestDenialsAreAuditedAtBoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines []string
		a := NewAudit(logTo(&lines))
		record := func(method string, err error) { a.record(t.Context(), method, rules[method], nil, err) }

		record(pb.KV_Range_FullMethodName, nil)
		for range 100 {
			record(pb.KV_Range_FullMethodName, fmt.Errorf("read: %w", auth.ErrDenied))
		}
		record(pb.Auth_Authenticate_FullMethodName, login.ErrFailed)
		record(pb.Auth_UserAdd_FullMethodName, nil)
		<-time.After(time.Second)
		record(pb.KV_Range_FullMethodName, auth.ErrNoUser)

		if len(lines) != logging.BurstLines+3 {
			t.Fatalf("%d lines, want %d", len(lines), logging.BurstLines+3)
		}
		for i, want := range []string{`Auth/Authenticate"`, `Auth/UserAdd" "result"="ok"`, `"omitted"=80`} {
			if line := lines[logging.BurstLines+i]; !strings.Contains(line, want) {
				t.Errorf("%s\nlacks %s", line, want)
			}
		}

		r := metrics.NewRegistry()
		a.RegisterMetrics(r)
		expectReasons(t, r, map[string]float64{"permission_denied": 100, "wrong_password": 1, "no_user": 1})
	})
}

// TestRejectionsByReason: errors that clients receive under one status are counted apart, and the error of a command is
// no rejection.
func TestRejectionsByReason(t *testing.T) {
	g := NewGuard(func(context.Context) error { return nil }, func() (bool, <-chan struct{}) { return true, nil })
	for _, err := range []error{nil, outcome.ErrBusy, admission.ErrFull, limit.ErrKeptBytes, kv.ErrCompacted} {
		fail := func(context.Context, any) (any, error) { return nil, err }
		_, _ = g.Unary(t.Context(), nil, &grpc.UnaryServerInfo{}, fail)
	}

	r := metrics.NewRegistry()
	g.RegisterMetrics(r)
	expectReasons(t, r, map[string]float64{"too_many_proposals": 1, "no_memory": 1, "too_costly": 1})
}

// expectReasons checks the only metric of a registry. Reasons that are not named must be 0.
func expectReasons(t *testing.T, r *metrics.Registry, want map[string]float64) {
	t.Helper()
	for series, got := range metricstest.Scrape(t, r) {
		reason := strings.Split(series, `"`)[1]
		if got != want[reason] {
			t.Errorf("%s is %g, want %g", series, got, want[reason])
		}
		delete(want, reason)
	}

	if len(want) > 0 {
		t.Errorf("no series for %v", want)
	}
}

// BenchmarkObserver measures what the metrics and the stages add to a put on the member that receives it.
func BenchmarkObserver(b *testing.B) {
	o, info := newPutObserver(logr.Discard(), &Work{})
	handle := func(ctx context.Context, _ any) (any, error) {
		endStage(ctx, stageAdmission)
		endStage(ctx, stageReplication)
		return nil, nil
	}

	b.ReportAllocs()
	for b.Loop() {
		_, _ = o.Unary(b.Context(), nil, info, handle)
	}
}
