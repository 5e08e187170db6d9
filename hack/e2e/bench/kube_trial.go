package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"raftsman.dev/hack/e2e/lib/members"
)

// partTimeout is the time limit of a part, in addition to the durations of the loads.
const partTimeout = 15 * time.Minute

// kubeTrial is one run of `bench kube` on one system.
type kubeTrial struct {
	*kubeOptions
	measurement
	subject system
	seed    uint64

	cluster *members.Limited
	group   *group             // the same members, for measurements
	opened  []*grpc.ClientConn // closed after each part

	// The roles at the start of a part. ids, leader and followers refer to positions in cluster.Members.
	ids       [members.Size]uint64
	leader    int
	followers []int

	api     *apiServer
	writers []*writer
	loaded  int64        // revision after the Pods were created
	updated atomic.Int64 // number of updates of Pods since then, outside of the mix
}

// runParts starts a cluster, loads it, and runs the selected parts.
func (t *kubeTrial) runParts(ctx context.Context) (err error) {
	s := t.subject.System
	s.Flags = append(slices.Clone(s.Flags), "--watch-progress-notify-interval=5s") // as kubeadm sets it
	if t.profiles != "" {
		s.Flags = append(s.Flags, t.subject.profiled...)
	}

	if t.cluster, err = members.StartLimited(ctx, s, t.root, members.Limits{}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.cluster.Close()) }()

	t.group = &group{Group: t.cluster.Group, system: t.subject, profiles: t.profiles}
	if err := t.runPart(ctx, kubePart{"load", (*kubeTrial).loadObjects}); err != nil {
		return errors.Join(err, t.cluster.Tails())
	}

	for _, p := range kubeParts {
		if !t.takes(p.name) {
			continue
		}

		// The other parts continue if one fails, because the load takes long.
		t.fail(p.name, t.runPart(ctx, p))
		if ctx.Err() != nil {
			return nil
		}
		if err := t.cluster.Ended(); err != nil {
			return errors.Join(err, t.cluster.Tails())
		}
	}
	return nil
}

func (t *kubeTrial) runPart(ctx context.Context, p kubePart) error {
	ctx, cancel := context.WithTimeout(ctx, partTimeout+t.highest+t.fixed)
	defer cancel()

	defer func() {
		for _, conn := range t.opened {
			_ = conn.Close() // fails only if it is already closed
		}
		t.opened = nil
	}()

	t.progress("  %s: %s", t.subject.Name, p.name)
	if err := t.findRoles(ctx); err != nil {
		return err
	}
	return p.run(t, ctx)
}

// fail reports and records the error of a part, if there is one.
func (t *kubeTrial) fail(part string, err error) {
	if err != nil {
		err = fmt.Errorf("%s: %s: %w", t.subject.Name, part, err)
		t.progress("    !!! %v", err)
		t.failures = append(t.failures, err)
	}
}

// record adds a figure and prints it.
func (t *kubeTrial) record(f figure, value float64) {
	t.add(f, value)
	t.progress("    %s: %s: %.*f %s", f.Workload, f.Quantity, f.digits, value, f.Unit)
}

// dial returns a new connection to a member.
func (t *kubeTrial) dial(member int) (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient(t.cluster.Members[member].Client,
		grpc.WithTransportCredentials(t.cluster.Credentials), grpc.WithNoProxy())
	if err == nil {
		t.opened = append(t.opened, conn)
	}
	return conn, err
}

// findRoles asks the members for their IDs and their leader.
func (t *kubeTrial) findRoles(ctx context.Context) error {
	var clients []pb.MaintenanceClient
	for member := range members.Size {
		conn, err := t.dial(member)
		if err != nil {
			return err
		}
		clients = append(clients, pb.NewMaintenanceClient(conn))
	}

	return insist(ctx, func(ctx context.Context) error {
		t.followers = nil
		for member, client := range clients {
			status, err := client.Status(ctx, &pb.StatusRequest{})
			if err != nil {
				return fmt.Errorf("status of member %d: %w", member, err)
			}

			t.ids[member] = status.Header.MemberId
			if status.Leader == status.Header.MemberId {
				t.leader = member
			} else {
				t.followers = append(t.followers, member)
			}
		}

		if len(t.followers) != members.Size-1 {
			return fmt.Errorf("%d of %d members are followers", len(t.followers), members.Size)
		}
		return nil
	})
}

// connectWriters distributes the writers evenly over the given members, as the balancer of etcd's client does with
// requests. attemptLimit is the time after which they repeat a write.
func (t *kubeTrial) connectWriters(attemptLimit time.Duration, to ...int) (err error) {
	all := make([]connections, len(to))
	for i, member := range to {
		for _, conn := range []**grpc.ClientConn{&all[i].pods, &all[i].leases, &all[i].events} {
			if *conn, err = t.dial(member); err != nil {
				return err
			}
		}
	}

	for i, w := range t.writers {
		w.to = all[i%len(all)]
		w.attemptLimit = attemptLimit
	}
	return nil
}

// together calls do for all writers at the same time, and returns the first error.
func together(ctx context.Context, writers []*writer, do func(context.Context, *writer) error) error {
	all, ctx := errgroup.WithContext(ctx)
	for _, w := range writers {
		all.Go(func() error { return do(ctx, w) })
	}
	return all.Wait()
}

// newWriters returns n writers that share the given number of Pods, and the Lease objects of their nodes.
func newWriters(api *apiServer, n, pods int, seed uint64) []*writer {
	writers := make([]*writer, n)
	for i := range writers {
		writers[i] = &writer{api: api, random: rand.New(rand.NewPCG(seed, uint64(i))), step: i, podStep: i}
	}

	for i := range pods {
		writers[i%n].pods = append(writers[i%n].pods, api.newObject())
	}
	for i := range max(n, pods/podsPerNode) {
		writers[i%n].leases = append(writers[i%n].leases, api.newObject())
	}
	return writers
}

// loadObjects creates the Pods and the Lease objects, each with a transaction of its own.
func (t *kubeTrial) loadObjects(ctx context.Context) error {
	t.api = &apiServer{kinds: t.kinds, encrypted: t.encrypted}
	t.writers = newWriters(t.api, t.clients, t.pods, t.seed)
	if err := t.connectWriters(writeTimeout, 0, 1, 2); err != nil {
		return err
	}

	took, err := t.timed(ctx, "load", func() error { return together(ctx, t.writers, createObjects) })
	if err != nil {
		return err
	}
	t.record(figure{"load", "Pods created", "/s", 0, bar{}}, float64(t.pods)/took)

	t.loaded, err = currentRevision(ctx, t.writers[0].to.pods)
	return err
}

func createObjects(ctx context.Context, w *writer) error {
	for i := range w.pods {
		if _, err := w.putPod(ctx, &w.pods[i]); err != nil {
			return err
		}
	}
	for i := range w.leases {
		if _, err := w.put(ctx, w.to.leases, w.api.leases, &w.leases[i], 0); err != nil {
			return err
		}
	}
	return nil
}

// rest waits until the members are idle, for at most --settle, and until the disk has all earlier writes.
func (t *kubeTrial) rest(ctx context.Context) error {
	result, err := t.group.settle(ctx, 500*time.Millisecond, t.settling)
	if err == nil && t.settling > 0 {
		t.progress("    %s", result)
	}

	syscall.Sync()
	return err
}

// timed returns how long do takes, in seconds. If profiles are enabled, it writes profiles of the first --measure.
func (t *kubeTrial) timed(ctx context.Context, name string, do func() error) (float64, error) {
	written := t.group.profile(ctx, name, t.measured)
	began := time.Now()
	err := do()
	took := time.Since(began)
	return took.Seconds(), errors.Join(err, written())
}
