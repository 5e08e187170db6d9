package clients

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"raftsman.dev/api/pki"
	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/stress/members"
	"raftsman.dev/node/server/etcdapi"
)

// The size of the group and the time limits.
const (
	size      = members.Size
	waitLimit = time.Minute     // for any condition
	each      = 3 * time.Second // for one attempt
)

// group is a group of three members of etcd or Raftsman. The test starts and kills their processes. After newGroup,
// members are sorted by ID.
type group struct {
	t       *testing.T
	system  string
	dir     string
	cluster uint64
	members []*member
	// root and tls are nil in plain text. tls is for the clients of dial.
	root *pki.CA
	tls  *tls.Config
}

// member is one member of the group.
type member struct {
	launch.Member
	id      uint64
	command []string
	process *launch.Process // nil if it is not running
}

// newGroup starts three members, with the first one as the leader. They are killed when the test ends.
func newGroup(t *testing.T, system string, p programs) *group {
	t.Helper()
	g := &group{t: t, system: system, dir: t.TempDir()}
	ports, err := members.Reserve(0)
	if err != nil {
		t.Fatal(err)
	}

	all := ports.Members(g.dir)
	for _, m := range all {
		args := m.Args(all)
		if system == etcd {
			args = append(members.EtcdArgs(m, all), "--unsafe-no-fsync")
		}
		g.members = append(g.members, &member{Member: m, command: append([]string{p.path(system)}, args...)})
	}

	t.Cleanup(func() { g.close(ports) })
	if system == raftsman {
		if err := ports.Bootstrap(t.Context(), p.path(system), g.dir); err != nil {
			t.Fatal(err)
		}
	}

	g.start(g.members...)
	g.identify()
	g.lead(g.members[0])
	return g
}

// identify waits until each member knows all others, records their IDs, and sorts the members by ID.
func (g *group) identify() {
	g.t.Helper()
	for _, m := range g.members {
		g.until(m.Name+" is ready and knows all members", func(ctx context.Context) error {
			c := g.dial(m)
			defer c.Close()

			status, err := c.Status(ctx, m.Client)
			if err != nil {
				return err
			}

			list, err := c.MemberList(ctx)
			if err != nil {
				return err
			}

			// A new etcd member reports no storage version, or 3.5.0, until its periodic upgrade has run.
			if status.StorageVersion != etcdapi.StorageVersion ||
				slices.ContainsFunc(list.Members, func(o *pb.Member) bool { return o.Name == "" || o.IsLearner }) {
				return fmt.Errorf("storage version %q, members %v", status.StorageVersion, list.Members)
			}

			m.id, g.cluster = status.Header.GetMemberId(), status.Header.GetClusterId()
			_, err = c.Get(ctx, "ready")
			return err
		})
	}
	slices.SortFunc(g.members, func(a, b *member) int { return cmp.Compare(a.id, b.id) })
}

// lead transfers leadership to a member.
func (g *group) lead(m *member) {
	g.t.Helper()
	g.until(m.Name+" leads", func(ctx context.Context) error {
		leader, err := g.leader(ctx)
		if err != nil || leader == m {
			return err
		}
		c := g.dial(leader)
		defer c.Close()
		_, err = c.MoveLeader(ctx, m.id)
		return errors.Join(errors.New("transfer requested"), err)
	})
}

// leader returns the leader. It returns an error if the members disagree.
func (g *group) leader(ctx context.Context) (*member, error) {
	var leader uint64
	for i, m := range g.members {
		c := g.dial(m)
		status, err := c.Status(ctx, m.Client)
		if err = errors.Join(err, c.Close()); err != nil {
			return nil, err
		}
		if i > 0 && status.Leader != leader {
			return nil, fmt.Errorf("%s reports the leader %x, others %x", m.Name, status.Leader, leader)
		}
		leader = status.Leader
	}

	i := slices.IndexFunc(g.members, func(m *member) bool { return m.id == leader })
	if i < 0 {
		return nil, fmt.Errorf("the leader %x is not a member", leader)
	}
	return g.members[i], nil
}

// dial returns a client for the given members. The caller must close it.
func (g *group) dial(members ...*member) *clientv3.Client {
	g.t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints:   addresses(members),
		DialTimeout: 2 * time.Second,
		TLS:         g.tls,
		Logger:      zap.NewNop(),
	})
	if err != nil {
		g.t.Fatal(err)
	}
	return c
}

func addresses(members []*member) []string {
	var all []string
	for _, m := range members {
		all = append(all, m.Client)
	}
	return all
}

// revive starts a stopped member and waits until it is ready.
func (g *group) revive(m *member) {
	g.t.Helper()
	g.start(m)
	g.until(m.Name+" is ready again", func(ctx context.Context) error {
		c := g.dial(m)
		defer c.Close()
		_, err := c.Get(ctx, "ready")
		return err
	})
}

// start starts the given members, which must not be running.
func (g *group) start(members ...*member) {
	g.t.Helper()
	for _, m := range members {
		var err error
		if m.process, err = launch.Start(m.Log, m.command...); err != nil {
			g.t.Fatal(err)
		}
	}
}

// kill kills the given members and waits until they have exited.
func (g *group) kill(members ...*member) {
	for _, m := range members {
		if m.process == nil {
			continue
		}
		if err := m.process.Signal(syscall.SIGKILL); err != nil {
			g.t.Errorf("kill %s: %v", m.Name, err)
		}

		select {
		case <-m.process.Ended():
		case <-time.After(waitLimit):
			g.t.Errorf("%s does not exit", m.Name)
		}

		m.process = nil
	}
}

// close kills the members. If the test has failed, it prints the ends of their logs.
func (g *group) close(ports *members.Ports) {
	g.kill(g.members...)
	if err := ports.Release(); err != nil {
		g.t.Error(err)
	}
	if !g.t.Failed() {
		return
	}
	for _, m := range g.members {
		g.t.Logf("the end of the log of %s member %s:\n%s", g.system, m.Name, m.Tail(2000))
	}
}

// until polls is until it returns nil. It fails the test after a minute.
func (g *group) until(what string, is func(context.Context) error) {
	g.t.Helper()
	members.Wait{Limit: waitLimit, Attempt: each}.Require(g.t, what+" ("+g.system+")", is)
}
