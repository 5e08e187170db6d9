package etcdapi

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr"
	"github.com/go-logr/logr/funcr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// slowDisk is a fake member on which each proposal waits for one log sync.
type slowDisk struct {
	KV
	sync time.Duration
	work intercept.Work
}

func (d *slowDisk) Propose(context.Context, command.Command) (kv.Result, error) {
	<-time.After(d.sync)
	d.work.LogSyncs += d.sync
	return kv.Result{}, nil
}

// TestSlowRequestIsLoggedWithItsStages sends two puts through the interceptors. Each waits 50 ms for admission and then
// for the disk, which makes 299 ms and 450 ms in total. Only the second reaches the threshold of 300 ms. It must be
// logged with the time that it spent in each stage, and without its key.
func TestSlowRequestIsLoggedWithItsStages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines []string
		disk := &slowDisk{}
		services := Services{KV: disk, Auth: authDisabled()}
		log := funcr.New(func(_, line string) { lines = append(lines, line) }, funcr.Options{})
		o := intercept.NewObserver(log, func() intercept.Work { return disk.work })
		a := &intercept.Authorizer{Users: services, Audit: intercept.NewAudit(logr.Discard())}
		info := &grpc.UnaryServerInfo{FullMethod: pb.KV_Put_FullMethodName}

		// The call chain is: the observer, which logs; waitForMemory; the authorizer, which ends the admission stage;
		// propose.
		propose := func(ctx context.Context, _ any) (any, error) { return services.propose(ctx, command.Command{}) }
		waitForMemory := func(ctx context.Context, request any) (any, error) {
			<-time.After(50 * time.Millisecond)
			return a.Unary(ctx, request, info, propose)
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
