package main

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// TestCheckedInAnotherOrder: this exception hides neither a request that Raftsman serves wrongly nor one that it
// refuses wrongly.
func TestCheckedInAnotherOrder(t *testing.T) {
	auth := &authState{enabled: true, users: map[string]*user{"alice": {loggedIn: true}}}
	anonymous := rpctypes.ErrGRPCUserEmpty
	invalid := rpctypes.ErrGRPCInvalidAuthToken
	denied := rpctypes.ErrGRPCPermissionDenied
	form := rpctypes.ErrGRPCEmptyKey

	for _, c := range []struct {
		line           string
		etcd, raftsman error
		want           bool
	}{
		{`m0 Put`, form, anonymous, true},
		{`m0@unknown Put`, form, invalid, true},
		{`m0 Txn success:{request_txn:{}}`, nil, anonymous, true},
		{`m0 Put`, form, invalid, false},
		{`m0@alice Put`, form, denied, false},
		{`m0 Put key:"a"`, anonymous, nil, false},
		{`m0@unknown Txn`, invalid, nil, false},
		{`m0 AuthStatus`, nil, anonymous, false},
		{`m0 Txn failure:{request_txn:{compare:{key:"a"}}}`, nil, anonymous, false},
	} {
		o, err := parseOp(c.line)
		if err != nil {
			t.Fatal(err)
		}
		if got := auth.checkedInAnotherOrder(o, failure(c.etcd), failure(c.raftsman)); got != c.want {
			t.Errorf("%s, etcd %v, Raftsman %v: %v", c.line, c.etcd, c.raftsman, got)
		}
	}
}

// TestNeedsOwner: a lease is protected whenever a user with its owner's name exists.
func TestNeedsOwner(t *testing.T) {
	auth := newAuthState()
	auth.enabled = true
	revoke := op{User: "alice", Req: &pb.LeaseRevokeRequest{ID: 4}}

	for _, step := range []struct {
		line string
		want bool
	}{
		{`m0@root UserAdd name:"bob"`, false},
		{`m0@bob LeaseGrant ID:4`, true},
		{`m0@root UserDelete name:"bob"`, false},
		{`m0@root UserAdd name:"bob"`, true},
	} {
		o, err := parseOp(step.line)
		if err != nil {
			t.Fatal(err)
		}
		auth.learn(o.Req, nil)
		auth.learnOwner(o)

		if got := auth.needsOwner(revoke); got != step.want {
			t.Errorf("after %s: needsOwner = %v, want %v", step.line, got, step.want)
		}
	}
}
