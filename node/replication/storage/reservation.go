package storage

import (
	"context"
	"fmt"
	"sync/atomic"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
)

const (
	// smallCommand and smallDeletion are the bytes that a command, and the keys that it deletes, may need whatever is
	// free. So data can be deleted in small batches as long as the cluster accepts the command at all. A small command
	// fits into a short segment of the log.
	smallCommand  = 48 << 10
	smallDeletion = 256 << 10
	// maxDeletionGrowth bounds how many times the store's size a deletion of all keys writes. The store's tables omit
	// the prefix that a key shares with the previous one, in up to 15 of 16 rows, but its history does not.
	maxDeletionGrowth = 64
)

// Cluster is what ReserveFor must know about the cluster.
type Cluster struct {
	// Members is the number of members, all of which propose commands at the same time.
	Members int
	Space   raft.Space
}

// Reservation is the disk space that a command in flight holds. The zero value holds none.
type Reservation struct {
	counter *atomic.Int64
	bytes   int64
}

// Release ends the reservation. Call it once, when the command has its outcome.
func (r Reservation) Release() {
	if r.counter != nil {
		r.counter.Add(-r.bytes)
	}
}

// ReserveFor reserves the disk space that a command needs in log and store.
//
// A volume is low on space below Space.LowBound, and out of space below Space.OutBound. Then the cluster accepts only
// repairs: commands of the user root, the operator or the leader that do not add data (kv.Store.Repairs). The last
// part, Space.FlushBound, is left to the store's own files.
//
// Two counters hold the bytes of the commands in flight, so that deletions and puts cannot keep each other out. With
// three members, 160 MiB free, an OutBound of 64 MiB and a FlushBound of 32 MiB:
//
//	command                        counter     room                          headroom
//	a repair that deletes ranges   deletions   all space above FlushBound:   none
//	or leases, such as an expiry               160 - 32 = 128 MiB
//	any other large deletion       deletions   this member's part of the     its size again, so that large commands
//	all other commands             commands    space above OutBound:         let small ones in
//	                                           (160 - 64) / 3 = 32 MiB
//
// The rule: a command and its headroom must fit into what the other commands of its counter leave of the room. A
// command that is alone has nothing to wait for, and neverWaits names the commands that are exempt.
//
// The error matches outcome.ErrBusy if other commands hold the space, and outcome.ErrNoSpace if the command does not
// fit on its own; for a deletion of ranges or leases it is an *outcome.DeletionError. Other errors are the store's or
// the context's.
func (d *Disk) ReserveFor(ctx context.Context, c *command.Command, cluster Cluster) (Reservation, error) {
	repairs := d.Store.Repairs(c)
	ownBytes, deletesMany := c.DiskBytes()
	room := d.room(d.Space.Free(), false, cluster)

	// A leader that is low on space refuses commands that add data. It accepts others, so their size is checked here.
	if ownBytes > max(room, smallCommand) && !c.Grows() {
		return Reservation{}, outcome.ErrNoSpace
	}

	if !cluster.Space.Out {
		d.Space.expired.Store(0)
	}

	var deletion int64
	if deletesMany {
		var err error
		deletion, room, err = d.measureDeletion(ctx, c, repairs, cluster)
		if err != nil {
			return Reservation{}, err
		}
	}

	r := Reservation{counter: &d.Space.reservedByCommands, bytes: ownBytes + deletion}
	headroom := r.bytes
	if repairs && deletesMany {
		headroom = 0
	}

	// All large deletions share a counter. Each may need most of the free space, which must not be promised twice.
	if deletion > smallDeletion || (repairs && deletesMany) {
		r.counter = &d.Space.reservedByDeletions
	}

	// The bytes are added before they are checked. Otherwise two concurrent commands could both take the last room.
	others := r.counter.Add(r.bytes) - r.bytes
	fits := others == 0 || others+r.bytes+headroom <= room
	if !fits && !d.neverWaits(c, repairs && ownBytes <= smallCommand, cluster) {
		r.Release()
		if cluster.Space.Low && c.Grows() { // the leader would refuse it too, so "busy" would invite a useless retry
			return Reservation{}, outcome.ErrNoSpace
		}
		return Reservation{}, fmt.Errorf("commands in progress have reserved %d bytes of disk space: %w",
			others, outcome.ErrBusy)
	}

	if c.IsExpiry() && cluster.Space.Out {
		d.Space.expired.Add(deletion)
	}
	return r, nil
}

// neverWaits reports whether a command proceeds whatever the other commands have reserved.
func (d *Disk) neverWaits(c *command.Command, isSmallRepair bool, cluster Cluster) bool {
	if cluster.Space.Low {
		// Nothing may keep root from freeing space. Expiries are repairs too, but any user can cause many of them.
		return isSmallRepair && !c.IsExpiry()
	}

	// A follower that is low on space alone gains nothing by a refusal: it receives the writes of all other members.
	return d.Space.State().Low
}

// room returns how many of the free bytes the commands of one kind may reserve on this member.
func (d *Disk) room(free int64, repairs bool, cluster Cluster) int64 {
	room := free - d.Space.FlushBound()
	if !repairs {
		room = free - d.Space.OutBound()
	}

	// The disks that are low are smaller than this one. They hold the same store, so their size is about the
	// store's, and their OutBound about a sixteenth of it.
	if cluster.Space.Low && !d.Space.State().Low {
		room = min(room, d.Store.Size()/16)
	}

	if repairs {
		return room
	}
	return room / int64(max(cluster.Members, 1))
}

// measureDeletion returns the bytes that a command writes to delete its ranges or leases, and the room for it. Errors
// as for ReserveFor.
func (d *Disk) measureDeletion(
	ctx context.Context,
	c *command.Command,
	repairs bool,
	cluster Cluster,
) (bytes, room int64, err error) {
	// Earlier deletions may have been applied since the last measurement, and may not be flushed yet.
	stored, unflushed := d.Store.Size(), d.Store.Unflushed()
	free, _, err := d.Space.readFree()
	if err != nil {
		free = d.Space.Free() // the periodic measurement reports the error
	}

	room = d.room(free-unflushed, repairs, cluster)

	// The keys are not counted if even a deletion of the whole store would fit.
	if room/maxDeletionGrowth > stored+unflushed {
		return 0, room, nil
	}

	// No compaction follows an expiry. So all expiries since the cluster is out of space share the limit of one
	// deletion. Otherwise a thousand small expiries would take the space that root needs for a compaction.
	limit := max(room, smallDeletion)
	if c.IsExpiry() {
		limit = max(limit-d.Space.expired.Load(), 0)
	}

	bytes, keys, err := d.Store.DeletionBytes(ctx, c, limit)
	if err == nil && bytes > limit {
		err = &outcome.DeletionError{Keys: keys}
	}
	return bytes, room, err
}
