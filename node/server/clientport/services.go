package clientport

import (
	"context"
	"runtime"
	"strings"
	"time"

	"raftsman.dev/node/metrics"
	"raftsman.dev/node/replication/clustertime"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/replication/runner"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/replication/upgrade"
	"raftsman.dev/node/server/admission/grpclimit"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/etcdapi"
	"raftsman.dev/node/server/etcdapi/wire"
	"raftsman.dev/node/server/etcderr"
	"raftsman.dev/node/server/health"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/server/login"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/lease"
	"raftsman.dev/node/store/watch"
)

// Versions returns the etcd versions that a member reports at /version.
func Versions() health.Versions {
	return health.Versions{Server: etcdapi.Version, Cluster: etcdapi.StorageVersion, Storage: etcdapi.StorageVersion}
}

// registerVersion registers the version metrics, which etcd dashboards use to discover clusters and members.
func registerVersion(r *metrics.Registry) {
	r.Register(metrics.Metric{
		Name:   "etcd_server_version",
		Type:   metrics.TypeGauge,
		Labels: []string{"server_version"},
		Help:   "Always 1. The label is the etcd version that this member reports in its status.",
	}, func(s metrics.Series) { s.Value(1, etcdapi.Version) })

	r.Register(metrics.Metric{
		Name:   "etcd_server_go_version",
		Type:   metrics.TypeGauge,
		Labels: []string{"server_go_version"},
		Help:   "Always 1. The label is the Go version with which this member was built.",
	}, func(s metrics.Series) { s.Value(1, runtime.Version()) })

	r.Register(metrics.Metric{
		Name:   "etcd_cluster_version",
		Type:   metrics.TypeGauge,
		Labels: []string{"cluster_version"},
		Help:   "Always 1. The label is the version of etcd's API that this member implements.",
	}, func(s metrics.Series) { s.Value(1, strings.TrimSuffix(etcdapi.StorageVersion, ".0")) })
}

// Backend adapts the member's components to the interfaces that the etcd services need. It implements Member, KV and
// Auth from package etcdapi, and most of Maintenance.
type Backend struct {
	Disk       *storage.Disk
	Runner     *runner.Runner
	Membership *membership.Service
	Upgrade    *upgrade.Service
	Leases     *lease.Manager
	Watch      *watch.Hub
	Logins     *login.Service
	Readiness  *health.Readiness
	Certs      *certs.Keeper
	Clock      *clustertime.Clock
	Timeout    time.Duration // the request timeout
	Abandoned  []string      // IDs of replaced clusters; see etcdapi.Services
}

// services assembles the components that the etcd services use.
func (b Backend) services() etcdapi.Services {
	return etcdapi.Services{
		Member:       b,
		KV:           b,
		Watch:        b.Watch,
		Leases:       b.Leases,
		Cluster:      b.Membership,
		Upgrade:      b.Upgrade,
		Maintenance:  &maintenance{Backend: b, size: recentSize{measure: b.Disk.Store.Size}},
		Auth:         b,
		Logins:       b.Logins,
		Time:         b.Clock.Read,
		Scratch:      b.Disk.Space.Scratch(),
		Abandoned:    b.Abandoned,
		ClientScheme: b.Certs.ClientScheme,
	}
}

// work returns the total time that the member has spent syncing its log and applying entries.
func (b Backend) work() intercept.Work {
	return intercept.Work{LogSyncs: b.Disk.Log.SyncTime(), Applies: b.Disk.Store.ApplyTime()}
}

// Propose implements etcdapi.KV.
func (b Backend) Propose(ctx context.Context, c command.Command) (kv.Result, error) {
	ticket, err := grpclimit.Account(ctx).AdmitWrite(ctx, grpclimit.RequestBytes(ctx), c.Limits.Work)
	if err != nil {
		return kv.Result{}, err
	}

	// Release the ticket when the command has finished, not when this call returns. Otherwise a client could bypass the
	// write queue by canceling each write immediately and sending the next, while all of them are still in the log.
	res, err := b.Runner.ProposeThen(ctx, c, ticket.Done)
	if err == nil && res.ResponseDamaged {
		err = &etcderr.AppliedError{Revision: res.Revision}
	}
	return res, err
}

// Barrier implements etcdapi.KV. It waits until this member has applied everything that was committed at the time of
// the call, and counts the call as a linearizable client read in the metrics.
func (b Backend) Barrier(ctx context.Context) error {
	if err := b.Runner.ClientBarrier(ctx); err != nil {
		return err
	}
	// A member that lags learns only now that another cluster may have taken over, and has newer writes.
	return b.Readiness.CheckNotStandby(ctx)
}

// Read implements etcdapi.KV.
func (b Backend) Read(ctx context.Context, t command.Txn) (res kv.Result, err error) {
	read := func(reserve func(bytes int) error, step func() error) (err error) {
		res, err = b.Disk.Store.ReadWithin(ctx, t, kv.Budget{Reserve: reserve, Step: step})
		return err
	}

	memory := grpclimit.ResponseMemory(ctx)
	if t.IsSmall() { // a small read needs no processor slot
		err = memory.Build(ctx, func(reserve func(int) error) error { return read(reserve, nil) })
	} else {
		err = memory.Scan(ctx, read)
	}
	return res, err
}

// View implements etcdapi.KV.
func (b Backend) View() *kv.View { return b.Disk.Store.View() }

// Purges implements etcdapi.KV.
func (b Backend) Purges() (count int64, lowOnSpace bool) {
	return b.Disk.Store.PurgeSteps(), b.Disk.Space.State().Low
}

// AwaitPurged implements etcdapi.KV.
func (b Backend) AwaitPurged(ctx context.Context) error {
	waiting, cancel := context.WithTimeout(ctx, b.Timeout)
	defer cancel()

	_ = b.Runner.AwaitPurged(waiting) // the compaction has succeeded, even if the purge takes longer
	return ctx.Err()
}

// AuthState implements etcdapi.Auth.
func (b Backend) AuthState() *auth.State { return b.Disk.Store.Auth() }

// CatchUp implements etcdapi.Auth. It waits exactly like Barrier, but is not counted as a client read in the metrics,
// because it only brings the users and roles up to date for an access check.
func (b Backend) CatchUp(ctx context.Context) error { return b.Runner.Barrier(ctx) }

// Authorize implements etcdapi.Auth.
func (b Backend) Authorize(r auth.Rights, c command.Command) error {
	return b.Disk.Store.Authorize(r, c)
}

// AuthorizeLease implements etcdapi.Auth.
func (b Backend) AuthorizeLease(r auth.Rights, access auth.Access, id int64) error {
	return b.Disk.Store.AuthorizeLease(r, access, id)
}

// HashKeys implements etcdapi.Maintenance.
func (b Backend) HashKeys(ctx context.Context, at kv.Revision, budget kv.Budget) (kv.KeysHash, error) {
	return b.Disk.Store.HashKeys(ctx, at, budget)
}

// Header implements etcdapi.Member.
func (b Backend) Header() wire.Header {
	status := b.Runner.Status()
	return wire.Header{
		ClusterID: uint64(b.Membership.Local.Cluster()),
		MemberID:  uint64(status.Self),
		Term:      uint64(status.Term),
		Revision:  b.Disk.Store.Revision(),
	}
}

// Serving implements etcdapi.Member.
func (b Backend) Serving() error { return b.Readiness.Serving() }

// Stopping implements etcdapi.Member.
func (b Backend) Stopping() <-chan struct{} { return b.Readiness.Stopping() }
