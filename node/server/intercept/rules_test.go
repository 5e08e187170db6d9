package intercept_test

import (
	"context"
	"errors"
	"maps"
	"testing"

	"github.com/go-logr/logr"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"raftsman.dev/node/server/etcdapi"
	"raftsman.dev/node/server/etcdapi/forwarding"
	"raftsman.dev/node/server/intercept"
	"raftsman.dev/node/store/auth"
)

type authDisabled struct{ intercept.Users }

func (authDisabled) AuthState() *auth.State { return auth.New() }

// TestEveryMethodHasARule checks that the table of access rules matches the registered gRPC methods exactly, so that no
// method is added without deciding who may call it. It guards against etcd's CVE-2026-33413.
func TestEveryMethodHasARule(t *testing.T) {
	server := grpc.NewServer()
	defer server.Stop()
	members := grpc.NewServer()
	defer members.Stop()
	servers := forwarding.Servers{Clients: server, Members: members}
	defer etcdapi.Register(servers, etcdapi.Services{}, etcdapi.Limits{})()

	healthpb.RegisterHealthServer(server, healthpb.UnimplementedHealthServer{})
	unmatchedRules := intercept.MethodsWithRule()
	services := members.GetServiceInfo()
	maps.Copy(services, server.GetServiceInfo()) // the members' server has only a part of these services
	for service, info := range services {
		for _, m := range info.Methods {
			method := "/" + service + "/" + m.Name
			if !unmatchedRules[method] {
				t.Errorf("%s has no rule: add one to rules.go", method)
			}
			delete(unmatchedRules, method)
		}
	}

	if len(unmatchedRules) > 0 {
		t.Errorf("rules for unregistered methods = %v, want none", unmatchedRules)
	}
}

// TestMethodWithoutRuleIsDenied checks that a method path without its leading slash is denied. It guards against
// CVE-2026-33186.
func TestMethodWithoutRuleIsDenied(t *testing.T) {
	a := &intercept.Authorizer{Users: authDisabled{}, Audit: intercept.NewAudit(logr.Discard())}
	handle := func(context.Context, any) (any, error) { return nil, nil }
	for method, want := range map[string]error{"/etcdserverpb.KV/Put": nil, "etcdserverpb.KV/Put": auth.ErrDenied} {
		_, err := a.Unary(t.Context(), nil, &grpc.UnaryServerInfo{FullMethod: method}, handle)
		if !errors.Is(err, want) {
			t.Errorf("%s: error = %v, want %v", method, err, want)
		}
	}
}
