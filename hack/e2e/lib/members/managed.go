package members

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"raftsman.dev/api/admin"
)

// Managed is a Limited group of Raftsman whose members run with --managed, in plain text. Its methods send the
// operator's requests, and repeat them until they are accepted, ctx ends or a member exits.
type Managed struct {
	*Limited
	// ID is the cluster's ID.
	ID string

	admin admin.Client
}

// NewManaged returns a group whose members have no data, and do not run yet. The caller must call Close.
func NewManaged(ctx context.Context, program []string, root string, limits Limits, flags ...string) (*Managed, error) {
	s := System{
		Name:  "raftsman",
		Flags: flags,
		size:  Size,
		commands: func(g *Group) (commands [][]string) {
			for _, m := range g.Members {
				args := append(m.Args(g.Members), "--managed", "--initial-cluster=")
				commands = append(commands, slices.Concat(program, args, g.Flags))
			}
			return commands
		},
	}

	l, err := newLimited(ctx, s, root, limits)
	if err != nil {
		return nil, err
	}
	return &Managed{Limited: l, ID: fmt.Sprintf("%016x", rand.Uint64()|1)}, nil
}

// Form starts the members, and makes them the voters of an open cluster. The first member may have been restored with
// the cluster's ID. Form sets the ID in open.
func (m *Managed) Form(ctx context.Context, open admin.OpenRequest) error {
	if err := m.Launch(); err != nil {
		return err
	}

	var all []admin.Status
	err := m.until(ctx, "all members answer", func(ctx context.Context) (err error) {
		all, err = m.Statuses(ctx)
		return err
	})
	if err != nil {
		return err
	}
	if all[0].ClusterID == "" {
		first := admin.BootstrapRequest{ClusterID: m.ID, MemberID: all[0].MemberID}
		if err := m.admin.Bootstrap(ctx, m.adminURL(0), first); err != nil {
			return fmt.Errorf("bootstrap the cluster: %w", err)
		}
	}
	if err := m.grow(ctx, all); err != nil {
		return err
	}

	open.ClusterID = m.ID
	return m.sendToLeader(ctx, "the cluster is open", func(ctx context.Context, url string, _ admin.Status) error {
		return m.admin.Open(ctx, url, open)
	})
}

// grow adds all members but the first as learners, and promotes them once they have caught up.
func (m *Managed) grow(ctx context.Context, all []admin.Status) error {
	add := admin.ChangeRequest{ClusterID: m.ID}
	promote := admin.ChangeRequest{ClusterID: m.ID}
	for i := 1; i < len(all); i++ {
		promote.Promote = append(promote.Promote, all[i].MemberID)
		add.AddLearners = append(add.AddLearners, admin.Member{
			ID:          all[i].MemberID,
			Name:        all[i].Name,
			PeerAddress: m.Members[i].Peer,
			Suffrage:    admin.SuffrageLearner,
		})
	}

	for _, change := range []admin.ChangeRequest{add, promote} {
		send := func(ctx context.Context, url string, leader admin.Status) error {
			change.Index = leader.Membership.Index
			return m.admin.Change(ctx, url, change)
		}
		if err := m.sendToLeader(ctx, "the cluster has grown", send); err != nil {
			return err
		}
	}
	return nil
}

// Migrate tells all members which cluster to copy.
func (m *Managed) Migrate(ctx context.Context, source *admin.Source) error {
	request := admin.MigrateRequest{ClusterID: m.ID, Source: source}
	return m.until(ctx, "the members have the source", func(ctx context.Context) (err error) {
		for i := range m.Members {
			err = errors.Join(err, m.admin.Migrate(ctx, m.adminURL(i), request))
		}
		return err
	})
}

// SetRole makes the cluster a standby, or asks for its promotion or its cut-over. It sets the ID in request.
func (m *Managed) SetRole(ctx context.Context, request admin.RoleRequest) error {
	request.ClusterID = m.ID
	return m.sendToLeader(ctx, "the role is requested", func(ctx context.Context, url string, _ admin.Status) error {
		if !request.Standby { // a promotion waits for the operator's users, even if there are none
			if err := m.admin.SetAccess(ctx, url, admin.AccessRequest{ClusterID: m.ID}); err != nil {
				return err
			}
		}
		return m.admin.SetRole(ctx, url, request)
	})
}

// AwaitLeader waits until check accepts the leader's status. what names the condition.
func (m *Managed) AwaitLeader(ctx context.Context, what string, check func(admin.Status) error) error {
	return m.sendToLeader(ctx, what, func(_ context.Context, _ string, s admin.Status) error { return check(s) })
}

// Statuses returns the status of each member. It makes only one attempt.
func (m *Managed) Statuses(ctx context.Context) ([]admin.Status, error) {
	all := make([]admin.Status, len(m.Members))
	for i := range all {
		s, err := m.admin.Status(ctx, m.adminURL(i), admin.StatusOptions{})
		if err != nil {
			return nil, err
		}
		all[i] = s
	}
	return all, nil
}

func (m *Managed) sendToLeader(
	ctx context.Context,
	what string,
	send func(ctx context.Context, url string, leader admin.Status) error,
) error {
	return m.until(ctx, what, func(ctx context.Context) error {
		all, err := m.Statuses(ctx)
		if err != nil {
			return err
		}

		i := slices.IndexFunc(all, func(s admin.Status) bool { return s.Role == admin.RoleLeader })
		if i < 0 {
			return errors.New("no member is the leader")
		}
		return send(ctx, m.adminURL(i), all[i])
	})
}

func (m *Managed) until(ctx context.Context, what string, check func(context.Context) error) error {
	wait := Wait{Interval: 100 * time.Millisecond, Abort: m.Ended, Progress: os.Stdout}
	return wait.For(what).Until(ctx, check)
}

func (m *Managed) adminURL(i int) string { return "http://" + m.Members[i].Admin }
