package standby

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"raftsman.dev/node/outcome"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
)

// Log is the part of the replicated log that a standby uses.
type Log interface {
	// Propose replicates a command, and returns its result once this member has applied it.
	Propose(ctx context.Context, c command.Command) (kv.Result, error)
	// Barrier waits until the store has applied everything that was committed before the call.
	Barrier(ctx context.Context) error
	// LeaderTerm returns the current term if this member is the leader, and 0 otherwise.
	LeaderTerm() uint64
}

const (
	// stepBytes is the memory for applying a step at which the step ends. It keeps an entry within what the smallest
	// member allows for a write, and its application within a few milliseconds.
	stepBytes = 1 << 20
	// StepLeases is the number of leases in one step of FinalLeases.
	StepLeases = 4096
	// rowBytes is about what a version takes in the store, besides its key and its value.
	rowBytes = 128
)

// Writer changes a standby's store through the log. It collects keys and events into steps, and stages what must not
// be left half done. It proposes one step at a time.
//
// After an error, the last step may or may not be applied, and the Writer must not be used again. The error wraps
// kv.ErrStaleReplay if another Writer has changed the store, kv.ErrBadStep if the input does not fit the store, and
// outcome.ErrNoSpace if the members have no room.
type Writer struct {
	// Leases holds the leases that the next keys and events may use. The store has a default for any other lease.
	Leases map[int64]kv.Lease

	ctx   context.Context
	log   Log
	store *kv.Store
	// replays is the expected value of kv.Standby.Replays.
	replays uint64
	// isStaging is set between the first and the last step of a staged series.
	isStaging bool

	// revision is that of the last event, or of the loaded keys. pending holds the events that are not proposed yet,
	// and the first complete of them belong to earlier revisions.
	revision     kv.Revision
	pending      []command.Version
	pendingBytes int
	complete     int
}

// NewWriter returns a Writer that works until ctx is done. It first finishes or discards what an earlier Writer has
// staged.
func NewWriter(ctx context.Context, log Log, store *kv.Store) (*Writer, error) {
	w := &Writer{ctx: ctx, log: log, store: store, replays: store.Standby().Replays}
	err := w.applyStaged()
	if err == nil && store.Standby().HasStaged() {
		err = w.Apply()
	}

	w.revision = store.Revision()
	return w, err
}

// Revision returns the revision of the last event or the loaded keys, whether or not it is committed.
func (w *Writer) Revision() kv.Revision { return w.revision }

// Apply applies actions other than keys and events, which must have been committed.
func (w *Writer) Apply(actions ...command.Action) error {
	return w.propose(command.ApplyNow, 0, actions...)
}

func (w *Writer) propose(mode command.ReplayMode, storeBytes int64, actions ...command.Action) error {
	replay := &command.Replay{After: w.replays, Mode: mode, StoreBytes: storeBytes}
	if mode != command.ApplyStaged {
		replay.Step = command.EncodeStep(actions...)
	}

	result, err := w.log.Propose(w.ctx, command.Command{Replay: replay})
	w.replays++
	return cmp.Or(err, result.Err)
}

// stage stores the next step of a series. After the last step, it applies the whole series.
func (w *Writer) stage(isLast bool, storeBytes int64, actions ...command.Action) error {
	mode := command.StageNext
	switch {
	case isLast:
		mode = command.StageLast
	case !w.isStaging:
		mode = command.StageFirst
	}

	w.isStaging = !isLast
	if err := w.propose(mode, storeBytes, actions...); err != nil || !isLast {
		return err
	}
	return w.applyStaged()
}

func (w *Writer) applyStaged() error {
	for w.store.Standby().MustApplyStaged() {
		if err := w.propose(command.ApplyStaged, stepBytes); err != nil {
			return err
		}
	}
	return nil
}

// send applies a step, or stages it as part of the current series. isLast ends that series.
func (w *Writer) send(isLast bool, storeBytes int64, actions ...command.Action) error {
	if w.isStaging {
		return w.stage(isLast, storeBytes, actions...)
	}
	return w.propose(command.ApplyNow, storeBytes, actions...)
}

// Load proposes the keys of c. They replace the store's data with FinishLoad, so the caller can verify them first.
// Until then, a store that has a complete state keeps it.
func (w *Writer) Load(c kv.Contents) error {
	w.pending = nil
	w.pendingBytes = 0
	w.complete = 0
	w.isStaging = false
	w.revision = c.Revision
	w.Leases = make(map[int64]kv.Lease, len(c.Leases))
	for _, l := range c.Leases {
		w.Leases[l.ID] = l
	}

	err := w.beginLoad()
	if err != nil {
		return err
	}
	for v, err := range c.Versions {
		if err != nil {
			return err
		}
		w.add(v, 0)
		if w.pendingBytes < stepBytes {
			continue
		}
		if err := w.sendLoaded(); err != nil {
			return err
		}
	}
	return w.sendLoaded()
}

func (w *Writer) beginLoad() error {
	if w.store.Standby().IsComplete() {
		return w.stage(false, 0, command.Reset{})
	}
	return w.Apply(command.Reset{})
}

func (w *Writer) sendLoaded() error {
	keys, storeBytes := w.take(len(w.pending))
	return w.send(false, storeBytes, command.Load{Revision: w.revision, Keys: keys})
}

// FinishLoad completes the state of Load, together with the actions. historySum is as in command.Loaded.
func (w *Writer) FinishLoad(historySum uint64, actions ...command.Action) error {
	loaded := command.Loaded{Revision: w.revision, HistorySum: historySum}
	return w.send(true, 0, slices.Insert(actions, 0, command.Action(loaded))...)
}

// Replay adds the next event, which was written at the Unix time at, or at an unknown time if that is 0. It takes
// ownership of the event. The caller must call Commit between two revisions from time to time, and at the end.
func (w *Writer) Replay(event kv.KeyValue, at int64) error {
	if event.ModRevision != w.revision {
		w.complete = len(w.pending)
		w.revision = event.ModRevision
		if w.isStaging || w.pendingBytes >= stepBytes {
			if err := w.Commit(); err != nil {
				return err
			}
		}
	}

	if w.pendingBytes >= stepBytes && w.complete > 0 {
		keys, storeBytes := w.take(w.complete)
		if err := w.send(true, storeBytes, command.Events{Keys: keys}); err != nil {
			return err
		}
	}
	if w.pendingBytes >= stepBytes { // this revision alone fills a step
		keys, storeBytes := w.take(len(w.pending))
		if err := w.stage(false, storeBytes, command.Events{Keys: keys, Continues: true}); err != nil {
			return err
		}
	}

	w.add(event, at)
	return nil
}

// Commit applies the remaining events, whose last revision must be complete, together with the actions.
func (w *Writer) Commit(actions ...command.Action) error {
	if len(w.pending)+len(actions) == 0 {
		return nil
	}
	keys, storeBytes := w.take(len(w.pending))
	return w.send(true, storeBytes, slices.Insert(actions, 0, command.Action(command.Events{Keys: keys}))...)
}

// SetFinalLeases replaces the store's leases, and records that the store has the source's final state.
func (w *Writer) SetFinalLeases(leases []kv.Lease) error {
	for isFirst := true; isFirst || len(leases) > 0; isFirst = false {
		n := min(len(leases), StepLeases)
		part := command.FinalLeases{Leases: leases[:n], IsFirst: isFirst, IsLast: n == len(leases)}
		if err := w.Apply(part); err != nil {
			return err
		}
		leases = leases[n:]
	}
	return nil
}

// MakeRoom compacts the whole history if err shows that a Writer has failed for lack of space. The source has
// compacted its own history by then, but the standby cannot get as far as learning that.
func MakeRoom(ctx context.Context, log Log, store *kv.Store, err error) {
	if !errors.Is(err, outcome.ErrNoSpace) {
		return
	}

	w := &Writer{ctx: ctx, log: log, store: store, replays: store.Standby().Replays}
	_ = w.Apply(command.Compact{Revision: store.Revision()}) // the caller reports the lack of space, and tries again
}

func (w *Writer) add(v kv.KeyValue, at int64) {
	version := command.Version{
		Key:            v.Key,
		Value:          v.Value,
		CreateRevision: v.CreateRevision,
		ModRevision:    v.ModRevision,
		Version:        v.Version,
		Lease:          v.Lease,
		Time:           at,
	}
	w.pending = append(w.pending, version)
	w.pendingBytes += memoryOf(version)
}

// memoryOf estimates the memory that a member needs to apply v.
func memoryOf(v command.Version) int { return mvcc.RemovalBytes(v.Key)/2 + len(v.Value) }

// take removes the first n pending versions, and returns them with their leases. storeBytes is 0 if they only delete
// keys, because deleting is the way out of a lack of space.
func (w *Writer) take(n int) (keys command.Keys, storeBytes int64) {
	keys.Versions = w.pending[:n]
	w.pending = slices.Clone(w.pending[n:])
	w.complete = 0

	isListed := map[int64]bool{}
	for _, v := range keys.Versions {
		w.pendingBytes -= memoryOf(v)
		if v.Version > 0 {
			storeBytes += int64(rowBytes + len(v.Key) + len(v.Value))
		}
		if l, isKnown := w.Leases[v.Lease]; isKnown && !isListed[l.ID] {
			isListed[l.ID] = true
			keys.Leases = append(keys.Leases, l)
		}
	}
	return keys, storeBytes
}
