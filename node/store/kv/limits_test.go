package kv

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/engine/memory"
	"raftsman.dev/node/store/limit"
)

// testStore is an in-memory store with helpers for applying commands. It builds no responses, like a member whose
// clients did not send the commands.
type testStore struct {
	*Store
	t    *testing.T
	disk *memory.Disk
}

func newTestStore(t *testing.T) *testStore {
	s := &testStore{t: t, disk: memory.New()}
	s.Store = mustOpen(t, "s", Options{Engine: s.disk})
	t.Cleanup(func() { mustClose(t, s.Store) })
	return s
}

func (s *testStore) restart() {
	s.t.Helper()
	if err := errors.Join(s.Flush(), s.Close()); err != nil {
		s.t.Fatal(err)
	}
	s.Store = mustOpen(s.t, "s", Options{Engine: s.disk})
}

// apply applies commands together, and returns their errors.
func (s *testStore) apply(commands ...Command) (errs []error) {
	s.t.Helper()
	var entries []Entry
	for i, c := range commands {
		index := s.Applied().Index + 1 + uint64(i)
		c.ID, c.Floor = CommandID{Origin: 1, Incarnation: 1, Seq: index}, index
		entries = append(entries, Entry{Index: index, Term: 1, Command: c.AppendTo(nil), NoAnswer: true})
	}

	for len(errs) < len(entries) {
		for _, r := range mustApply(s.t, s.Store, entries[len(errs):]) {
			errs = append(errs, r.Err)
		}
	}
	return errs
}

// wantLastError applies the commands together. The last command must fail with want, which may be nil, and all others
// must succeed.
func (s *testStore) wantLastError(want error, commands ...Command) {
	s.t.Helper()
	errs := s.apply(commands...)
	last := len(errs) - 1
	if err := errors.Join(errs[:last]...); err != nil || !errors.Is(errs[last], want) {
		s.t.Fatalf("error of the last command = %v, want %v; other errors = %.200v, want none", errs[last], want, err)
	}
}

// numberedPuts returns n puts of the keys prefix+"0", prefix+"1", and so on.
func numberedPuts(prefix string, n int, value []byte) (ops []Op) {
	for i := range n {
		ops = append(ops, Op{Put: &PutRequest{Key: fmt.Append(nil, prefix, i), Value: value}})
	}
	return ops
}

func prefixEnd(prefix string) []byte { return []byte(auth.OnPrefix(auth.Read, prefix).End) }

// rangeOn returns a read of the first key with the given prefix, which also counts all such keys.
func rangeOn(prefix string, revision Revision) Op {
	return Op{Range: &RangeRequest{Key: []byte(prefix), End: prefixEnd(prefix), Revision: revision, Limit: 1}}
}

// oldestOn returns a read of the oldest key with the given prefix, which must visit all such keys.
func oldestOn(prefix string) Op {
	op := rangeOn(prefix, 0)
	op.Range.Target = command.SortByCreate
	op.Range.Order = command.SortAscend
	return op
}

func deletePrefix(prefix string) Op {
	return Op{Delete: &DeleteRequest{Key: []byte(prefix), End: prefixEnd(prefix)}}
}

// comparesOn returns a transaction with n compares of all keys with the given prefix. The compares are true.
func comparesOn(prefix string, n int) Txn {
	c := Compare{Key: []byte(prefix), End: prefixEnd(prefix), Result: CompareNotEqual, Number: -1}
	return Txn{Compares: slices.Repeat([]Compare{c}, n)}
}

// A transaction that exceeds a limit is rejected when it is applied, and changes nothing. The cases share one store,
// whose keys have these prefixes:
//
//	large  10 values of 1 MiB
//	gone   5,000 keys that were created at revision 3, and deleted at revision 4
//	many   5,000 keys that were created at revision 5
func TestLimitsAtApply(t *testing.T) {
	s := newTestStore(t)
	s.wantLastError(nil,
		commandOf(numberedPuts("large", 10, make([]byte, 1<<20))...),
		commandOf(numberedPuts("gone", 5000, nil)...),
		commandOf(deletePrefix("gone")),
		commandOf(numberedPuts("many", 5000, nil)...))

	s.checkLimits(requestSizeCases())
	s.checkLimits(compareWorkCases())
	s.checkLimits(rangeWorkCases())
	s.checkLimits(valueSizeCases())
	// This case comes last, because it deletes keys that the other cases need.
	s.checkLimits([]limitCase{
		{"repeated deletes are not charged as repeated scans", times(128, deletePrefix("many")), nil},
	})

	if _, err := s.Read(t.Context(), comparesOn("many", 200)); err != nil {
		t.Errorf("Read, which has no work limit: error = %v, want nil", err)
	}
}

// limitCase is a transaction, and the error with which it must be rejected, if any.
type limitCase struct {
	name string
	txn  Txn
	want error
}

// checkLimits applies each transaction together with a put, which must take effect only if the transaction is accepted.
// The response is limited to 10 MiB, and the other limits have their default values.
func (s *testStore) checkLimits(cases []limitCase) {
	t := s.t
	for _, test := range cases {
		c := commandOf(Op{Txn: &Txn{Success: []Op{putOf([]byte("x"))}}}, Op{Txn: &test.txn})
		c.Limits.ResponseBytes = 10 << 20

		before := s.Applied().StateHash
		err := s.apply(c)[0]
		if !errors.Is(err, test.want) {
			t.Errorf("%s: error = %v, want %v", test.name, err, test.want)
		}

		outcome := Result{Err: err, Succeeded: err == nil, Revision: s.Revision()}
		if changed := hasWritten(before, s.Applied().StateHash, outcome); changed != (err == nil) {
			t.Errorf("%s: state changed = %v with the error %v, want a change only on success", test.name, changed, err)
		}
	}
}

// times returns a transaction that repeats op n times.
func times(n int, op Op) Txn { return Txn{Success: slices.Repeat([]Op{op}, n)} }

func requestSizeCases() []limitCase {
	key := func(n int) []byte { return bytes.Repeat([]byte("k"), n) }
	tooLong := key(2 * limit.KeyBytes)
	nextPage := Op{Range: &RangeRequest{Key: append(key(limit.KeyBytes), 0)}}
	halfOfTheLimit := times(limit.Operations/2, get("x").Success[0])

	return []limitCase{
		{"a put of a key that is one byte too long", times(1, putOf(key(limit.KeyBytes+1))), limit.ErrKeyBytes},
		{"a put of the longest key", times(1, putOf(key(limit.KeyBytes))), nil},
		{"a page that starts right after the longest key", times(1, nextPage), nil},
		{"too long a range end", times(1, Op{Range: &RangeRequest{Key: key(1), End: tooLong}}), limit.ErrKeyBytes},
		{"a delete of too long a key", times(1, deleteOf(tooLong)), limit.ErrKeyBytes},
		{"a compare of too long a key", Txn{Compares: []Compare{{Key: tooLong}}}, limit.ErrKeyBytes},
		{"the operations of nested transactions add up", times(2, Op{Txn: &halfOfTheLimit}), limit.ErrOperations},
	}
}

// The default work limit is 1,000,000, and a visited key costs about 1 (see work.go). After the first two, each
// repeated scan of a range costs another 30,000. That leaves room for 32 scans of a few keys, but neither for 40 scans
// nor for 32 scans of 5,000 keys.
const affordableScans = 32

func compareWorkCases() []limitCase {
	// Reading a value of 1 MiB costs 4,096, so the limit allows fewer than 250 of these compares.
	largeValue := Compare{Key: []byte("large0"), Target: CompareValue, Result: CompareNotEqual}

	return []limitCase{
		{"scans of ten keys are within the limit", comparesOn("large", affordableScans), nil},
		{"scans count even if the range is empty", comparesOn("empty", 40), limit.ErrWork},
		{"live keys count", comparesOn("many", affordableScans), limit.ErrWork},
		{"deleted keys do not count", comparesOn("gone", affordableScans), nil},
		{"a value counts in each compare", Txn{Compares: slices.Repeat([]Compare{largeValue}, 300)}, limit.ErrWork},
	}
}

func rangeWorkCases() []limitCase {
	const pastRevision = 3 // the keys of gone exist, and the keys of many do not exist yet
	deletedSince := rangeOn("gone", pastRevision)
	createdSince := rangeOn("many", pastRevision)
	ownPuts := Txn{Success: slices.Concat(
		numberedPuts("own", 5000, nil),
		times(affordableScans, rangeOn("own", 0)).Success,
	)}

	return []limitCase{
		{"a sorted range visits all its keys", times(affordableScans, oldestOn("many")), limit.ErrWork},
		{"the transaction's own puts count", ownPuts, limit.ErrWork},

		// A page is a range with a limit. Repeating it costs about 7,300, or 5,200 if the range is empty.
		{"127 pages are within the limit", times(127, rangeOn("many", 0)), nil},
		{"150 pages exceed the limit", times(150, rangeOn("many", 0)), limit.ErrWork},
		{"pages count even if the range is empty", times(200, rangeOn("empty", 0)), limit.ErrWork},

		{"keys that were deleted after the read revision count", times(affordableScans, deletedSince), limit.ErrWork},
		{"one scan of these deleted keys is within the limit", times(1, deletedSince), nil},
		{"keys that were created after the read revision count", times(affordableScans, createdSince), limit.ErrWork},
		{"one scan of these created keys is within the limit", times(1, createdSince), nil},
	}
}

func valueSizeCases() []limitCase {
	// keep rewrites n values of 1 MiB with IgnoreValue. The first is free, and the limit for the others is 8 MiB.
	keep := func(n int) Txn {
		ops := numberedPuts("large", n, nil)
		for _, op := range ops {
			op.Put.IgnoreValue = true
		}
		return Txn{Success: ops}
	}

	return []limitCase{
		{"a response of 20 MiB", times(20, rangeOn("large", 0)), limit.ErrResponseBytes},
		{"ten puts with IgnoreValue", keep(10), limit.ErrKeptBytes},
		{"nine puts with IgnoreValue", keep(9), nil},
	}
}

// The work of a compare includes the keys that an earlier command in the same batch has written. The same 32 compares
// are within the limit before the puts, and exceed it afterwards.
func TestWorkSeesTheCommandBefore(t *testing.T) {
	s := newTestStore(t)
	compares := Command{Txn: comparesOn("p", 32)}
	s.wantLastError(limit.ErrWork, compares, commandOf(numberedPuts("p", 5000, nil)...), compares)
}

// The key length limit also applies to reads that do not go through the log.
func TestLongKeysAreNotRead(t *testing.T) {
	s := newTestStore(t)
	v := s.View()
	defer v.Close()

	read := get(strings.Repeat("k", limit.BoundBytes+1))
	_, readErr := s.Read(t.Context(), read)
	streamErr := v.Stream(t.Context(), read.Success[0].Range, 1, Budget{}, func(Chunk) error { return nil })
	if !errors.Is(readErr, limit.ErrKeyBytes) || !errors.Is(streamErr, limit.ErrKeyBytes) {
		t.Errorf("Read: error = %v; Stream: error = %v; want ErrKeyBytes for both", readErr, streamErr)
	}
}

// withUsers returns a command that enables authentication. The users ua and ub may each write the keys that start with
// their own name or with "shared".
func withUsers() Command {
	managed := auth.Managed{Prefix: "u", Enabled: true}
	for _, name := range []string{"ua", "ub"} {
		may := []auth.Permission{auth.OnPrefix(auth.Write, "shared"), auth.OnPrefix(auth.Write, name)}
		managed.Roles = append(managed.Roles, auth.Role{Name: name, Permissions: may})
	}
	return Command{Auth: &auth.Change{Op: auth.SetManaged, Managed: managed}}
}

func grantBy(user string, id int64) Command {
	return Command{Caller: auth.Caller{Name: user}, Grant: &Lease{ID: id, TTL: 60}}
}

func revokeBy(user string, id int64) Command {
	return Command{Caller: auth.Caller{Name: user}, Revoke: &Revocation{Leases: []int64{id}}}
}

func attachBy(user, key string, id int64) Command {
	c := commandOf(Op{Put: &PutRequest{Key: []byte(key), Lease: id}})
	c.Caller.Name = user
	return c
}

// The first user can get half of the leases, the next user half of the rest, and root all that remain. A higher limit
// in the command allows a user more.
func TestLeaseShares(t *testing.T) {
	s := newTestStore(t)
	s.wantLastError(nil, withUsers())

	id := int64(0)
	grants := func(user string, n int) (all []Command) {
		for range n {
			id++
			all = append(all, grantBy(user, id))
		}
		return all
	}

	const forRoot = limit.DefaultLeases / limit.RootLeasePart
	const shared = limit.DefaultLeases - forRoot
	// Each call tries one grant more than the user may have. The counts survive a restart, and a revocation makes room
	// for exactly one grant.
	s.wantLastError(limit.ErrLeaseShare, grants("ua", shared/2+1)...)
	s.restart()
	s.wantLastError(limit.ErrLeaseShare, revokeBy("ua", 1), grantBy("ua", -1), grantBy("ua", -2))
	s.wantLastError(limit.ErrLeaseShare, grants("ub", shared/4+1)...)
	s.wantLastError(limit.ErrLeases, grants(auth.Root, shared/4+forRoot+1)...)

	raised := grants("ua", 1)[0]
	raised.Limits.Leases = 2 * limit.DefaultLeases
	s.wantLastError(nil, raised)
}

// A user can neither revoke another user's lease nor make it unusable for its owner. Each step must have the same
// result in three settings: in the check before the proposal, when applied alone after a restart, and when all steps
// are applied in one batch.
func TestLeaseOwners(t *testing.T) {
	steps := []struct {
		name string
		Command
		want error
	}{
		{"grant without authentication", grantBy("", 9), nil},
		{"enable it", withUsers(), nil},
		{"revoke a lease without an owner", revokeBy("ub", 9), nil},
		{"grant", grantBy("ua", 1), nil},
		{"checkpoint", Command{Checkpoint: &Checkpoint{Term: 1, AppliedIndex: 99, Leases: []Lease{{ID: 1}}}}, nil},
		{"revoke a foreign lease without keys", revokeBy("ub", 1), auth.ErrDenied},
		{"attach a key that the owner may not write", attachBy("ub", "ub", 1), auth.ErrDenied},
		{"attach a key that both may write", attachBy("ub", "shared", 1), nil},
		{"revoke a foreign lease with that key", revokeBy("ub", 1), auth.ErrDenied},
		{"revoke as the owner", revokeBy("ua", 1), nil},
		{"grant the ID again", grantBy("ub", 1), nil},
		{"attach as the former owner", attachBy("ua", "ua", 1), auth.ErrDenied},
		{"revoke as root", revokeBy(auth.Root, 1), nil},
		{"grant as root", grantBy(auth.Root, 2), nil},
		{"use root's lease", attachBy("ua", "ua", 2), nil},
		{"revoke root's lease", revokeBy("ua", 2), auth.ErrDenied},
	}

	var commands []Command
	var got []error
	oneByOne := newTestStore(t)
	for _, step := range steps {
		rights, _ := oneByOne.Auth().RightsOf(step.Caller)
		if early := oneByOne.Authorize(rights, step.Command); step.Caller.Name != "" && !errors.Is(early, step.want) {
			t.Errorf("%s, before the proposal: got %v, want %v", step.name, early, step.want)
		}

		commands = append(commands, step.Command)
		got = append(got, oneByOne.apply(step.Command)...)
		oneByOne.restart()
	}

	for i, inOneBatch := range newTestStore(t).apply(commands...) {
		if step := steps[i]; !errors.Is(got[i], step.want) || !errors.Is(inOneBatch, step.want) {
			t.Errorf("%s: got %v, and %v in one batch, want %v", step.name, got[i], inOneBatch, step.want)
		}
	}
}

// An application keeps access to its leases when it switches to another user with the same role.
func TestLeasesPassToUsersOfTheSameRole(t *testing.T) {
	change := func(c auth.Change) Command { return Command{Caller: auth.Caller{Name: auth.Root}, Auth: &c} }
	add := func(user string) Command { return change(auth.Change{Op: auth.AddUser, User: user}) }
	join := func(user string) Command { return change(auth.Change{Op: auth.GrantRole, User: user, Role: "app"}) }
	deleteOwner := change(auth.Change{Op: auth.DeleteUser, User: "old"})

	for name, changes := range map[string][]Command{
		"the owner exists":            {add("other")},
		"the owner is deleted":        {deleteOwner},
		"the owner is added again":    {deleteOwner, add("old")},
		"the owner has lost its role": {change(auth.Change{Op: auth.RevokeRole, User: "old", Role: "app"})},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestStore(t)
			// The users old and new have the role app, and old owns lease 1. The user ub does not have that role.
			s.wantLastError(nil, withUsers(), change(auth.Change{Op: auth.AddRole, Role: "app"}),
				change(auth.Change{Op: auth.GrantPermission, Role: "app", Permission: auth.OnPrefix(auth.Write, "a")}))
			s.wantLastError(nil, add("old"), join("old"), add("new"), join("new"),
				grantBy("old", 1), attachBy("old", "a1", 1))
			s.wantLastError(nil, changes...)

			s.wantLastError(auth.ErrDenied, revokeBy("ub", 1))
			s.wantLastError(auth.ErrDenied, attachBy("ub", "ub", 1))
			s.wantLastError(nil, attachBy("new", "a2", 1), revokeBy("new", 1))
		})
	}
}
