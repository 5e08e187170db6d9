package kv

import (
	"encoding/hex"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/version"
)

// authStep is a command with its expected error.
type authStep struct {
	name, caller string
	Command
	err error
}

// authSteps returns a log in which the user u may read the prefix r, write the prefix w, and do both with the prefix b.
// Each step has a name, a caller, a command and the expected error. The steps that are named after a CVE repeat ways
// around etcd's permission checks.
func authSteps() []authStep {
	txn := func(ops ...Op) Command { return Command{Txn: Txn{Success: ops}} }
	put := func(key string, lease int64) Op { return Op{Put: &PutRequest{Key: []byte(key), Lease: lease}} }
	// nested hides t two levels deep, in a branch that is never taken, next to a permitted put. Permissions must be
	// checked there too.
	nested := func(t Txn) Command { return txn(put("w", 0), Op{Txn: &Txn{Failure: []Op{{Txn: &t}}}}) }
	inner := func(op Op) Command { return nested(txn(op).Txn) }
	// A revocation with a term is the leader's expiry, which needs no caller. With the term 0 it is a client's request.
	// An expiry affects only the leases that were granted up to AppliedIndex, which is therefore beyond the last step.
	revoke := func(term uint64, id int64) Command {
		return Command{Revoke: &Revocation{Term: term, AppliedIndex: 99, Leases: []int64{id}}}
	}

	// access enables authentication, and sets the permissions of u.
	access := func(all ...auth.Permission) Command {
		return Command{
			Auth: &auth.Change{
				Op:      auth.SetManaged,
				Managed: auth.Managed{Prefix: "u", Enabled: true, Roles: []auth.Role{{Name: "u", Permissions: all}}},
			},
		}
	}

	denied := auth.ErrDenied
	return []authStep{
		{"disabled", "", txn(put("x", 0)), nil},
		{
			"enable",
			"",
			access(auth.OnPrefix(auth.Read, "r"), auth.OnPrefix(auth.Write, "w"),
				auth.OnPrefix(auth.Read|auth.Write, "b")),
			nil,
		},
		{"put without a caller", "", txn(put("w", 0)), auth.ErrNoUser},
		{"grant without a caller", "", Command{Grant: &Lease{ID: 1}}, auth.ErrNoUser},
		{"revoke without a caller", "", revoke(0, 1), auth.ErrNoUser},
		{"disable without a caller", "", Command{Auth: &auth.Change{Op: auth.Disable}}, auth.ErrNoUser},
		{"disable", "u", Command{Auth: &auth.Change{Op: auth.Disable}}, denied},
		{"failed change", "root", Command{Auth: &auth.Change{Op: auth.AddUser, User: "u"}}, auth.ErrUserExists},
		{"unknown user", "v", txn(), denied},
		{"permitted", "u", inner(Op{Put: &PutRequest{Key: []byte("b"), PrevKV: true}}), nil},
		{
			"put, then delete",
			"u",
			txn(Op{Txn: &Txn{Success: []Op{put("b", 0)}}}, Op{
				Txn: &Txn{Success: []Op{{Delete: &DeleteRequest{Key: []byte("b")}}}},
			}),
			nil,
		},
		{"CVE-2026-33343: put", "u", inner(put("r", 0)), denied},
		{"CVE-2026-33343: range", "u", nested(get("w")), denied},
		{"CVE-2026-33343: compare", "u", nested(Txn{Compares: []Compare{{Key: []byte("r"), End: []byte{0}}}}), denied},
		{"CVE-2026-33343: delete", "u", inner(Op{Delete: &DeleteRequest{Key: []byte("w1"), End: []byte{0}}}), denied},
		{"CVE-2026-44283: prev_kv of a put", "u", inner(Op{Put: &PutRequest{Key: []byte("w1"), PrevKV: true}}), denied},
		{
			"CVE-2026-44283: prev_kv of a delete",
			"u",
			inner(Op{Delete: &DeleteRequest{Key: []byte("w1"), PrevKV: true}}),
			denied,
		},
		// Using a lease requires permission to write all its keys. While root has the key r attached to lease 1, u may
		// therefore neither attach a key to that lease nor revoke it.
		{"grant", "u", Command{Grant: &Lease{ID: 1}}, nil},
		{"attach a foreign key", "root", txn(put("r", 1)), nil},
		{"CVE-2026-44283: lease", "u", inner(put("w1", 1)), denied},
		{"revoke with a foreign key", "u", revoke(0, 1), denied},
		{"detach the foreign key", "root", txn(put("r", 0)), nil},
		{"attach", "u", txn(put("w", 1)), nil},
		{"checkpoint", "", Command{Checkpoint: &Checkpoint{Term: 1}}, nil},
		{"expiry", "", revoke(1, 1), nil},
		{"compact", "u", Command{Compact: &Compaction{Revision: 2}}, denied},
		{"compact without a caller", "", Command{Compact: &Compaction{Revision: 2}}, auth.ErrNoUser},
		{"compact as root", "root", Command{Compact: &Compaction{Revision: 2}}, nil},
		{"remove the permissions", "", access(), nil},
		{"no longer permitted", "u", txn(put("w", 0)), denied},
	}
}

func authEntries() (entries []Entry) {
	for i, step := range authSteps() {
		step.ID, step.Caller.Name = CommandID{Origin: 1, Incarnation: 1, Seq: uint64(i + 1)}, step.caller
		entries = append(entries, Entry{Index: uint64(i + 1), Term: 1, Command: step.AppendTo(nil)})
	}
	return entries
}

// Permissions are checked when a command is applied. The test restarts the store at every position of the log, and
// neither the results nor the final state may depend on that position.
func TestPermissionsAtApply(t *testing.T) {
	entries := authEntries()
	var hashes []string
	for split := range entries {
		options := smallOptions(vfs.NewMem())
		var results []Result
		for i, part := range [][]Entry{entries[:split], entries[split:]} {
			s := mustOpen(t, "s", options)
			results = append(results, mustApply(t, s, part)...)
			if i == 1 {
				hashes = append(hashes, hashOf(t, s))
			}
			if err := errors.Join(s.Flush(), s.Close()); err != nil {
				t.Fatal(err)
			}
		}

		for i, step := range authSteps() {
			r := results[i]
			if !errors.Is(r.Err, step.err) {
				t.Fatalf("restart after %d entries, %s: error = %v, want %v", split, step.name, r.Err, step.err)
			}
			if r.Err != nil && r.Revision != results[i-1].Revision {
				t.Fatalf("restart after %d entries, %s: revision after a rejection = %d, want %d",
					split, step.name, r.Revision, results[i-1].Revision)
			}
		}
	}

	if hashes = slices.Compact(hashes); len(hashes) != 1 {
		t.Fatalf("final state hashes = %v, want all equal", hashes)
	}
}

func TestStateHashCoversUsers(t *testing.T) {
	s := mustOpen(t, "s", smallOptions(vfs.NewMem()))
	defer mustClose(t, s)
	mustApply(t, s, authEntries()[:1])
	before := s.Applied().StateHash
	res := mustApply(t, s, authEntries()[1:2])[0]
	if !hasWritten(before, s.Applied().StateHash, res) {
		t.Fatal("a change of users has not changed the state hash")
	}
}

// The encodings are pinned. The spaces in the expected strings only separate the fields.
func TestEncodingOfCallersAndAuthChanges(t *testing.T) {
	for want, c := range map[string]Command{
		"02 01 02 03 00 0175 07 00000000 03 0a 0c": {
			Caller: auth.Caller{Name: "u", Number: 7},
			Grant:  &Lease{ID: 5, TTL: 6},
		},
		"02 01 02 03 00 00 00 00000000 06 08 00 0172 00 00 000000 00 00 00 00": {
			Auth: &auth.Change{Op: auth.AddRole, Role: "r"},
		},
	} {
		c.ID = CommandID{Origin: 1, Incarnation: 2, Seq: 3}
		c.Version = version.First
		got := c.AppendTo(nil)
		if hex.EncodeToString(got) != strings.ReplaceAll(want, " ", "") {
			t.Errorf("encoding = %x, want %s (the format must not change)", got, want)
		}
		if again, err := command.Decode(got); err != nil || !reflect.DeepEqual(c, again) {
			t.Errorf("Decode = %+v, %v; want %+v", again, err, c)
		}
	}
}

// Store.Repairs reports whether a command may use the last free disk space. With authentication enabled, only root's
// commands that add no data may.
func TestOnlyRootRepairs(t *testing.T) {
	s := mustOpen(t, "s", smallOptions(vfs.NewMem()))
	defer s.Close()
	mustApply(t, s, authEntries()[:2])

	for _, name := range []string{"root", "u", "unknown", ""} {
		for _, op := range []Op{{Delete: &DeleteRequest{Key: []byte("w")}}, {Put: &PutRequest{Key: []byte("w")}}} {
			c := &Command{Caller: auth.Caller{Name: name}, Txn: Txn{Success: []Op{op}}}
			deletes := op.Delete != nil
			if got, want := s.Repairs(c), name == "root" && deletes; got != want {
				t.Errorf("caller %q, delete: %v: Repairs = %v, want %v", name, deletes, got, want)
			}
		}
	}
}

// A lease checkpoint may use the last free disk space only if it resets the remaining TTL, because a renewal waits for
// that. Other checkpoints can wait.
func TestOnlyResetsOfCheckpointsRepair(t *testing.T) {
	s := mustOpen(t, "s", smallOptions(vfs.NewMem()))
	defer s.Close()

	for left, want := range map[int64]bool{0: true, 3300: false} {
		c := &Command{Checkpoint: &command.Checkpoint{Term: 1, Leases: []Lease{{ID: 1, RemainingTTL: left}}}}
		if got := s.Repairs(c); got != want {
			t.Errorf("checkpoint of %d s: Repairs = %v, want %v", left, got, want)
		}
	}
}
