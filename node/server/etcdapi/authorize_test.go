package etcdapi

import (
	"context"
	"errors"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// laggingMember is a fake member whose auth state lags behind the log. The field state is what it has applied, and it
// advances to the field committed at its next barrier, read or write. Every user who exists in the state may do
// everything.
//
// A real member first checks a request against its own state. If that denies the request, it catches up and checks
// again. If it permits the request, the caller is checked again after the read, or when the write is applied.
type laggingMember struct {
	Services
	state, committed *auth.State
	accesses         []string // the caller of each proposal, and "read" for each read
}

func (m *laggingMember) services() *Services                          { return &Services{Member: m, KV: m, Auth: m} }
func (m *laggingMember) Header() Header                               { return Header{} }
func (m *laggingMember) Serving() error                               { return nil }
func (m *laggingMember) AuthState() *auth.State                       { return m.state }
func (m *laggingMember) CatchUp(context.Context) error                { m.state = m.committed; return nil }
func (m *laggingMember) Barrier(ctx context.Context) error            { return m.CatchUp(ctx) }
func (m *laggingMember) Authorize(auth.Rights, command.Command) error { return nil }

func (m *laggingMember) Read(context.Context, command.Txn) (kv.Result, error) {
	m.state = m.committed
	m.accesses = append(m.accesses, "read")
	return kv.Result{}, nil
}

func (m *laggingMember) Propose(_ context.Context, c command.Command) (kv.Result, error) {
	m.state = m.committed
	m.accesses = append(m.accesses, c.Caller.Name)
	_, err := m.state.RightsOf(c.Caller)
	return kv.Result{Err: err}, nil
}

func authDisabled() Auth { return &laggingMember{state: auth.New(), committed: auth.New()} }

// TestRequestsDuringAuthChanges sends a request as user "u" to a member that has not yet applied the latest auth
// change. The outcome must follow the committed state. The test also checks how the store is accessed, because an
// unauthorized caller must not reach it (etcd issue 22065).
func TestRequestsDuringAuthChanges(t *testing.T) {
	enabled := func(roles ...auth.Role) *auth.State {
		s, err := auth.New().Apply(&auth.Change{
			Op:      auth.SetManaged,
			Managed: auth.Managed{Prefix: "u", Enabled: true, Roles: roles},
		})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}

	// The three auth states: disabled, enabled without the caller "u", and enabled with that caller.
	off := auth.New()
	without := enabled()
	with := enabled(auth.Role{Name: "u"})
	read, write := (*Services).read, (*Services).propose
	compact := func(b *Services, ctx context.Context, _ command.Command) (kv.Result, error) {
		_, err := (&kvServer{services: *b}).Compact(ctx, &pb.CompactionRequest{})
		return kv.Result{}, err
	}
	members := func(b *Services, ctx context.Context, _ command.Command) (kv.Result, error) {
		_, err := (&clusterServer{services: *b}).MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
		return kv.Result{}, err
	}

	for name, c := range map[string]struct {
		request          func(*Services, context.Context, command.Command) (kv.Result, error)
		state, committed *auth.State
		// A proposal is recorded as its caller, which is "" while the member believes that authentication is disabled.
		// If it has been enabled in the meantime, that proposal fails, and is repeated as "u" if that user exists.
		accesses []string
		err      error
	}{
		"write while disabled":      {write, off, off, []string{""}, nil},
		"write during enabling":     {write, off, with, []string{"", "u"}, nil},
		"refused during enabling":   {write, off, without, []string{""}, auth.ErrDenied},
		"compact during enabling":   {compact, off, without, []string{""}, auth.ErrDenied},
		"write after a grant":       {write, without, with, []string{"u"}, nil},
		"write after disabling":     {write, without, off, []string{""}, nil},
		"write during a revocation": {write, with, without, []string{"u"}, auth.ErrDenied},
		"refused write":             {write, without, without, nil, auth.ErrDenied},
		"read after a grant":        {read, without, with, []string{"read"}, nil},
		"read during a revocation":  {read, with, without, []string{"read"}, auth.ErrDenied},
		"members after a deletion":  {members, with, without, nil, auth.ErrDenied},
		"refused read":              {read, without, without, nil, auth.ErrDenied},
	} {
		m := &laggingMember{state: c.state, committed: c.committed}
		_, err := c.request(m.services(), intercept.WithCaller(t.Context(), auth.Caller{Name: "u"}), command.Command{})
		if !errors.Is(err, c.err) {
			t.Errorf("%s: error = %v, want %v", name, err, c.err)
		}
		if !slices.Equal(m.accesses, c.accesses) {
			t.Errorf("%s: store accesses = %q, want %q", name, m.accesses, c.accesses)
		}
	}
}
