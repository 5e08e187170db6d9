// Package storage opens, checks and repairs a member's write-ahead log and store, and monitors the free space on their
// volume. Both the real member and the simulator use it.
//
// # Opening
//
// The store is opened first, and then the log. The log may lack entries that are already durable in the store. If the
// store cannot be opened or is marked as damaged, and the log is intact, the store is quarantined (moved aside) and
// replaced by an empty store. The new store is rebuilt from the log, or from a peer's snapshot if the log was
// compacted. The quarantined store can be exported until the new store has caught up, and is then deleted. Any other
// damage is an error, and the member must be replaced.
//
// The only member of a cluster has no peer to rebuild from. Unless its log is complete from index 1, its damaged store
// stays in place and the start fails.
//
// A store is marked as damaged if it cannot apply the next entry, if its state differs from the majority's, or if
// package repair has found a source from which to rebuild it. A store with other damage stays in use.
//
// The store is opened first because its applied index decides which damage in the log matters. For example, take a log
// with entries 11 to 20, in which entry 15 is lost, meaning unreadable (see package wal):
//
//	store at  result
//	17        the log is compacted up to 17, and needs no repair
//	12        the member applies up to 14, and requests 15 from a peer
//	8         entries 9 and 10 are missing: the store is quarantined, and an empty store waits for a snapshot
//
// Invariants after Open (see Disk.CheckInvariants):
//
//  1. The store is empty, or it reaches the start of the log. Otherwise it would skip entries.
//  2. Every lost entry comes after the store's applied index.
//  3. The committed commands held in memory take at most Config.KeepBytes, however long or damaged the log is.
//
// # Disk space
//
// As the volume fills up, the member restricts itself in steps, so that it can always recover. The default thresholds
// are these fractions of the volume, up to a volume of 4 GiB (see Bounds):
//
//	free space   state  effect
//	below 3/16          the log drops the entries that it retains for other members (Disk.LogRoom)
//	below 1/8    low    commands that add data are rejected. The log keeps two segments, and the store immediately
//	                    reclaims the space of purged history
//	below 1/16   out    only commands that repair the cluster are accepted (kv.Store.Repairs)
//	below 3/64          the log allocates only short segments, leaving room for the flush that lets it shrink
//	below 1/32          large store flushes wait, leaving room for the compactions that shrink the store
//	below 1/256         all table writes wait. The rest is for Pebble's manifest and for a restart
//
// Each member measures its own volume (Space), and the leader decides the state of the cluster (raft.Space). A
// measurement reflects a command only after the command was written, and a deletion writes history for every key before
// a compaction can free anything. Each command therefore first reserves the space that it needs (Disk.ReserveFor).
//
// An optional quota makes a member count as low on space before its volume is (quota.go).
//
// # Copies
//
// A data directory, a volume or a volume snapshot can be copied, and the copy can be started while the original runs. A
// copy must never take part in the original's cluster, whether or not the original is running, because both would vote
// with the same identity. The directory therefore records where its member runs (datadir.Home): the peer address, and
// the directory's identity in its file system. A start at another address is rejected, unless one of the following
// shows that the directory was moved rather than copied:
//
//   - The directory has the same file system identity. This does not count under an operator, where addresses are
//     stable DNS names and a volume snapshot preserves the identity.
//   - The membership on disk already has the new address (etcdctl member update).
//   - The user confirms the move (--moved).
//
// A copy of a whole machine passes this check, and so does a copy that is started with the original's address. While
// the original runs, its peers reject such a copy (see package transport). Package newcluster turns a copy into the
// only member of a new cluster.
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
	// Dir is the data directory. The caller opens it, and closes it after closing the Disk.
	Dir *datadir.Dir
	FS  vfs.FS
	// Path is the data directory's path.
	Path string
	// Home is the member's current address and directory identity.
	Home datadir.Home
	// Managed is true if an operator manages the member.
	Managed bool
	// Moved is true if the user has confirmed a move to another address.
	Moved bool
	// DiscardStore deletes the store to make room for a peer's snapshot. Set it only right after a quorum of other
	// members has confirmed that they hold a newer state.
	DiscardStore bool
	// Program is the name of this program, for the commands that error messages recommend.
	Program string
	// Bounds are the thresholds at which the volume counts as low on space and as out of space.
	Bounds Bounds
	// QuotaBytes is the storage quota, if it is positive; see quota.go. OpenStore must then set kv.Options.MeasureData.
	QuotaBytes int64
	// SegmentBytes is the log segment size. If 0, it is derived from the volume size.
	SegmentBytes int64
	// KeepBytes is how many bytes of the newest entries the log keeps in memory when it opens.
	KeepBytes int
	// Clock measures the log's sync latency for the metrics. It may be nil.
	Clock metrics.Clock
	// OpenStore opens the store in dir, or creates a new store if dir is empty.
	OpenStore func(dir string, s *Space) (*kv.Store, error)
	// Quarantined is called after a damaged store was moved aside, and before a new store is opened in its place.
	Quarantined func(reason error)
	Logger      logr.Logger
}

// Disk is a member's open log and store.
type Disk struct {
	Log   *wal.Log
	Store *kv.Store
	Space *Space

	cfg                Config
	compactionAttempts compactionAttempts
	// quarantined is true while the data directory still holds a quarantined store. That store is deleted once the new
	// store has applied catchUpIndex. Only the goroutine that calls Recovered uses these two fields.
	quarantined  bool
	catchUpIndex raft.Index
}

// IsUnusable reports whether a startup error means that the data directory is damaged or is a copy.
func IsUnusable(err error) bool {
	causes := []error{
		datadir.ErrCopy, datadir.ErrCorrupt, wal.ErrCorrupt, wal.ErrMissing, kv.ErrCorrupt, raft.ErrMalformed,
	}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// Open opens the log and the store. The error matches datadir.ErrCopy if the directory is a copy. It matches
// wal.ErrCorrupt, wal.ErrMissing or kv.ErrCorrupt if there is damage that the member cannot repair. After an error,
// only cfg.Dir remains open.
func Open(cfg Config) (*Disk, raft.Restored, error) {
	d := &Disk{cfg: cfg, Space: NewSpace(cfg)}
	if _, err := d.Space.Measure(); err != nil {
		return nil, raft.Restored{}, err
	}

	// Startup writes a few small files, so free the log's preallocated segment. The log allocates it again when there
	// is space.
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

	d.Space.SetStoreBytes(d.Store.Size())
	invariants.Check(func() error { return d.CheckInvariants(restored) })
	return d, restored, nil
}

// Close closes the store and the log, and returns the errors from both. It does not flush the store, because the log
// holds all unflushed entries.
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
	// A damaged store is not an error yet. d.Store is then nil, and the store is replaced below if the log is usable.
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
	// A member without peers can rebuild its store only from a whole log, one that starts at index 1.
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
// store is allowed to, because it waits for a snapshot.
func (d *Disk) checkStoreReachesLog(restored raft.Restored) error {
	applied := d.Store.Applied()
	if applied.Index > 0 && applied.Index < uint64(restored.LogStart.Position.Index) {
		return replica.StoreBehindLog(restored.LogStart, applied)
	}
	return nil
}

// CoveredBy returns the position up to which the log may drop entries because the store contains them. The store must
// be newly opened, so that all its content is durable. CoveredBy returns the zero LogStart if the store is empty or
// nil, and the same errors as replica.LogStartOf.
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

// SetCatchUpIndex sets the index that a new store must have applied before the quarantined store is deleted. It is the
// commit index that the member knew at startup.
func (d *Disk) SetCatchUpIndex(index raft.Index) { d.catchUpIndex = index }

// Recovered returns true, once only, when the new store has caught up. The caller must then call DeleteQuarantined.
func (d *Disk) Recovered(applied raft.Index, rebuilding bool) bool {
	if !d.quarantined || rebuilding || applied < d.catchUpIndex {
		return false
	}
	d.quarantined = false
	return true
}

// DeleteQuarantined deletes the quarantined store. If that fails, the store is deleted after the next start.
func (d *Disk) DeleteQuarantined() error { return d.cfg.Dir.DeleteQuarantinedStore() }

// RecordDamage takes a storage failure and returns the error with which the member must stop. If err reports a damaged
// store, RecordDamage first marks the store as damaged in the data directory, so that the next start does not use it.
// It is safe for concurrent use.
func RecordDamage(dir *datadir.Dir, err error) error {
	if !errors.Is(err, kv.ErrCorrupt) {
		return err
	}
	markErr := dir.MarkStoreDamaged(err.Error())
	err = fmt.Errorf("%w; the next start replaces the store if the log or another member can rebuild it", err)
	return errors.Join(err, markErr)
}

// RecordDivergence records that the store's state differs from the majority's, so that the next start replaces the
// store. It returns the recorded reason, and an error if recording failed.
func RecordDivergence(dir *datadir.Dir, d raft.Divergence) (reason, err error) {
	reason = fmt.Errorf("the state at index %d has the checksum %08x, but %08x"+divergenceSuffix,
		d.Index, d.Own, d.Majority)
	return reason, dir.MarkStoreDamaged(reason.Error())
}

// divergenceSuffix is stored in data directories, so it must not change.
const divergenceSuffix = " on the majority of members"

// IsDivergence reports whether the reason in a store's damage marker file was written by RecordDivergence.
func IsDivergence(reason string) bool { return strings.HasSuffix(reason, divergenceSuffix) }
