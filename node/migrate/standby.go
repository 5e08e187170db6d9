package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"raftsman.dev/node/standby"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/wait"
)

// Under the operator, the new cluster is a standby whose leader runs the migration, so all members have the data before
// the cut-over. A new leader continues at the store's revision, and compares the keys again.
//
// A leader may fail while it has frozen the source. Each term therefore has its own alarm, and an attempt begins with a
// step of its own in the log. No earlier attempt can open the cluster after that step, so its alarm may be removed.

// errLog is wrapped by the errors of the replicated log, after which the copy is still valid.
var errLog = errors.New("the new cluster cannot store the copy")

// standbyCopy is a sourceCopy that is written through the log.
type standbyCopy struct {
	Member
	term   uint64
	writer *standby.Writer
	// source is the ID of the source cluster. startsOver is set if the store's data must not be used.
	source     uint64
	startsOver bool

	committed kv.Revision
	// mayBeOpen is set while the outcome of the step that opens the cluster is unknown.
	mayBeOpen bool
}

// begin starts a Writer, and ensures that no step of an earlier one can be applied any more.
func (c *standbyCopy) begin(ctx context.Context) (err error) {
	if c.writer, err = standby.NewWriter(ctx, c.Log, c.Store); err == nil {
		err = c.writer.Apply(command.Doubt{})
	}
	c.committed = c.Store.Revision()
	return logError(err)
}

// logError classifies an error of the Writer.
func logError(err error) error {
	if err == nil || errors.Is(err, kv.ErrBadStep) {
		return err
	}
	return fmt.Errorf("%w: %w", errLog, err)
}

// noteFormat is the command.Note.Branch of a complete copy: the source's cluster ID, and the fields of authStatus.
const noteFormat = "%016x-%t-%d"

func (c *standbyCopy) resume(source uint64) (users authStatus, isComplete bool) {
	c.source = source
	s := c.Store.Standby()

	var copied uint64
	_, err := fmt.Sscanf(s.Note.Branch, noteFormat, &copied, &users.enabled, &users.revision)
	return users, err == nil && copied == source && s.IsComplete() && !c.startsOver
}

func (c *standbyCopy) setUsers(users *auth.State, status authStatus) error {
	note := c.Store.Standby().Note
	note.Branch = fmt.Sprintf(noteFormat, c.source, status.enabled, status.revision)
	return logError(c.writer.Apply(command.Users{State: users}, note))
}

func (c *standbyCopy) Load(contents kv.Contents) error {
	// An unfinished copy is of no use, so it need not take space until its replacement is complete.
	for _, action := range []command.Action{command.Note{}, command.Reset{}} {
		if err := c.writer.Apply(action); err != nil {
			return logError(err)
		}
	}
	if err := c.writer.Load(contents); err != nil {
		return err
	}

	// Only the snapshot shows which leases are non-renewable, including those without keys.
	nonRenewable := slices.DeleteFunc(slices.Clone(contents.Leases), func(l kv.Lease) bool { return !l.NonRenewable })
	for part := range slices.Chunk(nonRenewable, standby.StepLeases) {
		load := command.Load{Revision: contents.Revision, Keys: command.Keys{Leases: part}}
		if err := c.writer.Apply(load); err != nil {
			return logError(err)
		}
	}

	c.committed = contents.Revision
	c.writer.Leases = nil
	return logError(c.writer.FinishLoad(0))
}

func (c *standbyCopy) Replay(event kv.KeyValue) error {
	if event.ModRevision <= c.committed {
		return nil
	}

	// A put cannot use a non-renewable lease, so the ID has been granted again if it had one.
	if event.Lease != 0 {
		if c.writer.Leases == nil {
			c.writer.Leases = map[int64]kv.Lease{}
		}
		c.writer.Leases[event.Lease] = kv.Lease{ID: event.Lease, TTL: command.UnknownTTL}
	}
	return logError(c.writer.Replay(event, 0))
}

func (c *standbyCopy) Commit() error {
	err := c.writer.Commit()
	c.writer.Leases = nil
	c.committed = c.Store.Revision()
	return logError(err)
}

func (c *standbyCopy) Compact(at kv.Revision) error {
	return logError(c.writer.Commit(command.Compact{Revision: at}))
}

func (c *standbyCopy) Revision() kv.Revision { return c.committed }

func (c *standbyCopy) Require(bytes int64) error {
	// A copy that is continued has its share of the space already.
	if free := c.FreeBytes() + c.Store.UsedBytes(); free < bytes {
		return fmt.Errorf("the leader's volume has room for %d MiB, but needs %d MiB: enlarge the volumes",
			free>>20, bytes>>20)
	}
	return nil
}

func (c *standbyCopy) view() *kv.View { return c.Store.View() }

func (c *standbyCopy) scratchDir() string { return c.Scratch }

// alarmID has one half of the cluster's ID, and the term in the other half.
func (c *standbyCopy) alarmID() uint64 { return c.Cluster()&^math.MaxUint32 | c.term&math.MaxUint32 }

func (c *standbyCopy) isEarlierAlarm(id uint64) bool {
	return id>>32 == c.alarmID()>>32 && id < c.alarmID()
}

func (c *standbyCopy) prepare() error { return nil }

func (c *standbyCopy) setLeases(ttls map[int64]int64) error {
	isNonRenewable := map[int64]bool{}
	view := c.Store.View()
	err := view.Leases(func(l kv.Lease) bool {
		if l.NonRenewable {
			isNonRenewable[l.ID] = true
		}
		return true
	})
	if err := errors.Join(err, view.Close()); err != nil {
		return err
	}

	var leases []kv.Lease
	for _, id := range slices.Sorted(maps.Keys(ttls)) {
		leases = append(leases, kv.Lease{ID: id, TTL: ttls[id], NonRenewable: isNonRenewable[id]})
	}
	return logError(c.writer.SetFinalLeases(leases))
}

// usersOnceOpen returns the users that open would give the cluster. It may be called from any goroutine.
func (c *standbyCopy) usersOnceOpen() (*auth.State, error) {
	users := c.Store.Auth()
	actions, err := c.Access.Enforce(users)
	for _, action := range actions {
		if replacement, ok := action.(command.Users); ok {
			users = replacement.State
		}
	}
	return users, err
}

func (c *standbyCopy) open() error {
	s := c.Store.Standby()
	note := command.Note{Outcome: fmt.Sprintf("migrated at revision %d: no write was lost", c.committed)}

	actions, err := c.Access.Enforce(c.Store.Auth())
	if err != nil {
		return err
	}

	c.mayBeOpen = true
	err = c.writer.Apply(append(actions, command.Adopt{}, note, command.Serve{Request: s.Requests})...)
	if c.Store.IsStandby() {
		return logError(cmp.Or(err, errors.New("the request for the cut-over was withdrawn")))
	}

	// The end of the standby may have canceled the wait for the step's result.
	c.Logger.Info("migration is complete, and the source is frozen", "revision", int64(c.committed))
	return nil
}

// awaitOutcome returns true once it is certain that this attempt has not opened the cluster, and never will. It returns
// false if the cluster is open, or if ctx is done first. The next leader then decides.
func (c *standbyCopy) awaitOutcome(ctx context.Context) (isClosed bool) {
	for c.mayBeOpen && c.Store.IsStandby() {
		c.mayBeOpen = c.begin(ctx) != nil
		if c.mayBeOpen && wait.Sleep(ctx, followInterval) != nil {
			return false
		}
	}
	return !c.mayBeOpen
}
