// Package storage opens, checks and repairs a member's log and store, and watches the free space of their volume. Both
// the member and the simulator use it.
//
// # Opening
//
// The store opens first, then the log. The log may lack entries that the store holds durably. If the store cannot be
// opened or is marked as damaged, and the log is intact, the store is quarantined and an empty one replaces it. The new
// store gets its state from the log, or from a peer's snapshot if the log was compacted. The quarantined store is
// deleted when the new one has caught up, and can be exported until then. Any other damage is an error: the member must
// be replaced.
//
// The only member of a cluster has no peer. Unless its log is whole, its store stays in place, and the start fails.
//
// A store is marked if it cannot apply the next entry, if its state differs from the majority's, or if package repair
// has found a source for a new one. Other damage leaves it in use.
//
// The store opens first because its position decides which damage of the log matters. Take a log with the entries 11 to
// 20, of which 15 is lost (see package wal):
//
//	store at  result
//	17        the log is cut at 17, and needs no repair
//	12        the member applies up to 14, and requests 15 from a peer
//	8         nothing holds 9 and 10: the store is quarantined, and an empty one waits for a snapshot
//
// Invariants after Open (Disk.CheckInvariants):
//
//  1. The store is empty, or reaches the start of the log. Otherwise it would skip entries.
//  2. Every lost entry comes after the position of the store.
//  3. The committed commands that are in memory take at most Config.KeepBytes, however long or damaged the log is.
//
// # Disk space
//
// The end of the free space is a reserve. The figures are the defaults, as parts of the volume:
//
//	below  3/16         the log gives up the entries that it keeps for other members (Disk.LogRoom)
//	below  1/8    low   commands that add data are refused. The log keeps two segments, and the store reclaims the
//	                    space of purged history at once
//	below  1/16   out   only commands that repair the cluster are accepted (kv.Store.Repairs)
//	below  3/64         the log allocates only short segments, so that the flush fits that lets it shrink
//	below  1/32         large flushes of the store wait, so that the compactions fit that let it shrink
//	below  1/256        all tables wait. The rest is for Pebble's manifest and for a start
//
// Space measures, and the leader decides for the cluster (raft.Space). A measurement shows a command only after it was
// written, and a deletion writes history for every key before a compaction can free anything. So each command first
// reserves the space that it needs (Disk.ReserveFor).
//
// # Copies
//
// A data directory, a volume or a snapshot of one can be copied, and the copy can be started while the original runs.
// A copy must not take part in the original's cluster, whether the original runs or not: both would vote with one
// identity. So the directory records where its member runs (datadir.Home): the peer address, and the place of the
// directory in its file system. A start at another address is rejected, unless one of these shows that the directory
// was moved:
//
//   - The directory is at the same place. Under an operator this does not count: addresses are names there, which do
//     not change, and the snapshot of a volume keeps the place.
//   - The membership on disk has the new address already (etcdctl member update).
//   - The user confirms it (--moved).
//
// A copy of a whole machine passes this check, and so does a directory that is started with the address of the
// original. While the original runs, its peers reject such a copy (see package transport). Package newcluster makes a
// copy the only member of a cluster of its own.
package storage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-logr/logr"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/invariants"
	"raftsman.dev/node/metrics"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/replica"
	"raftsman.dev/node/store/kv"
)

// Config configures a Disk.
type Config struct {
	// Dir is the data directory. The caller has opened it, and closes it after the Disk.
	Dir *datadir.Dir
	FS  vfs.FS
	// Path is the data directory's path.
	Path string
	// Home is where the member runs now.
	Home datadir.Home
	// Managed says that an operator manages the member.
	Managed bool
	// Moved says that the user has confirmed a move to another address.
	Moved bool
	// DiscardStore deletes the store, to make room for a peer's snapshot. A quorum of other members must have confirmed
	// a moment ago that it holds a newer state.
	DiscardStore bool
	// Program is the name of this program in commands that errors recommend.
	Program string
	// Bounds are the free space at which the volume counts as low on space and as out of space.
	Bounds Bounds
	// SegmentBytes is the size of the log's segments; 0 derives it from the size of the volume.
	SegmentBytes int64
	// KeepBytes is how many bytes of the newest entries the log keeps in memory when it opens.
	KeepBytes int
	// Clock times the syncs of the log for the metrics. It may be nil.
	Clock metrics.Clock
	// OpenStore opens the store in a directory. In an empty directory it creates a new one.
	OpenStore func(dir string, s *Space) (*kv.Store, error)
	// Quarantined is called after a damaged store was quarantined, before a new one opens in its place.
	Quarantined func(reason error)
	Logger      logr.Logger
}

// Disk is a member's open log and store.
type Disk struct {
	Log   *wal.Log
	Store *kv.Store
	Space *Space

	cfg Config
	// quarantined says that the data directory still holds a quarantined store. It is deleted once the new store has
	// applied catchUpIndex. Only the goroutine that calls Recovered uses both fields.
	quarantined  bool
	catchUpIndex raft.Index
}

// IsUnusable reports whether an error of a start means that the data directory is damaged or a copy.
func IsUnusable(err error) bool {
	causes := []error{
		datadir.ErrCopy, datadir.ErrCorrupt, wal.ErrCorrupt, wal.ErrMissing, kv.ErrCorrupt, raft.ErrMalformed,
	}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// Open opens log and store. The error matches datadir.ErrCopy if the directory is a copy, and wal.ErrCorrupt,
// wal.ErrMissing or kv.ErrCorrupt if data is damaged that the member cannot rebuild. After an error only cfg.Dir is
// open.
func Open(cfg Config) (*Disk, raft.Restored, error) {
	d := &Disk{cfg: cfg, Space: NewSpace(cfg)}
	if _, err := d.Space.Measure(); err != nil {
		return nil, raft.Restored{}, err
	}

	// A start writes a few small files. The log allocates its next segment again if there is space.
	if d.Space.State().Out {
		if err := wal.RemoveSpare(cfg.FS, cfg.Dir.Log()); err != nil {
			return nil, raft.Restored{}, fmt.Errorf("free disk space for the start: %w", err)
		}
	}

	restored, err := d.openUnlessCopy()
	if err != nil {
		return nil, raft.Restored{}, errors.Join(err, d.Close())
	}
	if cfg.DiscardStore {
		if err := d.discardStore(restored.LogStart.Position.Index); err != nil {
			return nil, raft.Restored{}, errors.Join(fmt.Errorf("delete the outdated store: %w", err), d.Close())
		}
		cfg.DiscardStore = false
		return Open(cfg)
	}
	if err := cfg.Dir.PersistIncarnation(); err != nil {
		return nil, raft.Restored{}, errors.Join(err, d.Close())
	}

	invariants.Check(func() error { return d.CheckInvariants(restored) })
	return d, restored, nil
}

// Close closes store and log. It does not flush the store, because the log holds the entries that are not flushed. It
// returns the errors of both.
func (d *Disk) Close() error {
	var errs []error
	if d.Store != nil {
		errs = append(errs, d.Store.Close())
	}
	if d.Log != nil {
		errs = append(errs, d.Log.Close())
	}
	return errors.Join(errs...)
}

// openStoreAndLog opens the store and then the log, and replaces a damaged store.
func (d *Disk) openStoreAndLog() (raft.Restored, error) {
	damage := d.openStore()
	if damage != nil && !errors.Is(damage, kv.ErrCorrupt) {
		return raft.Restored{}, damage
	}

	covered, err := CoveredBy(d.Store)
	if err != nil {
		return raft.Restored{}, err
	}

	log, restored, err := wal.Open(d.cfg.FS, d.cfg.Dir.Log(), wal.Options{
		Create:       d.cfg.Dir.Identity().Cluster == 0,
		Salt:         d.cfg.Dir.LogSalt(),
		Covered:      covered,
		SegmentBytes: cmp.Or(d.cfg.SegmentBytes, SegmentBytes(d.Space.Size())),
		LeaveBytes:   d.Space.OutBound() * 3 / 4,
		KeepBytes:    d.cfg.KeepBytes,
		Clock:        d.cfg.Clock,
	})
	if err != nil {
		return raft.Restored{}, errors.Join(fmt.Errorf("log of data directory %s: %w", d.cfg.Path, err), damage)
	}

	d.Log = log
	if torn := log.Stats().TornBytes; torn > 0 {
		d.cfg.Logger.Info("dropped an incomplete write at the end of the log: this is normal after a crash or "+
			"a power loss; otherwise check the disk",
			"bytes", torn, "index", uint64(restored.Last().Index))
	}

	if damage == nil {
		damage = d.checkStoreReachesLog(restored)
	}
	if damage != nil && d.isAlone(restored) && !IsWhole(restored) {
		return raft.Restored{}, fmt.Errorf("the cluster has no other member to rebuild the store from: %w", damage)
	}
	if damage != nil {
		if err := d.replaceStore(damage); err != nil {
			return raft.Restored{}, err
		}
	}

	d.quarantined, err = d.cfg.Dir.HasQuarantinedStore()
	return restored, err
}

// checkStoreReachesLog returns an error that matches kv.ErrCorrupt if the store ends before the log begins. An empty
// store may: it waits for a snapshot.
func (d *Disk) checkStoreReachesLog(restored raft.Restored) error {
	applied := d.Store.Applied()
	if applied.Index > 0 && applied.Index < uint64(restored.LogStart.Position.Index) {
		return replica.StoreBehindLog(restored.LogStart, applied)
	}
	return nil
}

// CoveredBy returns the position up to which the log need not hold entries, because a newly opened store holds them.
// Everything in such a store is durable. It returns the zero LogStart if the store is empty or nil. Errors as for
// replica.LogStartOf.
func CoveredBy(store *kv.Store) (raft.LogStart, error) {
	if store == nil || store.Applied().Index == 0 {
		return raft.LogStart{}, nil
	}
	return replica.LogStartOf(store.Applied())
}

// openStore opens the store. It returns an error that matches kv.ErrCorrupt if the store is marked as damaged.
func (d *Disk) openStore() error {
	reason, err := d.cfg.Dir.StoreDamage()
	if err != nil {
		return err
	}
	if reason != "" {
		return fmt.Errorf("store of data directory %s: %s: %w", d.cfg.Path, reason, kv.ErrCorrupt)
	}
	d.Store, err = d.cfg.OpenStore(d.cfg.Dir.Store(), d.Space)
	return err
}

// replaceStore quarantines the damaged store and opens an empty one.
func (d *Disk) replaceStore(damage error) error {
	if d.Store != nil {
		// The store is no longer needed, and closing a damaged store may fail.
		_ = d.Store.Close()
		d.Store = nil
	}
	if err := d.cfg.Dir.QuarantineStore(); err != nil {
		return err
	}
	if d.cfg.Quarantined != nil {
		d.cfg.Quarantined(damage)
	}

	return d.openStore()
}

// SetCatchUpIndex sets the index up to which a new store must have applied the log before the quarantined one is
// deleted: the commit index that the member knew when it started.
func (d *Disk) SetCatchUpIndex(index raft.Index) { d.catchUpIndex = index }

// Recovered reports, once, that the new store has caught up. The caller must then call DeleteQuarantined.
func (d *Disk) Recovered(applied raft.Index, rebuilding bool) bool {
	if !d.quarantined || rebuilding || applied < d.catchUpIndex {
		return false
	}
	d.quarantined = false
	return true
}

// DeleteQuarantined deletes the quarantined store. After an error the next start deletes it.
func (d *Disk) DeleteQuarantined() error { return d.cfg.Dir.DeleteQuarantinedStore() }

// RecordDamage returns the error with which the member must stop after a failure of its storage. If err reports a
// damaged store, RecordDamage first records that in the data directory, so that the next start does not use it. It
// is safe for concurrent use.
func RecordDamage(dir *datadir.Dir, err error) error {
	if !errors.Is(err, kv.ErrCorrupt) {
		return err
	}
	markErr := dir.MarkStoreDamaged(err.Error())
	err = fmt.Errorf("%w; the next start replaces the store if the log or another member can rebuild it", err)
	return errors.Join(err, markErr)
}

// RecordDivergence records that the store's state differs from the majority's, so that the next start replaces the
// store. It returns the recorded reason, and an error if it cannot record it.
func RecordDivergence(dir *datadir.Dir, d raft.Divergence) (reason, err error) {
	reason = fmt.Errorf("the state at index %d has the checksum %08x, but %08x"+divergenceSuffix,
		d.Index, d.Own, d.Majority)
	return reason, dir.MarkStoreDamaged(reason.Error())
}

// divergenceSuffix is stored in data directories, so it must not change.
const divergenceSuffix = " on the majority of members"

// IsDivergence reports whether the reason in a store's damage mark comes from RecordDivergence.
func IsDivergence(reason string) bool { return strings.HasSuffix(reason, divergenceSuffix) }
