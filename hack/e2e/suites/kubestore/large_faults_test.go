package kubestore

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The names of what can happen at the beginning of an interval.
const (
	noFault        = "no fault"
	leaderMoved    = "leadership transferred"
	leaderKilled   = "leader killed"
	memberReplaced = "member replaced"
)

// survivor is the member that is never killed.
const survivor = 0

// fault is a planned disturbance of the store.
type fault struct {
	due    time.Duration // since the beginning of the measurement
	name   string
	cause  func(member int) // returns when all members serve again
	member int
}

// planFaults returns the faults in their order. A leader is killed in each ninth of the run.
//
// A restart frees all that a process has leaked, so if every member were killed now and then, no leak would add up.
// Therefore m0 is never killed. It still leads in every period, so that it also shows what a leader leaks:
//
//	minute 0:00   1:40       3:20        5:00       6:40       8:20
//	m0 leads      m1 leads   m1 killed   m0 leads   m2 leads   m2 killed   and so on, in a run of 45 minutes
func (c *largeCluster) planFaults() (faults []fault) {
	const periods = 9
	period := c.result.Duration / periods

	for n := range periods {
		begin := time.Duration(n) * period
		victim := 1 + n%2

		faults = append(faults, fault{begin, leaderMoved, c.makeLeader, survivor})
		if n == 1 {
			// This empties a disk, so it must precede the thirds of the run that checkGrowth compares.
			faults = append(faults, fault{begin + period/6, memberReplaced, c.replace, victim})
		}
		faults = append(faults,
			fault{begin + period/3, leaderMoved, c.makeLeader, victim},
			fault{begin + 2*period/3, leaderKilled, c.killLeader, victim})
	}
	return faults
}

func (c *largeCluster) status(member int) (status *pb.StatusResponse) {
	c.await(fmt.Sprintf("m%d reports its status", member), func(ctx context.Context) (err error) {
		status, err = pb.NewMaintenanceClient(c.conns[member]).Status(ctx, &pb.StatusRequest{})
		return err
	})
	return status
}

// makeLeader transfers leadership to a member, unless that member leads.
func (c *largeCluster) makeLeader(member int) {
	request := &pb.MoveLeaderRequest{TargetID: c.status(member).Header.MemberId}

	c.await(fmt.Sprintf("m%d leads", member), func(ctx context.Context) error {
		for i, conn := range c.conns {
			if status := c.status(i); status.Leader != status.Header.MemberId {
				continue
			}
			if i == member {
				return nil
			}

			_, err := pb.NewMaintenanceClient(conn).MoveLeader(ctx, request)
			return err
		}
		return errors.New("no member leads")
	})
}

// killLeader kills a member while it leads, and starts it again when the others have elected a leader.
func (c *largeCluster) killLeader(member int) {
	c.makeLeader(member) // in case of an election since the planned transfer
	killed := c.status(member).Header.MemberId
	must(c.t, c.group.KillMember(member))

	c.await("another member leads", func(context.Context) error {
		if leader := c.status(survivor).Leader; leader == 0 || leader == killed {
			return errors.New("the election has not ended")
		}
		return nil
	})

	must(c.t, c.group.StartMember(member))
	c.awaitMember(member)
}

// replace removes a follower with its data, and adds an empty member in its place.
func (c *largeCluster) replace(member int) {
	ctx, cancel := context.WithTimeout(c.t.Context(), startTimeout)
	defer cancel()

	cluster := pb.NewClusterClient(c.conns[survivor])
	must(c.t, c.group.RemoveMember(ctx, cluster, member, c.status(member).Header.MemberId))
	id, _, err := c.group.AddLearner(ctx, cluster, member)
	must(c.t, err)

	c.await("the new member is promoted", func(ctx context.Context) error {
		_, err := cluster.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: id})
		return err
	})
	c.awaitMember(member)
}

func (c *largeCluster) awaitMember(member int) {
	c.await(fmt.Sprintf("m%d serves", member), func(ctx context.Context) error {
		return c.group.AwaitMember(ctx, member)
	})
}
