package main

import "testing"

// TestAccess is a short run of the comparison of access. Its seed covers the admin port with and without TLS, a client
// CA with and without --client-cert-auth, a revocation list, cipher suites, and allowed names of peers.
func TestAccess(t *testing.T) {
	c := config{
		etcd:     etcd(t),
		raftsman: raftsman(t),
		dir:      t.TempDir(),
		seed:     700,
		access:   4,
	}
	if err := runAccess(t.Context(), t.Output(), c); err != nil {
		t.Fatal(err)
	}
}
