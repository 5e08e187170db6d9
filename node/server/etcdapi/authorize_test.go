package etcdapi

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/go-logr/logr"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// laggingMember has applied state, and applies committed at its next barrier, read or write. Its users may do
// everything.
type laggingMember struct {
	Services
	state, committed *auth.State
	accesses         []string // the callers of the proposals, and "read" for each read
}

func (m *laggingMember) services() *Services                     { return &Services{Member: m, KV: m, Auth: m} }
func (m *laggingMember) Header() Header                          { return Header{} }
func (m *laggingMember) Serving() error                          { return nil }
func (m *laggingMember) AuthState() *auth.State                  { return m.state }
func (m *laggingMember) CatchUp(context.Context) error           { m.state = m.committed; return nil }
func (m *laggingMember) Barrier(ctx context.Context) error       { return m.CatchUp(ctx) }
func (m *laggingMember) Authorize(auth.Rights, kv.Command) error { return nil }

func (m *laggingMember) Read(context.Context, kv.Txn) (kv.Result, error) {
	m.state, m.accesses = m.committed, append(m.accesses, "read")
	return kv.Result{}, nil
}

func (m *laggingMember) Propose(_ context.Context, c kv.Command) (kv.Result, error) {
	m.state, m.accesses = m.committed, append(m.accesses, c.Caller.Name)
	_, err := m.state.RightsOf(c.Caller)
	return kv.Result{Err: err}, nil
}

func authDisabled() Auth { return &laggingMember{state: auth.New(), committed: auth.New()} }

// TestRequestsDuringAuthChanges also covers etcd issue 22065: the store is not accessed for a refused caller.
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

	off := auth.New()
	without := enabled()
	with := enabled(auth.Role{Name: "u"})
	read, write := (*Services).read, (*Services).propose
	compact := func(b *Services, ctx context.Context, _ kv.Command) (kv.Result, error) {
		_, err := (&kvServer{services: *b}).Compact(ctx, &pb.CompactionRequest{})
		return kv.Result{}, err
	}
	members := func(b *Services, ctx context.Context, _ kv.Command) (kv.Result, error) {
		_, err := (&clusterServer{services: *b}).MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
		return kv.Result{}, err
	}

	for name, c := range map[string]struct {
		request          func(*Services, context.Context, kv.Command) (kv.Result, error)
		state, committed *auth.State
		accesses         []string
		err              error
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
		_, err := c.request(m.services(), context.WithValue(t.Context(), callerKey{}, auth.Caller{Name: "u"}),
			kv.Command{})
		if !errors.Is(err, c.err) || !slices.Equal(m.accesses, c.accesses) {
			t.Errorf("%s: %v after %q, want %v after %q", name, err, m.accesses, c.err, c.accesses)
		}
	}
}

// TestEveryMethodHasARule covers CVE-2026-33413.
func TestEveryMethodHasARule(t *testing.T) {
	server := grpc.NewServer()
	defer server.Stop()
	defer Register(server, *new(laggingMember).services(), Limits{})()

	healthpb.RegisterHealthServer(server, healthpb.UnimplementedHealthServer{})
	unused := maps.Clone(rules)
	for service, info := range server.GetServiceInfo() {
		for _, m := range info.Methods {
			method := "/" + service + "/" + m.Name
			if rules[method].callers == noCaller {
				t.Errorf("%s has no rule: add one to rules.go", method)
			}
			delete(unused, method)
		}
	}

	if len(unused) > 0 {
		t.Errorf("rules for methods that are not registered: %v", unused)
	}
}

// TestMethodWithoutRuleIsRefused covers CVE-2026-33186: a path without its first slash.
func TestMethodWithoutRuleIsRefused(t *testing.T) {
	a := &Authorizer{Services: Services{Auth: authDisabled(), Audit: NewAudit(logr.Discard())}}
	handle := func(context.Context, any) (any, error) { return nil, nil }
	for method, want := range map[string]error{"/etcdserverpb.KV/Put": nil, "etcdserverpb.KV/Put": auth.ErrDenied} {
		_, err := a.unary(t.Context(), nil, &grpc.UnaryServerInfo{FullMethod: method}, handle)
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", method, err, want)
		}
	}
}
