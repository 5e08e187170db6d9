//go:build linux

package dropin

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/e2e/lib/members"
)

const (
	// loadPrefix begins all keys of the load.
	loadPrefix = "load/"
	// leaseTTL is long enough that no lease expires during a test.
	leaseTTL = 3600

	writersPerMember = 2
	// storyInterval limits each writer to about 50 requests per second, so that several clusters fit on two cores.
	storyInterval = 50 * time.Millisecond
)

// load sends requests to all members of a cluster, and records them in its ledger.
type load struct {
	cluster *cluster
	stop    func() // cancels the open requests, and waits for the writers
	stories atomic.Int64
}

// writer sends requests to one member.
type writer struct {
	client *clientv3.Client
	ledger *ledger
}

// stories are short series of requests about a name that has never been used. Each ends at its first error, because
// the effect of that request is unknown.
var stories = []func(w writer, ctx context.Context, name string) error{
	writer.overwrite,
	writer.putAndDelete,
	writer.move,
	writer.grantLease,
	writer.revokeLease,
	writer.addUser,
	writer.deleteUser,
}

func (c *cluster) startLoad() *load {
	ctx, cancel := context.WithCancel(c.t.Context())
	var writers sync.WaitGroup

	l := &load{cluster: c}
	l.stop = func() {
		cancel()
		writers.Wait()
	}
	c.t.Cleanup(l.stop)

	for _, m := range c.members {
		for range writersPerMember {
			writers.Go(func() { l.run(ctx, writer{client: m.client, ledger: c.ledger}) })
		}
	}
	return l
}

func (l *load) run(ctx context.Context, w writer) {
	for ctx.Err() == nil {
		if w.tell(ctx, stories[rand.IntN(len(stories))]) == nil {
			l.stories.Add(1)
		}

		// The pause varies, so that the writers do not all send their requests at the same moment.
		select {
		case <-ctx.Done():
		case <-time.After(rand.N(2 * storyInterval)):
		}
	}
}

// await waits until so many more stories are complete.
func (l *load) await(count int) {
	l.cluster.t.Helper()
	want := l.stories.Load() + int64(count)
	l.cluster.await("the load makes progress", members.Holds(func() bool { return l.stories.Load() >= want }))
}

// write completes each story once, through the members in turn.
func (c *cluster) write() {
	c.t.Helper()
	for i, story := range stories {
		m := c.members[i%len(c.members)]
		w := writer{client: m.client, ledger: c.ledger}
		c.await(m.name+" accepts writes", func(ctx context.Context) error { return w.tell(ctx, story) })
	}
}

func (w writer) tell(ctx context.Context, story func(writer, context.Context, string) error) error {
	ctx, cancel := context.WithTimeout(ctx, attemptLimit)
	defer cancel()
	return story(w, ctx, w.ledger.newName())
}

func (w writer) overwrite(ctx context.Context, name string) error {
	if err := w.put(ctx, change{key: loadPrefix + name, value: "first"}); err != nil {
		return err
	}
	return w.put(ctx, change{key: loadPrefix + name, value: "second"})
}

func (w writer) putAndDelete(ctx context.Context, name string) error {
	key := loadPrefix + name
	if err := w.put(ctx, change{key: key, value: name}); err != nil {
		return err
	}

	deletion := change{key: key, deleted: true}
	w.ledger.attempt(deletion)
	response, err := w.client.Delete(ctx, key)
	if err != nil {
		return err
	}
	w.ledger.acknowledge(response.Header.Revision, deletion)
	return nil
}

// move renames a key in a transaction. If the comparison fails, the changes are missing from the history.
func (w writer) move(ctx context.Context, name string) error {
	from := loadPrefix + name
	to := from + "/moved"
	if err := w.put(ctx, change{key: from, value: name}); err != nil {
		return err
	}

	changes := []change{{key: from, deleted: true}, {key: to, value: name}}
	w.ledger.attempt(changes...)
	response, err := w.client.Txn(ctx).
		If(clientv3.Compare(clientv3.Value(from), "=", name)).
		Then(clientv3.OpDelete(from), clientv3.OpPut(to, name)).
		Commit()
	if err != nil {
		return err
	}
	w.ledger.acknowledge(response.Header.Revision, changes...)
	return nil
}

func (w writer) grantLease(ctx context.Context, name string) error {
	_, err := w.putWithLease(ctx, name)
	return err
}

func (w writer) revokeLease(ctx context.Context, name string) error {
	id, err := w.putWithLease(ctx, name)
	if err != nil {
		return err
	}

	w.ledger.attempt(change{key: loadPrefix + name, deleted: true})
	w.ledger.forget(leaseFact(id))
	if _, err := w.client.Revoke(ctx, id); err != nil {
		return err
	}
	w.ledger.record(leaseFact(id), false)
	return nil
}

func (w writer) putWithLease(ctx context.Context, name string) (clientv3.LeaseID, error) {
	lease, err := w.client.Grant(ctx, leaseTTL)
	if err != nil {
		return 0, err
	}
	w.ledger.record(leaseFact(lease.ID), true)

	return lease.ID, w.put(ctx, change{key: loadPrefix + name, value: name, lease: lease.ID})
}

// addUser adds a user and a role of the same name, which may read one key.
func (w writer) addUser(ctx context.Context, name string) error {
	if _, err := w.client.UserAdd(ctx, name, "password"); err != nil {
		return err
	}
	w.ledger.record(userFact(name), true)

	if _, err := w.client.RoleAdd(ctx, name); err != nil {
		return err
	}
	read := clientv3.PermissionType(clientv3.PermRead)
	if _, err := w.client.RoleGrantPermission(ctx, name, name, "", read); err != nil {
		return err
	}
	w.ledger.record(permissionFact(name, "READ", name), true)

	if _, err := w.client.UserGrantRole(ctx, name, name); err != nil {
		return err
	}
	w.ledger.record(grantFact(name, name), true)
	return nil
}

func (w writer) deleteUser(ctx context.Context, name string) error {
	if _, err := w.client.UserAdd(ctx, name, "password"); err != nil {
		return err
	}
	if _, err := w.client.UserDelete(ctx, name); err != nil {
		return err
	}
	w.ledger.record(userFact(name), false)
	return nil
}

func (w writer) put(ctx context.Context, c change) error {
	w.ledger.attempt(c)
	response, err := w.client.Put(ctx, c.key, c.value, clientv3.WithLease(c.lease))
	if err != nil {
		return err
	}
	w.ledger.acknowledge(response.Header.Revision, c)
	return nil
}

func leaseFact(id clientv3.LeaseID) string { return fmt.Sprintf("lease %x exists", id) }
func userFact(user string) string          { return "user " + user + " exists" }
func grantFact(user, role string) string   { return "user " + user + " has the role " + role }

func permissionFact(role, permission, key string) string {
	return "role " + role + " may " + permission + " " + key
}
