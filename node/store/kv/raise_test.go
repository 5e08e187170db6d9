package kv

import (
	"errors"
	"testing"

	"raftsman.dev/node/store/command"
)

// raisedStore returns a store whose revision was raised to 1000, as after a restore. That makes all existing leases
// non-renewable, so that their holders must acquire their locks again. The store has one such lease, 7, to which the
// key k is attached.
func raisedStore(t *testing.T, options Options) *Store {
	t.Helper()
	s := mustOpen(t, "s", options)
	put := putCommand("k", "v")
	put.Txn.Success[0].Put.Lease = 7
	applyCommands(t, s, Command{Grant: &Lease{ID: 7, TTL: 600}}, put)

	must(t, s.Detach(s.Applied(), 1000))
	return s
}

// A put fails if the resulting key would have a non-renewable lease. All other puts succeed.
func TestPutsWithANonRenewableLease(t *testing.T) { onEachEngine(t, testPutsWithANonRenewableLease) }

func testPutsWithANonRenewableLease(t *testing.T, g testEngine) {
	s := raisedStore(t, g.options("s"))
	defer mustClose(t, s)
	applyCommands(t, s, Command{Grant: &Lease{ID: 8, TTL: 600}})

	for _, step := range []struct {
		name string
		put  PutRequest
		want error
	}{
		{"a new key", PutRequest{Key: []byte("new"), Lease: 7}, ErrLeaseNotFound},
		{"the lease's own key", PutRequest{Key: []byte("k"), Lease: 7}, ErrLeaseNotFound},
		{"keeping the lease", PutRequest{Key: []byte("k"), IgnoreLease: true}, ErrLeaseNotFound},
		{"moving to a new lease", PutRequest{Key: []byte("k"), Lease: 8, IgnoreValue: true}, nil},
		{"keeping the new lease", PutRequest{Key: []byte("k"), IgnoreLease: true}, nil},
		{"removing the lease", PutRequest{Key: []byte("k")}, nil},
		{"keeping no lease", PutRequest{Key: []byte("k"), IgnoreLease: true}, nil},
	} {
		index := s.Applied().Index + 1
		c := Command{ID: CommandID{Origin: 1, Incarnation: 1, Seq: index}, Txn: Txn{Success: []Op{{Put: &step.put}}}}
		results, err := s.Apply([]Entry{{Index: index, Term: 1, Command: c.AppendTo(nil)}}, 0, nil)
		must(t, err)

		if err := results[0].Err; !errors.Is(err, step.want) {
			t.Errorf("%s: error = %v, want %v", step.name, err, step.want)
		}
	}
}

// A checkpoint records a lease's remaining TTL. The change that the store reports for it must keep NonRenewable set,
// because the lessor replaces its copy of the lease with that change.
func TestCheckpointOfANonRenewableLease(t *testing.T) {
	onEachEngine(t, testCheckpointOfANonRenewableLease)
}

func testCheckpointOfANonRenewableLease(t *testing.T, g testEngine) {
	var changes []LeaseChange
	options := g.options("s")
	options.OnChange = func(c Changes) { changes = c.Leases }
	s := raisedStore(t, options)
	defer mustClose(t, s)

	checkpoint := &command.Checkpoint{Leases: []Lease{{ID: 7, RemainingTTL: 300}}}
	applyCommands(t, s, Command{Checkpoint: checkpoint})

	want := Lease{
		ID:           7,
		TTL:          600,
		RemainingTTL: 300,
		Granted:      1,
		NonRenewable: true,
	}
	if len(changes) != 1 || changes[0].Lease != want {
		t.Errorf("changes = %+v, want only %+v", changes, want)
	}
}
