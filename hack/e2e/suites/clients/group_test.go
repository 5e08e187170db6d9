package clients

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"raftsman.dev/api/pki"
	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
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
	ports   *members.Ports
	cluster uint64
	members []*member
	// root and tls are nil in plain text. tls is for the clients of dial.
	root *pki.CA
	tls  *tls.Config
}

// member is one member of the group.
type member struct {
	launch.Member
	*members.Process
	id uint64
}

// reserveGroup returns n members that have a directory and ports, but no command yet. They are killed when the test
// ends.
func reserveGroup(t *testing.T, system string, n int) *group {
	t.Helper()
	g := &group{t: t, system: system, dir: t.TempDir(), ports: members.ReserveFor(t)}
	for _, m := range g.ports.Members(g.dir)[:n] {
		g.members = append(g.members, &member{Member: m, Process: members.NewProcess(t, m.Log)})
	}
	return g
}

// setCommands gives the members the commands with which they form one cluster.
func (g *group) setCommands(p programs, etcdFlags ...string) {
	all := g.ports.Members(g.dir)[:len(g.members)]
	for _, m := range g.members {
		args := m.Args(all)
		if g.system == etcd {
			args = slices.Concat(members.EtcdArgs(m.Member, all), []string{"--unsafe-no-fsync"}, etcdFlags)
		}
		m.Command = append([]string{p.path(g.system)}, args...)
	}
}

// newGroup starts three members, with the first one as the leader. They are killed when the test ends.
func newGroup(t *testing.T, system string, p programs) *group {
	t.Helper()
	g := reserveGroup(t, system, size)
	g.setCommands(p)
	if system == raftsman {
		must(t, g.ports.Bootstrap(t.Context(), p.path(system), g.dir))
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
		m.Start()
	}
}

// kill kills the given members and waits until they have exited.
func (g *group) kill(members ...*member) {
	for _, m := range members {
		m.Kill()
	}
}

// until polls is until it returns nil. It fails the test after a minute.
func (g *group) until(what string, is func(context.Context) error) {
	g.t.Helper()
	members.Wait{Limit: waitLimit, Attempt: each}.Require(g.t, what+" ("+g.system+")", is)
}
