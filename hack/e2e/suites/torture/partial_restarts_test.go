//go:build linux

package torture

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/hack/e2e/lib/members"
)

const (
	// downtime is about what a Pod needs to start again.
	downtime = 2 * time.Second
	// settleTime follows each restart. gRPC's backoff delays the return of clients to a member that was down.
	settleTime = 4 * time.Second
	// catchUpBits is 1 MB/s, so a member needs a second for each megabyte that it lacks.
	catchUpBits = 8_000_000
	// catchUpLimit is twice what the largest backlog needs. A member that takes longer misses a bound, and the row is
	// still measured: etcd can need minutes.
	catchUpLimit = 50 * time.Second
)

// restartRows returns the rows in which members stop, start and join. Each lasts until its members are ready again.
func restartRows() []row {
	rows := []row{
		{name: "restart of F", fault: restart(syscall.SIGTERM), on: onF},
		{name: "restart of L", fault: restart(syscall.SIGTERM), on: onL},
		{name: "restart of L after a crash", fault: restart(os.Kill), on: onL},
		{name: "rolling restart, L last", fault: restart(syscall.SIGTERM), on: target{roleF, roleThird, roleL}},
		{name: "restart of F, 25 MB behind at 1 MB/s", fault: catchUp(), on: onF, load: leaveBehind(25)},
		{name: "F joins two members, 10 MB behind at 1 MB/s", fault: slowJoin(), on: onF, load: leaveOut(10)},
		{name: "replacement of F", fault: replacement(), on: onF},
	}
	for i := range rows {
		rows[i].duration = briefDuration
	}
	return rows
}

func restart(signal os.Signal) fault {
	return fault{begin: func(ctx context.Context, x *trial, i int) error {
		if err := x.stopMember(ctx, i, signal); err != nil {
			return err
		}

		pause(ctx, downtime)
		return x.startMember(ctx, i)
	}}
}

// catchUp starts the member that leaveBehind has stopped.
func catchUp() fault {
	return fault{begin: func(ctx context.Context, x *trial, i int) error {
		if err := bandwidth(catchUpBits).begin(ctx, x, i); err != nil {
			return err
		}
		return x.startMember(ctx, i)
	}}
}

// slowJoin adds a member at the address that leaveOut has freed, which all clients know.
func slowJoin() fault {
	return fault{begin: func(ctx context.Context, x *trial, i int) error {
		if err := bandwidth(catchUpBits).begin(ctx, x, i); err != nil {
			return err
		}
		return x.addMember(ctx, i)
	}}
}

// replacement kills a member, and replaces it with an empty member at the same address.
func replacement() fault {
	return fault{begin: func(ctx context.Context, x *trial, i int) error {
		if err := x.group.RemoveMember(ctx, x.cluster(), i, x.ids[i]); err != nil {
			return err
		}
		return x.addMember(ctx, i)
	}}
}

// leaveBehind stops F before the fault, and writes data without it.
func leaveBehind(megabytes int) extraLoad {
	return func(ctx context.Context, x *trial) (func(), error) {
		if err := x.stopMember(ctx, x.index(roleF), syscall.SIGTERM); err != nil {
			return nil, err
		}
		return nil, x.putBacklog(ctx, megabytes)
	}
}

// leaveOut removes F before the fault, and writes data without it.
func leaveOut(megabytes int) extraLoad {
	return func(ctx context.Context, x *trial) (func(), error) {
		i := x.index(roleF)
		if err := x.group.RemoveMember(ctx, x.cluster(), i, x.ids[i]); err != nil {
			return nil, err
		}
		return nil, x.putBacklog(ctx, megabytes)
	}
}

// putBacklog follows the end of F's process, which is no part of the fault. So it also takes the time in which each
// holder of leases sends a renewal, and notices that its stream has ended.
func (x *trial) putBacklog(ctx context.Context, megabytes int) error {
	const valueBytes = 250_000
	noticed := time.Now().Add(renewalInterval)

	c := x.witnesses[x.index(roleL)].client
	for i := range megabytes * 1_000_000 / valueBytes {
		if _, err := c.Put(ctx, fmt.Sprint(manyPrefix, i), randomValue(valueBytes)); err != nil {
			return fmt.Errorf("write the backlog: %w", err)
		}
	}

	pause(ctx, time.Until(noticed))
	return nil
}

func (x *trial) cluster() pb.ClusterClient {
	return pb.NewClusterClient(x.witnesses[x.index(roleL)].client.ActiveConnection())
}

func (x *trial) stopMember(ctx context.Context, i int, signal os.Signal) error {
	x.events.add("m%d is %v", i, signal)
	process := x.group.Process(i)
	if err := process.Signal(signal); err != nil {
		return err
	}

	select {
	case <-process.Ended():
		x.events.add("m%d has exited", i)
		return nil
	case <-ctx.Done():
		return fmt.Errorf("m%d does not exit: %w", i, ctx.Err())
	}
}

func (x *trial) startMember(ctx context.Context, i int) error {
	x.events.add("m%d starts", i)
	if err := x.group.StartMember(i); err != nil {
		return err
	}
	return x.awaitMember(ctx, i, 0)
}

// addMember adds an empty member as a learner, and waits until it serves as a voter.
func (x *trial) addMember(ctx context.Context, i int) error {
	id, _, err := x.group.AddLearner(ctx, x.cluster(), i)
	if err != nil {
		return fmt.Errorf("add m%d: %w", i, err)
	}

	x.events.add("m%d is a learner", i)
	return x.awaitMember(ctx, i, id)
}

// awaitMember waits until member i passes its readiness probe, and then for settleTime. Unless learner is 0, it first
// promotes the learner with that ID. It fails if a member exits.
func (x *trial) awaitMember(ctx context.Context, i int, learner uint64) error {
	waiting, cancel := context.WithTimeout(ctx, catchUpLimit)
	defer cancel()

	err := x.group.Await(waiting, func(probe context.Context) error {
		pause(probe, requestInterval) // Await alone would add fifty requests a second to the load
		if learner != 0 {
			if _, err := x.cluster().MemberPromote(waiting, &pb.MemberPromoteRequest{ID: learner}); err != nil {
				return err
			}
			x.events.add("m%d is a voter", i)
			learner = 0
		}

		_, err := members.Get(probe, "http://"+x.group.Members[i].Metrics+"/readyz")
		return err
	})
	if err != nil {
		x.events.add("m%d is not ready: %v", i, err)
		x.miss("a member does not catch up")
		return x.group.Ended()
	}

	x.note("m%d was ready after %s", i, seconds(time.Since(x.began)))
	pause(ctx, settleTime)
	return nil
}
