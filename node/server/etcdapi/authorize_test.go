package etcdapi

import (
	"context"
	"errors"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/server/etcdapi/wire"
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
func (m *laggingMember) Header() wire.Header                          { return wire.Header{} }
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

	disabled := auth.New()
	userMissing := enabled()
	userExists := enabled(auth.Role{Name: "u"})

	read, write := (*Services).read, (*Services).propose
	compact := func(b *Services, ctx context.Context, _ command.Command) (kv.Result, error) {
		_, err := (&kvServer{services: *b}).Compact(ctx, &pb.CompactionRequest{})
		return kv.Result{}, err
	}
	listMembers := func(b *Services, ctx context.Context, _ command.Command) (kv.Result, error) {
		_, err := (&clusterServer{services: *b}).MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
		return kv.Result{}, err
	}

	// The store accesses that laggingMember records. A proposal has no caller while the member's own state says that
	// authentication is disabled.
	const (
		anonymousProposal = ""
		proposalAsUser    = "u"
		storeRead         = "read"
	)

	for name, c := range map[string]struct {
		request      func(*Services, context.Context, command.Command) (kv.Result, error)
		applied      *auth.State
		committed    *auth.State
		wantAccesses []string
		wantErr      error
	}{
		"a write succeeds while authentication is disabled": {
			request:      write,
			applied:      disabled,
			committed:    disabled,
			wantAccesses: []string{anonymousProposal},
		},
		"a write is repeated as the user if authentication has just been enabled": {
			request:      write,
			applied:      disabled,
			committed:    userExists,
			wantAccesses: []string{anonymousProposal, proposalAsUser},
		},
		"an unknown user's write is not repeated if authentication has just been enabled": {
			request:      write,
			applied:      disabled,
			committed:    userMissing,
			wantAccesses: []string{anonymousProposal},
			wantErr:      auth.ErrDenied,
		},
		"an unknown user's compaction is denied if authentication has just been enabled": {
			request:      compact,
			applied:      disabled,
			committed:    userMissing,
			wantAccesses: []string{anonymousProposal},
			wantErr:      auth.ErrDenied,
		},
		"a write succeeds if the user has just been added": {
			request:      write,
			applied:      userMissing,
			committed:    userExists,
			wantAccesses: []string{proposalAsUser},
		},
		"an unknown user's write succeeds if authentication has just been disabled": {
			request:      write,
			applied:      userMissing,
			committed:    disabled,
			wantAccesses: []string{anonymousProposal},
		},
		"a write is denied when it is applied if the user has just been deleted": {
			request:      write,
			applied:      userExists,
			committed:    userMissing,
			wantAccesses: []string{proposalAsUser},
			wantErr:      auth.ErrDenied,
		},
		"an unknown user's write is never proposed": {
			request:      write,
			applied:      userMissing,
			committed:    userMissing,
			wantAccesses: nil,
			wantErr:      auth.ErrDenied,
		},
		"a read succeeds if the user has just been added": {
			request:      read,
			applied:      userMissing,
			committed:    userExists,
			wantAccesses: []string{storeRead},
		},
		"a read's result is withheld if the user has just been deleted": {
			request:      read,
			applied:      userExists,
			committed:    userMissing,
			wantAccesses: []string{storeRead},
			wantErr:      auth.ErrDenied,
		},
		"a member list is denied if the user has just been deleted": {
			request:      listMembers,
			applied:      userExists,
			committed:    userMissing,
			wantAccesses: nil,
			wantErr:      auth.ErrDenied,
		},
		"an unknown user's read never reaches the store": {
			request:      read,
			applied:      userMissing,
			committed:    userMissing,
			wantAccesses: nil,
			wantErr:      auth.ErrDenied,
		},
	} {
		m := &laggingMember{state: c.applied, committed: c.committed}
		_, err := c.request(m.services(), intercept.WithCaller(t.Context(), auth.Caller{Name: "u"}), command.Command{})
		if !errors.Is(err, c.wantErr) {
			t.Errorf("%s: error = %v, want %v", name, err, c.wantErr)
		}
		if !slices.Equal(m.accesses, c.wantAccesses) {
			t.Errorf("%s: store accesses = %q, want %q", name, m.accesses, c.wantAccesses)
		}
	}
}
