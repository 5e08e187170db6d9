package main

import (
	"bytes"
	"io"
	"regexp"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/times"
	"raftsman.dev/api/usage"
	"raftsman.dev/node/server/etcdapi/v3electionpb"
	"raftsman.dev/node/server/etcdapi/v3lockpb"
)

// deal returns the volleys of the first attacks of a seed whose names match a pattern.
func deal(t *testing.T, seed uint64, only string, decks int) (all []*volley) {
	t.Helper()
	g, err := newGenerator(seed, regexp.MustCompile(only))
	if err != nil {
		t.Fatal(err)
	}

	for range decks * len(g.cards) {
		for _, s := range g.next(1000).stages {
			for _, a := range s.actions {
				if v, ok := a.(*volley); ok {
					all = append(all, v)
				}
			}
		}
	}
	return all
}

// TestEveryMethodIsAttacked compares one deck with the descriptors from which a member registers its services.
func TestEveryMethodIsAttacked(t *testing.T) {
	want := []string{usage.FullMethod, times.FullMethod, admin.FinalizeFullMethod, admin.ConnectionsFullMethod}
	for _, service := range []grpc.ServiceDesc{
		pb.KV_ServiceDesc,
		pb.Watch_ServiceDesc,
		pb.Lease_ServiceDesc,
		pb.Cluster_ServiceDesc,
		pb.Maintenance_ServiceDesc,
		pb.Auth_ServiceDesc,
		v3lockpb.Lock_ServiceDesc,
		v3electionpb.Election_ServiceDesc,
		healthpb.Health_ServiceDesc,
	} {
		for _, m := range service.Methods {
			want = append(want, "/"+service.ServiceName+"/"+m.MethodName)
		}
		for _, s := range service.Streams {
			want = append(want, "/"+service.ServiceName+"/"+s.StreamName)
		}
	}

	attacked := map[string]bool{}
	for _, v := range deal(t, 1, "", 1) {
		if !attacked[v.method.path] {
			v.messages = 1
			attacked[v.method.path] = len(v.body(0)) > 0
		}
	}

	for _, path := range want {
		if !attacked[path] {
			t.Errorf("no attack calls %s", path)
		}
	}
}

func TestEveryRouteOfTheGatewayIsAttacked(t *testing.T) {
	attacked := map[string]bool{}
	for _, v := range deal(t, 1, "/", 60) {
		attacked[v.route] = true
	}

	if !attacked["/v3/kv/put"] || !attacked["/v3/kv/lease/revoke"] {
		t.Errorf("the descriptors have not given the routes and their aliases: %v", attacked)
	}
	for _, m := range methods() {
		for _, route := range m.routes {
			if !attacked[route] {
				t.Errorf("no attack calls %s", route)
			}
		}
	}
}

func TestSeedDeterminesRequests(t *testing.T) {
	equal := func(a, b *volley) bool { return a.String() == b.String() && bytes.Equal(a.body(1), b.body(1)) }
	const only = "KV/Put|KV/Range|UserAdd"

	if !slices.EqualFunc(deal(t, 1, only, 1), deal(t, 1, only, 1), equal) {
		t.Error("one seed gave different attacks")
	}
	if slices.EqualFunc(deal(t, 1, only, 1), deal(t, 2, only, 1), equal) {
		t.Error("two seeds gave the same attacks")
	}
}

func TestHarmlessAttacksFailTheRun(t *testing.T) {
	for outcome, passes := range map[string]bool{served: true, "permission denied": false, notConnected: false} {
		counts := newTally()
		for _, m := range methods() {
			counts.add(m.name(), outcome)
		}

		if err := checkEffect(counts); (err == nil) != passes {
			t.Errorf("all calls had the outcome %q: got %v", outcome, err)
		}
	}
}

func TestCustomerIsJudged(t *testing.T) {
	tests := []struct {
		name       string
		fast, slow int
		failure    string
		passes     bool
	}{
		{"all are in time", 200, 0, "", true},
		{"one is too slow", 200, 1, "", false},
		{"requests fail", 200, 0, "EOF", false},
		{"too few requests", 10, 0, "", false},
	}

	for _, test := range tests {
		c := newExperience()
		for range test.fast {
			c.record(measurement{Request: "get", Took: stallLimit, Error: test.failure})
		}
		for range test.slow {
			c.record(measurement{Request: "put", Took: stallLimit + time.Second})
		}

		if err := c.judge(io.Discard); (err == nil) != test.passes {
			t.Errorf("%s: got %v", test.name, err)
		}
	}
}
