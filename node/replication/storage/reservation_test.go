package storage

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	pebblefs "github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// Every command reserves its disk space before it is proposed (Disk.ReserveFor). Deleting keys needs space too, because
// the store writes a history record for each key. A "repair" is a command that adds no data and comes from the root
// user or the leader, such as a lease revocation or expiry. Authentication is off here, so every client is root.
//
// The simulated volume has 1 GiB. It is low on space below 128 MiB free, and out of space below 64 MiB. Repairs may use
// all but the last 32 MiB, and the tests call that amount the room. Other commands get a third of the space above 64
// MiB, because the cluster has three members.

// leasedDisk is the disk of one member in a cluster of three. All keys in its store are attached to lease 1.
type leasedDisk struct {
	Disk
	t        *testing.T
	volume   *sharedVolume
	deletion int64 // the bytes that revoking the lease writes
}

// newLeasedDisk returns a disk whose store has the given number of keys, of 4000 bytes each.
func newLeasedDisk(t *testing.T, keys int) *leasedDisk {
	return newLeasedDiskOn(t, pebblefs.Default, keys)
}

// newLeasedDiskOn is like newLeasedDisk, with the store on the given file system.
func newLeasedDiskOn(t *testing.T, fs pebblefs.FS, keys int) *leasedDisk {
	store, err := kv.Open(t.TempDir(), kv.Options{FS: fs})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })

	d := &leasedDisk{t: t, volume: &sharedVolume{FS: vfs.OS()}}
	d.Store = store
	d.Space = NewSpace(Config{FS: d.volume, Path: t.TempDir()})
	d.volume.scratch = d.Space.Scratch()

	var puts command.Txn
	for i := range keys {
		key := fmt.Appendf(nil, "%04000d", i)
		puts.Success = append(puts.Success, command.Op{Put: &command.PutRequest{Key: key, Lease: 1}})
		d.deletion += command.DeletionBytes(key)
	}

	for i, c := range []command.Command{{Grant: &kv.Lease{ID: 1, TTL: 10}}, {Txn: puts}} {
		c.ID = command.ID{Origin: 1, Incarnation: 1, Seq: uint64(i + 1)}
		results, err := store.Apply([]kv.Entry{{Index: c.ID.Seq, Term: 1, Command: c.AppendTo(nil)}}, 0, nil)
		if err != nil || results[0].Err != nil {
			t.Fatalf("apply command %d: results %v, error %v, want no error", i, results, err)
		}
	}
	return d
}

// Values for Revocation.Term. A client's revocation has term 0, and an expiry has the leader's term.
const (
	byClient = 0
	byExpiry = 1
)

// reserve sets the free space so that repairs have room bytes available, and reserves the space to revoke the lease.
func (d *leasedDisk) reserve(term uint64, room int64) (Reservation, error) {
	const flushBound = 32 << 20
	d.volume.free = flushBound + d.Store.Unflushed() + room
	space, err := d.Space.Measure()
	if err != nil {
		return Reservation{}, err
	}

	c := &command.Command{Revoke: &command.Revocation{Term: term, Leases: []int64{1}}}
	return d.ReserveFor(d.t.Context(), c, Cluster{Members: 3, Space: space})
}

// fits reports whether reserve succeeds, and releases the reservation.
func (d *leasedDisk) fits(term uint64, room int64) bool {
	reservation, err := d.reserve(term, room)
	reservation.Release()
	return err == nil
}

// A lease expiry may use as much disk space as a revocation by the root user.
func TestExpiryHasTheRoomOfARevocation(t *testing.T) {
	d := newLeasedDisk(t, 100)

	// The last two rooms put the free space just above 64 MiB, and far above all bounds.
	for _, room := range []int64{0, d.deletion - 1, d.deletion, 33 << 20, 300 << 20} {
		want := room >= d.deletion
		if got := d.fits(byClient, room); got != want {
			t.Errorf("revocation of %d bytes with room for %d: accepted = %t, want %t", d.deletion, room, got, want)
		}
		if got := d.fits(byExpiry, room); got != want {
			t.Errorf("expiry of %d bytes with room for %d: accepted = %t, want %t", d.deletion, room, got, want)
		}
	}
}

// On a full disk, small expiries continue only up to a total of smallDeletion bytes, and the root user can still revoke
// leases afterwards. That allowance starts over each time the disk fills up.
func TestExpiriesLeaveSpaceForRoot(t *testing.T) {
	d := newLeasedDisk(t, 1)
	for range 2 {
		for i := range smallDeletion / d.deletion {
			if !d.fits(byExpiry, 0) {
				t.Fatalf("expiry %d was rejected, want it accepted within the allowance", i)
			}
		}
		if d.fits(byExpiry, 0) {
			t.Fatal("an expiry beyond the allowance was accepted, want it rejected")
		}
		if !d.fits(byClient, 0) {
			t.Fatal("root's revocation was rejected after the expiries, want it accepted")
		}

		// Having space again resets the allowance for the second round.
		if !d.fits(byExpiry, 300<<20) {
			t.Fatal("an expiry on a disk with free space was rejected, want it accepted")
		}
	}
}

// fillWithExpiries reserves as many expiries as fit into room, and checks that one more is rejected as busy.
func (d *leasedDisk) fillWithExpiries(room int64) {
	d.t.Helper()
	for i := range room / d.deletion {
		if _, err := d.reserve(byExpiry, room); err != nil {
			d.t.Fatalf("expiry %d within the room: got %v, want no error", i, err)
		}
	}
	if _, err := d.reserve(byExpiry, room); !errors.Is(err, outcome.ErrBusy) {
		d.t.Fatalf("an expiry beyond the room: got %v, want ErrBusy", err)
	}
}

// fillWithPuts reserves puts of the given size until one is rejected as busy, and returns the number accepted.
func (d *leasedDisk) fillWithPuts(bytes int) int {
	d.t.Helper()
	put := smallPut()
	put.Txn.Success[0].Put.Value = make([]byte, bytes)

	for accepted := range 1000 {
		_, err := d.ReserveFor(d.t.Context(), put, Cluster{Members: 3})
		if errors.Is(err, outcome.ErrBusy) {
			return accepted
		}
		if err != nil {
			d.t.Fatalf("put %d: got %v, want no error or ErrBusy", accepted, err)
		}
	}
	d.t.Fatalf("1000 puts of %d bytes are in flight, want ErrBusy before that", bytes)
	return 0
}

// While space is low, the root user's revocation is accepted even if expiries have reserved all the room.
func TestRevocationByRootDoesNotWaitForExpiries(t *testing.T) {
	d := newLeasedDisk(t, 100)
	const room = 60 << 20 // low on space
	d.fillWithExpiries(room)

	if !d.fits(byClient, room) {
		t.Error("root's revocation was rejected while expiries hold all the room, want it accepted")
	}
}

// The leader decides whether a write may use disk space. A follower must not reject a write just because its own disk
// is full.
func TestFollowerThatIsFullAloneRefusesNoWrite(t *testing.T) {
	d := newLeasedDisk(t, 1)

	// Fill this member's disk.
	if _, err := d.reserve(byClient, 0); err != nil {
		t.Fatal(err)
	}

	put := smallPut()
	if _, err := d.ReserveFor(t.Context(), put, Cluster{Members: 3}); err != nil {
		t.Errorf("put while the other members have space: got %v, want no error", err)
	}

	_, err := d.ReserveFor(t.Context(), put, Cluster{Members: 3, Space: d.Space.State()})
	if !errors.Is(err, outcome.ErrNoSpace) {
		t.Errorf("put while all disks are full: got %v, want ErrNoSpace", err)
	}
}

// Large deletions and puts are counted separately, so expiries that hold all their room do not block a put.
func TestLargeExpiriesDoNotBlockPuts(t *testing.T) {
	d := newLeasedDisk(t, 400) // in a smaller store, measureDeletion does not count the keys
	d.fillWithExpiries(150 << 20)

	if _, err := d.ReserveFor(t.Context(), smallPut(), Cluster{Members: 3}); err != nil {
		t.Errorf("put while expiries hold all their room: got %v, want no error", err)
	}
}

// The same free space is not promised to both a repair and another large deletion.
func TestLargeDeletionsShareTheirRoom(t *testing.T) {
	d := newLeasedDisk(t, 400)
	d.fillWithExpiries(150 << 20)

	// Without authentication, only commands of up to 4 KiB count as repairs. The long range end makes this one larger.
	all := command.DeleteRequest{Key: []byte("0"), End: bytes.Repeat([]byte("9"), 8<<10)}
	deletion := &command.Command{Txn: command.Txn{Success: []command.Op{{Delete: &all}}}}
	if _, err := d.ReserveFor(t.Context(), deletion, Cluster{Members: 3}); !errors.Is(err, outcome.ErrBusy) {
		t.Errorf("a large deletion beside expiries that need all the room: got %v, want ErrBusy", err)
	}
}

// A put is accepted only if it leaves as much room as it takes. Large puts therefore leave room for smaller ones. They
// do not affect expiries, which are counted separately.
func TestLargePutsDoNotBlockSmallPutsOrExpiries(t *testing.T) {
	d := newLeasedDisk(t, 400)

	// Puts get about 40 MiB of this. Each reserves twice its size, for the log and the store, so a large put takes 13
	// MiB.
	const room = 150 << 20
	if !d.fits(byExpiry, room) {
		t.Fatal("a single expiry was rejected, want it accepted")
	}

	if large := d.fillWithPuts(6500 << 10); large < 2 {
		t.Errorf("%d large puts were accepted, want at least 2", large)
	}
	if small := d.fillWithPuts(2 << 20); small == 0 {
		t.Error("no smaller put was accepted after the large puts, want at least 1")
	}
	d.fillWithExpiries(room)
}

func smallPut() *command.Command {
	return &command.Command{Txn: command.Txn{Success: []command.Op{{Put: &command.PutRequest{Key: []byte("k")}}}}}
}

// A member with a large disk limits a deletion if the disks of the others may be small. If their quota may be the cause
// instead, the error says so, and a member that has reached its own quota accepts the deletion.
func TestDeletionWhileOtherMembersAreLowOnSpace(t *testing.T) {
	const (
		accepted   = ""
		aboutQuota = "--quota-backend-bytes, send the deletion to one of them"
		aboutDisks = "(as root), or enlarge the volumes"
	)
	low, out := raft.Space{Low: true}, raft.Space{Low: true, Out: true}

	d := newLeasedDisk(t, 100)
	if !d.fits(byClient, 300<<20) {
		t.Fatal("the revocation was rejected while all members have space, want it accepted")
	}

	for _, c := range []struct {
		name  string
		quota int64
		space raft.Space
		want  string
	}{
		{"no quota", 0, low, aboutQuota},
		{"below the quota", 1 << 30, low, aboutQuota},
		{"at the quota", 1, low, accepted},
		{"below the quota, and other disks are full", 1 << 30, out, aboutDisks},
		{"at the quota, and other disks are full", 1, out, aboutDisks},
	} {
		d.cfg.QuotaBytes = c.quota
		revoke := &command.Command{Revoke: &command.Revocation{Leases: []int64{1}}}
		reservation, err := d.ReserveFor(t.Context(), revoke, Cluster{Members: 3, Space: c.space})
		reservation.Release()
		if (err == nil) != (c.want == accepted) || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: error = %v, want %q", c.name, err, c.want)
		}
	}
}

// A full cluster accepts kube-apiserver's put before a compaction, even if it is out of space. The number of these puts
// is bounded until a compaction has followed.
func TestCompactionAttemptsOfAFullClusterAreBounded(t *testing.T) {
	key := []byte("compact_rev_key")
	attempt := &command.Command{Txn: command.Txn{
		Compares: []command.Compare{{Key: key}},
		Success:  []command.Op{{Put: &command.PutRequest{Key: key, Value: []byte("2")}}},
		Failure:  []command.Op{{Range: &command.RangeRequest{Key: key}}},
	}}
	d := newLeasedDisk(t, 1)
	accepted := func(space raft.Space) (count int) {
		for range 2 * maxCompactionAttempts {
			reservation, err := d.ReserveFor(t.Context(), attempt, Cluster{Members: 3, Space: space})
			reservation.Release()
			if err == nil && space.Accepts(raft.Proposal{Repairs: d.Store.Repairs(attempt)}) {
				count++
			}
		}
		return count
	}

	if got := accepted(raft.Space{}); got != 2*maxCompactionAttempts {
		t.Errorf("%d attempts were accepted while there is space, want all", got)
	}
	if got := accepted(raft.Space{Low: true}); got != maxCompactionAttempts {
		t.Errorf("%d attempts were accepted while space is low, want %d", got, maxCompactionAttempts)
	}

	compaction := command.Command{
		ID:      command.ID{Origin: 2, Incarnation: 1, Seq: 1},
		Compact: &command.Compaction{Revision: d.Store.Revision()},
	}
	entry := kv.Entry{Index: d.Store.Applied().Index + 1, Term: 1, Command: compaction.AppendTo(nil)}
	if _, err := d.Store.Apply([]kv.Entry{entry}, 0, nil); err != nil {
		t.Fatal(err)
	}
	if got := accepted(raft.Space{Low: true, Out: true}); got != maxCompactionAttempts {
		t.Errorf("%d attempts were accepted after a compaction, want %d", got, maxCompactionAttempts)
	}
}
