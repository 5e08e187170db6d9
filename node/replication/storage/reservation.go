package storage

import (
	"context"
	"fmt"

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

// ReserveFor reserves the disk space that a command needs in log and store. The caller passes the returned bytes to
// Release once the command has its outcome.
//
// Commands share this member's part of the space above OutBound. Each gets at most half of what is left, so that large
// commands cannot keep small ones out. Commands that repair the cluster never wait for others while space is low, and
// their deletions may use all space above FlushBound.
//
// The expiry of leases has the room of a repair. But any user can cause many expiries, and no compaction follows them.
// So they must fit together: those in flight, and all since the cluster is out of space. Otherwise a thousand small
// expiries would take the space that root needs for a compaction.
//
// The error matches outcome.ErrBusy if other commands hold the space, and outcome.ErrNoSpace if the command does not
// fit on its own; for a deletion of ranges or leases it is an *outcome.DeletionError. Other errors are the store's or
// the context's.
func (d *Disk) ReserveFor(ctx context.Context, c *command.Command, cluster Cluster) (bytes int64, err error) {
	repairs := d.Store.Repairs(c)
	bytes, deletesMany := c.DiskBytes()
	commonRoom := d.room(d.Space.Free(), false, cluster)
	room := commonRoom

	// Whether data may be added is the leader's decision.
	if bytes > max(room, smallCommand) && !c.Grows() {
		return 0, outcome.ErrNoSpace
	}
	preferred := repairs && cluster.Space.Low && bytes <= smallCommand

	if !cluster.Space.Out {
		d.Space.expired.Store(0)
	}

	var deletion int64
	if deletesMany {
		deletion, room, err = d.measureDeletion(ctx, c, repairs, cluster)
		if err != nil {
			return 0, err
		}
		bytes += deletion
	}

	// A large repair has more room than other commands, and must not keep them out. So its room is scaled to half of
	// theirs: where puts have 18 MB, a deletion of 60 out of 90 MB counts as 6 out of 9 MB.
	if repairs && deletion > smallDeletion {
		half := max(commonRoom/2, smallDeletion)
		bytes = int64(float64(bytes) / float64(room) * float64(half))
		room = half
	}

	others := d.Space.reserved.Add(bytes) - bytes
	if c.IsExpiry() {
		preferred = bytes <= room-others
	}

	// A follower that is low on space alone gains nothing by a refusal: it receives the writes of all other members.
	isLowAlone := d.Space.State().Low && !cluster.Space.Low
	if others > 0 && bytes > (room-others)/2 && !preferred && !isLowAlone {
		d.Release(bytes)
		if cluster.Space.Low && c.Grows() { // the leader would refuse it too, so "busy" would invite a useless retry
			return 0, outcome.ErrNoSpace
		}
		return 0, fmt.Errorf("commands in progress have reserved %d bytes of disk space: %w", others, outcome.ErrBusy)
	}

	if c.IsExpiry() && cluster.Space.Out {
		d.Space.expired.Add(deletion)
	}
	return bytes, nil
}

// Release ends a reservation.
func (d *Disk) Release(bytes int64) { d.Space.reserved.Add(-bytes) }

// room returns how many of the free bytes the commands of one kind may reserve on this member.
func (d *Disk) room(free int64, repairs bool, cluster Cluster) int64 {
	room := free - d.Space.FlushBound()
	if !repairs {
		room = free - d.Space.OutBound()
	}

	// The disks that are low are smaller than this one. They hold the same store, which tells the size of their
	// reserve.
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
	if room/maxDeletionGrowth > stored+unflushed {
		return 0, room, nil
	}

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
