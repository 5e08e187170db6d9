//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
)

// fault is something that goes wrong with a member.
type fault struct {
	// begin starts the fault on member i, and adds the step that ends it to x.heals. That step fails if the fault has
	// had no effect, so that a row cannot pass by mistake.
	begin func(ctx context.Context, x *trial, i int) error
	// needsDisks puts the data of all members on disks that can fail. These are slower than plain directories.
	needsDisks bool
	// handshake is for how long the fault may delay a new TLS connection, beyond the timeout of its first request.
	handshake time.Duration
}

func noFault() fault { return fault{} }

func requireEffect(seen bool) error {
	if !seen {
		return errors.New("the fault has had no effect")
	}
	return nil
}

// linkFault returns a fault that changes x.links for member i and each peer.
func linkFault(change func(x *trial, i, peer int)) fault {
	return fault{begin: func(_ context.Context, x *trial, i int) error {
		for peer := range x.size() {
			if peer != i {
				change(x, i, peer)
			}
		}

		x.network.SetFaults(x.links)
		x.heals.add(func() error {
			x.network.SetFaults(members.Faults{})
			return requireEffect(x.network.Affected() > 0)
		})
		return nil
	}}
}

func (x *trial) setLinks(a, b int, link members.Link) {
	x.links.Links[a][b] = link
	x.links.Links[b][a] = link
}

func outgoing(link members.Link) fault {
	return linkFault(func(x *trial, i, peer int) { x.links.Links[i][peer] = link })
}

func incoming(link members.Link) fault {
	return linkFault(func(x *trial, i, peer int) { x.links.Links[peer][i] = link })
}

func bothWays(link members.Link) fault {
	return linkFault(func(x *trial, i, peer int) { x.setLinks(i, peer, link) })
}

func roundTrip(d time.Duration) fault { return bothWays(members.Link{Delay: d / 2}) }

func bandwidth(bitsPerSecond int) fault {
	return linkFault(func(x *trial, i, _ int) { x.links.BitsPerSecond[i] = bitsPerSecond })
}

func silence() fault {
	return linkFault(func(x *trial, i, peer int) { x.setLinks(i, peer, members.Link{SilentBefore: x.began}) })
}

// silentRenewals silences the connections that were opened for clients' requests. The connections of Raft are older.
func silentRenewals() fault {
	return linkFault(func(x *trial, i, peer int) {
		x.setLinks(i, peer, members.Link{SilentAfter: x.firstClient, SilentBefore: x.began})
	})
}

func cutFromLeader() fault {
	return linkFault(func(x *trial, i, _ int) { x.setLinks(i, x.index(roleL), members.Link{Loss: 1}) })
}

// unreachable is a node that has lost its network. Only their own keep-alive settings move its clients.
//
// A client can give up its connection shortly before the readiness probe fails. A real Service then sends one of three
// new connections to the same node, where the attempt hangs for 20 s. No member has a part in that, and the chance
// would decide the comparison with etcd. So the Service avoids the node from the start, on both systems.
func unreachable() fault {
	return fault{begin: func(ctx context.Context, x *trial, i int) error {
		restore, err := x.network.CutClients(i)
		if err != nil {
			return err
		}

		x.service.avoided[i].Store(true)
		x.heals.add(func() error {
			defer x.service.avoided[i].Store(false)
			return restore()
		})
		return bothWays(members.Link{Loss: 1}).begin(ctx, x, i)
	}}
}

func diskFault(change func(*disk) *fsyncState) fault {
	return fault{needsDisks: true, begin: func(_ context.Context, x *trial, i int) error {
		state := change(x.disks[i])
		x.heals.add(func() error {
			x.disks[i].heal()
			// If all disks hang, a follower may get nothing to write.
			mayBeIdle := len(x.row.on) == x.size() && i != x.index(roleL)
			return requireEffect(state.seen.Load() > 0 || mayBeIdle)
		})
		return nil
	}}
}

func frozenDisk() fault { return diskFault((*disk).freeze) }

func slowFsync(delay time.Duration) fault {
	return diskFault(func(d *disk) *fsyncState { return d.slow(delay) })
}

// cpuLimit lets a member run for quota in each period, as the CPU limit of a Pod does.
func cpuLimit(quota, period time.Duration) fault {
	return fault{begin: func(_ context.Context, x *trial, i int) error {
		_, err := x.limitCPU(i, quota, period)
		return err
	}}
}

// contendedCPU is cpuLimit with a busy process that shares the quota. The light load alone would not use it up.
func contendedCPU(quota, period time.Duration) fault {
	// The member runs once in a period, and each step of a handshake waits behind the work that has piled up.
	return fault{handshake: 10 * period, begin: func(_ context.Context, x *trial, i int) error {
		limit, err := x.limitCPU(i, quota, period)
		if err != nil {
			return err
		}

		busy, err := launch.Start(os.DevNull, "/bin/sh", "-c", "while :; do :; done")
		if err != nil {
			return err
		}
		x.heals.add(func() error { return busy.Signal(os.Kill) })
		return limit.Add(busy.Pid)
	}}
}

func (x *trial) limitCPU(i int, quota, period time.Duration) (*members.CPULimit, error) {
	// A repeated fault creates several groups for one member.
	name := fmt.Sprintf("%s-cpu-%d-%d", filepath.Base(os.Getenv(envInner)), x.number, len(x.removals))
	limit, err := members.NewCPULimit(name, quota, period)
	if err != nil {
		return nil, err
	}

	x.removals.add(limit.Remove)
	x.heals.add(func() error {
		// If all have a limit, the work may go to only one of them.
		x.throttled = x.throttled || limit.Throttled()
		othersFollow := i != x.index(x.row.on[0]) // the steps run in reverse order
		return errors.Join(requireEffect(x.throttled || othersFollow), limit.Lift())
	})
	return limit, limit.Add(x.group.Process(i).Pid)
}

// paused stops the process, as the migration of a virtual machine does.
func paused() fault {
	return fault{begin: func(_ context.Context, x *trial, i int) error {
		process := x.group.Process(i)
		x.heals.add(func() error { return process.Signal(syscall.SIGCONT) })
		return process.Signal(syscall.SIGSTOP)
	}}
}

func dead() fault {
	return fault{begin: func(_ context.Context, x *trial, i int) error {
		x.heals.add(func() error { return x.group.StartMember(i) })
		return x.group.KillMember(i)
	}}
}

// corruptAlarm raises the alarm that follows when a member's state differs. The state itself stays intact.
func corruptAlarm() fault {
	return fault{begin: func(ctx context.Context, x *trial, i int) error {
		c, err := x.connectTo(x.index(roleL))
		if err != nil {
			return err
		}

		send := func(action pb.AlarmRequest_AlarmAction) error {
			request := &pb.AlarmRequest{Action: action, MemberID: x.ids[i], Alarm: pb.AlarmType_CORRUPT}
			_, err := pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(ctx, request)
			return err
		}
		x.heals.add(func() error { return send(pb.AlarmRequest_DEACTIVATE) })
		return send(pb.AlarmRequest_ACTIVATE)
	}}
}
