package migrate

import (
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// sourceCopy is the store that a migration fills. It is a standby under the operator (standby.go), and the data
// directory of a member that does not run yet for `raftsman migrate`. The first five methods are as in kv.Loader.
type sourceCopy interface {
	Load(kv.Contents) error
	Replay(kv.KeyValue) error
	Commit() error
	Compact(kv.Revision) error
	Revision() kv.Revision

	// Require returns an error unless the volume has room for the given number of bytes.
	Require(bytes int64) error
	view() *kv.View
	scratchDir() string
	// resume returns the status of the copy's users if the copy has a complete state of the given source cluster.
	resume(source uint64) (users authStatus, isComplete bool)
	// setUsers gives the copy, which must be committed, the users and roles that the source had at status.
	setUsers(users *auth.State, status authStatus) error

	// alarmID is the member ID under which this migration freezes the source. isEarlierAlarm reports whether an alarm
	// is that of an earlier attempt, which can no longer finish.
	alarmID() uint64
	isEarlierAlarm(id uint64) bool
	// prepare does what would otherwise lengthen the freeze. setLeases completes the copy of the frozen source, given
	// the TTL of each lease, and open lets it take the source's place.
	prepare() error
	setLeases(ttls map[int64]int64) error
	open() error
}

// directoryCopy is a sourceCopy in a data directory. newcluster.Import makes it usable if the migration succeeds.
type directoryCopy struct {
	*newcluster.Importer
	users *auth.State
}

func (c *directoryCopy) view() *kv.View { return c.Store.View() }

func (c *directoryCopy) scratchDir() string { return c.Scratch }

func (c *directoryCopy) resume(uint64) (authStatus, bool) { return authStatus{}, false }

func (c *directoryCopy) setUsers(users *auth.State, _ authStatus) error {
	c.users = users
	return nil
}

// alarmID is the same in every attempt on one data directory.
func (c *directoryCopy) alarmID() uint64 { return uint64(c.Member) }

func (c *directoryCopy) isEarlierAlarm(uint64) bool { return false }

func (c *directoryCopy) prepare() error { return c.Store.Flush() }

func (c *directoryCopy) setLeases(ttls map[int64]int64) error {
	attached, err := c.AttachedLeases()
	if err != nil {
		return err
	}

	var leases []kv.Lease
	for id, ttl := range ttls {
		leases = append(leases, kv.Lease{ID: id, TTL: ttl})
	}
	return c.Finish(kv.Completion{Auth: c.users, Leases: etcdfile.WithMissingLeases(leases, attached)})
}

func (c *directoryCopy) open() error { return nil }
