package storage

import (
	"context"
	"fmt"
	"sync/atomic"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/store/command"
)

// This file keeps commands that are in flight from overfilling the disk. A free-space measurement reflects a command
// only after the command was written, so every command reserves its disk space before it is proposed. That includes
// deletions, because the store writes a history record for every deleted key before a compaction can free anything.
//
// A volume is "low on space" below Space.LowBound, and "out of space" below Space.OutBound. A cluster that is out of
// space accepts only repairs: commands that add no data and come from the root user, the operator or the leader (see
// kv.Store.Repairs). A lease expiry is an example. The last Space.FlushBound bytes are left for the store's own files.

const (
	// Commands up to smallCommand bytes, and deletions that write up to smallDeletion bytes, skip the free-space check.
	// Data can therefore always be deleted in small batches, as long as the cluster accepts the command at all. A small
	// command fits into the short segments that the log uses on a full disk.
	smallCommand  = 48 << 10
	smallDeletion = 256 << 10
	// Deleting all keys writes at most maxDeletionGrowth times the store's size. The factor is large because the
	// store's tables omit the prefix that a key shares with the previous key, in up to 15 of 16 rows, whereas the
	// history records contain full keys.
	maxDeletionGrowth = 64
)

// Cluster holds the information about the cluster that ReserveFor needs.
type Cluster struct {
	// Members is the number of members. They all propose commands concurrently, so they share the free space.
	Members int
	// Space is the disk space state of the whole cluster, as decided by the leader.
	Space raft.Space
}

// Reservation is the disk space set aside for a command in flight. The zero value holds no space.
type Reservation struct {
	counter *atomic.Int64
	bytes   int64
}

// Release returns the reserved space. Call it exactly once, when the command's outcome is known.
func (r Reservation) Release() {
	if r.counter != nil {
		r.counter.Add(-r.bytes)
	}
}

// ReserveFor reserves the disk space that c needs in the log and the store.
//
// Each command has a "room", which is the part of the free space that it may use. The command is admitted if its room
// holds the sum of:
//   - its own size,
//   - the reservations of the other commands in flight, and
//   - a headroom, which large commands must leave for smaller commands.
//
// A command is also admitted if no other reservation exists, or if mayExceedRoom exempts it. There are two counters of
// reserved bytes, for large deletions and for all other commands, so that neither kind can starve the other.
//
// For example, with three members, 160 MiB free, an OutBound of 64 MiB and a FlushBound of 32 MiB:
//
//	command                            counted in   room                      headroom
//	repair deleting ranges or leases   deletions    160 - 32 = 128 MiB        none
//	any other large deletion           deletions    (160 - 64) / 3 = 32 MiB   its own size
//	any other command                  commands     (160 - 64) / 3 = 32 MiB   its own size
//
// The error matches outcome.ErrBusy if other commands have reserved the space, and outcome.ErrNoSpace if the command
// would not fit even on its own. In the latter case, the error for a deletion of ranges or leases is an
// *outcome.DeletionError. Other errors come from the store or from ctx.
func (d *Disk) ReserveFor(ctx context.Context, c *command.Command, cluster Cluster) (Reservation, error) {
	// The leader learns of a reached quota only a moment later, in which a fast client could write far beyond it.
	if d.QuotaReached() && c.NeedsSpace() {
		return Reservation{}, outcome.ErrNoSpace
	}

	isFull := cluster.Space.Low || d.QuotaReached()
	if isFull && c.BeginsCompaction() && !d.compactionAttempts.allow(d.Store.Compacted()) {
		return Reservation{}, outcome.ErrNoSpace
	}

	need, err := d.measureDemand(ctx, c, cluster)
	if err != nil {
		return Reservation{}, err
	}

	// All large deletions share one counter. Each may need most of the free space, which must not be promised twice.
	r := Reservation{counter: &d.Space.reservedByCommands, bytes: need.commandBytes + need.deletionBytes}
	if need.deletionBytes > smallDeletion || need.isRepairingDeletion {
		r.counter = &d.Space.reservedByDeletions
	}

	// The headroom ensures that large commands leave room for smaller ones. A repair that deletes keys may take all of
	// its room, because deleting is the way out of a full disk.
	headroom := r.bytes
	if need.isRepairingDeletion {
		headroom = 0
	}

	// Add the bytes before checking them. Otherwise two concurrent commands could both take the last free space.
	others := r.counter.Add(r.bytes) - r.bytes
	isAlone := others == 0 // measureDemand has already decided about a command on its own
	fits := isAlone || others+r.bytes+headroom <= need.room
	if !fits && !d.mayExceedRoom(c, need, cluster) {
		r.Release()
		if cluster.Space.Low && c.NeedsSpace() {
			// The leader would reject this command too, so ErrBusy would only invite a useless retry.
			return Reservation{}, outcome.ErrNoSpace
		}
		return Reservation{}, fmt.Errorf("commands in progress have reserved %d bytes of disk space: %w",
			others, outcome.ErrBusy)
	}

	// Charge the expiry to the allowance that all expiries share while the cluster is out of space (see
	// measureDeletion).
	if c.IsExpiry() && cluster.Space.Out {
		d.Space.expired.Add(need.deletionBytes)
	}
	return r, nil
}

// demand describes how much disk space a command needs, and how much is available to it.
type demand struct {
	commandBytes  int64 // for the command itself, in the log and the store
	deletionBytes int64 // for the history records of the keys in the ranges or leases that it deletes
	room          int64 // what this command and the others in its counter may reserve together

	isRepair            bool
	isRepairingDeletion bool // a repair that deletes ranges or leases
}

// measureDemand computes the demand of c. It returns an error if c would not fit even with no other command in flight.
// As a side effect, it resets the allowance for lease expiries if the cluster has space.
func (d *Disk) measureDemand(ctx context.Context, c *command.Command, cluster Cluster) (demand, error) {
	isRepair := d.Store.Repairs(c)
	commandBytes, deletesMany := c.DiskBytes() // deletesMany: c deletes ranges or leases

	// Every command starts with the room of an ordinary command, even a repair. Only a repair that deletes ranges or
	// leases gets the larger room, from measureDeletion below.
	const asRepair = false
	need := demand{
		commandBytes:        commandBytes,
		room:                d.room(d.Space.Free(), asRepair, cluster),
		isRepair:            isRepair,
		isRepairingDeletion: isRepair && deletesMany,
	}

	// Reject a command that is too large for its room even on its own. A command that adds data (Grows) is not checked
	// here, because the leader rejects it when space is low.
	if commandBytes > max(need.room, smallCommand) && !c.Grows() {
		return demand{}, outcome.ErrNoSpace
	}

	// Space.expired sums up the bytes that lease expiries have written while the cluster is out of space (see
	// measureDeletion). Reset it whenever the cluster has space.
	if !cluster.Space.Out {
		d.Space.expired.Store(0)
	}

	var err error
	if deletesMany {
		need.deletionBytes, need.room, err = d.measureDeletion(ctx, c, isRepair, cluster)
	}
	return need, err
}

// mayExceedRoom reports whether c is admitted regardless of what other commands have reserved. cluster.Space is the
// leader's decision for the whole cluster, and d.Space is this member's own disk:
//
//	low on space       admitted
//	the cluster        small repairs, except lease expiries
//	only this member   every command
//	neither            no command
func (d *Disk) mayExceedRoom(c *command.Command, need demand, cluster Cluster) bool {
	if cluster.Space.Low {
		// The root user must always be able to free space. Lease expiries are repairs too, but they are not exempt,
		// because any user can cause many of them.
		return need.isRepair && need.commandBytes <= smallCommand && !c.IsExpiry()
	}

	// If only this follower is low on space, rejecting the command would not help, because the follower replicates the
	// writes of all other members anyway.
	return d.Space.State().Low
}

// room returns how many of the free bytes this member's commands may reserve. Repairs may use everything above
// FlushBound. Other commands get this member's equal share of the space above OutBound.
func (d *Disk) room(free int64, isRepair bool, cluster Cluster) int64 {
	room := free - d.Space.FlushBound()
	if !isRepair {
		room = free - d.Space.OutBound()
	}

	// The other members must apply the command too. If their disks are smaller, this member's free space says nothing
	// about theirs. They hold the same store, so estimate their volumes as the store's size, and allow a sixteenth of
	// that, which is their OutBound.
	if d.othersMayHaveSmallerDisks(cluster) {
		room = min(room, d.Store.Size()/16)
	}

	if isRepair {
		return room
	}
	return room / int64(max(cluster.Members, 1))
}

// othersMayHaveSmallerDisks reports whether the cluster lacks space for a reason that this member does not share.
//
// To a follower, a smaller quota on the leader looks the same, because the leader announces it as low space. It must be
// treated as a small disk, which a large deletion could fill beyond repair. This member's own quota explains why the
// cluster is low on space, but never why it is out of space.
func (d *Disk) othersMayHaveSmallerDisks(cluster Cluster) bool {
	if cluster.Space.Out {
		return !d.Space.State().Low
	}
	return cluster.Space.Low && !d.Space.State().Low && !d.QuotaReached()
}

// measureDeletion returns the number of bytes that c writes to delete its ranges or leases, and the room available to
// it. It returns the same errors as ReserveFor.
func (d *Disk) measureDeletion(
	ctx context.Context,
	c *command.Command,
	isRepair bool,
	cluster Cluster,
) (bytes, room int64, err error) {
	// Read the free space again and subtract unflushed data, because earlier deletions may have been applied since the
	// last measurement.
	stored, unflushed := d.Store.Size(), d.Store.Unflushed()
	free, _, err := d.Space.readFree()
	if err != nil {
		free = d.Space.Free() // the periodic measurement reports the error
	}

	room = d.room(free-unflushed, isRepair, cluster)

	// Skip counting the keys if even deleting the whole store would fit.
	if room/maxDeletionGrowth > stored+unflushed {
		return 0, room, nil
	}

	// An expiry is not followed by a compaction, so it frees no space. While the cluster is out of space, all expiries
	// therefore share the limit of a single deletion. Otherwise a thousand small expiries would use up the space that
	// the root user needs for a compaction.
	limit := max(room, smallDeletion)
	if c.IsExpiry() {
		limit = max(limit-d.Space.expired.Load(), 0)
	}

	bytes, keys, err := d.Store.DeletionBytes(ctx, c, limit)
	if err == nil && bytes > limit {
		mayBeQuota := d.othersMayHaveSmallerDisks(cluster) && !cluster.Space.Out
		err = &outcome.DeletionError{Keys: keys, MayBeQuota: mayBeQuota}
	}
	return bytes, room, err
}
