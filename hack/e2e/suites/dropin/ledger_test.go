//go:build linux

package dropin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/node/nodetest"
)

// endKey is written before a check, so that a watch has an event to wait for.
const endKey = loadPrefix + "end"

// change is a put or a deletion of one key. The load never sends the same change twice.
type change struct {
	key     string
	value   string
	lease   clientv3.LeaseID
	deleted bool
}

// event is a change in the history of a cluster.
type event struct {
	change
	revision int64
}

func eventOf(kv *mvccpb.KeyValue, deleted bool) event {
	return event{
		change: change{
			key:     string(kv.Key),
			value:   string(kv.Value),
			lease:   clientv3.LeaseID(kv.Lease),
			deleted: deleted,
		},
		revision: kv.ModRevision,
	}
}

// ledger records what the clients of a cluster have sent, and what the cluster has acknowledged. A change that is only
// attempted may or may not have happened.
type ledger struct {
	names atomic.Int64
	// first is the revision from which on the history must be complete.
	first int64

	mu struct {
		sync.Mutex
		attempted    map[change]bool
		acknowledged []event
		// facts are statements about leases, users and roles, which have no revisions. Each is known to be true or
		// known to be false.
		facts map[string]bool
	}
}

func newLedger() *ledger {
	l := &ledger{first: 1}
	l.mu.attempted = map[change]bool{{key: endKey}: true}
	l.mu.facts = map[string]bool{}
	return l
}

func (l *ledger) newName() string { return "n" + strconv.FormatInt(l.names.Add(1), 10) }

func (l *ledger) attempt(changes ...change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range changes {
		l.mu.attempted[c] = true
	}
}

func (l *ledger) acknowledge(revision int64, changes ...change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range changes {
		l.mu.acknowledged = append(l.mu.acknowledged, event{change: c, revision: revision})
	}
}

func (l *ledger) record(fact string, holds bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.facts[fact] = holds
}

// forget precedes a request that may change a fact.
func (l *ledger) forget(fact string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.facts, fact)
}

// beginAgain keeps only the users and roles. No key of the load may exist at the given revision.
func (l *ledger) beginAgain(first int64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.first = first
	l.mu.acknowledged = nil
	maps.DeleteFunc(l.mu.facts, func(fact string, _ bool) bool { return strings.HasPrefix(fact, "lease ") })
}

// size returns the number of acknowledged changes and facts.
func (l *ledger) size() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.acknowledged) + len(l.mu.facts)
}

// checkHistory requires each acknowledged change at its revision, and no change that was never sent.
func (l *ledger) checkHistory(history []event) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	revisions := map[change]int64{}
	for _, e := range history {
		if !l.mu.attempted[e.change] {
			return fmt.Errorf("the history has %+v, which no client has sent", e)
		}
		if revisions[e.change] != 0 && e.key != endKey {
			return fmt.Errorf("the history has %+v twice, first at revision %d", e, revisions[e.change])
		}
		revisions[e.change] = e.revision
	}

	for _, e := range l.mu.acknowledged {
		if got := revisions[e.change]; got != e.revision {
			return fmt.Errorf("the acknowledged change %+v has the revision %d (0 if it is lost), want %d",
				e.change, got, e.revision)
		}
	}
	return nil
}

func (l *ledger) checkFacts(found map[string]bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	for fact, want := range l.mu.facts {
		if found[fact] != want {
			return fmt.Errorf("%s: got %v, want %v", fact, found[fact], want)
		}
	}
	return nil
}

// requireLedger compares every member with the ledger: the history, the keys, the leases, the users and the roles. The
// watches, which the test has opened earlier, must have delivered the same history. No load may be running.
func (c *cluster) requireLedger(watches ...*watch) {
	c.t.Helper()
	c.awaitServing()
	end := c.members[0].put(endKey)

	var history []event
	for i, m := range c.members {
		own := m.startWatch().until(end)
		if err := c.ledger.checkHistory(own); err != nil {
			c.t.Fatalf("member %s: %v", m.name, err)
		}
		if i == 0 {
			history = own
		}

		c.requireEqual("the history of "+m.name, own, history)
		c.requireEqual("the keys of "+m.name, m.keys(end), outcomeOf(history))
		m.requireFacts()
	}

	for _, w := range watches {
		c.requireEqual("the events of an open watch on "+w.member.name, w.until(end), history)
	}
}

func (c *cluster) requireEqual(what string, got, want []event) {
	c.t.Helper()
	if !slices.Equal(got, want) {
		c.t.Fatalf("%s (-want +got):\n%s", what, cmp.Diff(want, got, cmp.AllowUnexported(event{}, change{})))
	}
}

// outcomeOf returns the last put of each key that exists at the end of a history, in the order of the keys.
func outcomeOf(history []event) (puts []event) {
	last := map[string]event{}
	for _, e := range history {
		last[e.key] = e
	}

	for _, key := range slices.Sorted(maps.Keys(last)) {
		if !last[key].deleted {
			puts = append(puts, last[key])
		}
	}
	return puts
}

// keys returns the keys of the load at a revision, or at the current revision for 0.
func (m *member) keys(revision int64) (puts []event) {
	t := m.cluster.t
	t.Helper()
	response, err := m.client.Get(nodetest.Context(t), loadPrefix, clientv3.WithPrefix(), clientv3.WithRev(revision))
	nodetest.NoError(t, err)

	for _, kv := range response.Kvs {
		puts = append(puts, eventOf(kv, false))
	}
	return puts
}

// requireFacts compares the leases, users and roles with the ledger.
func (m *member) requireFacts() {
	t := m.cluster.t
	t.Helper()

	// An election can interrupt a request. Only reading is repeated, not the comparison.
	found := map[string]bool{}
	for _, read := range []func(context.Context, map[string]bool) error{m.readLeases, m.readUsers, m.readRoles} {
		nodetest.Eventually(t, "read the leases, users and roles of "+m.name, func() error {
			return read(nodetest.Context(t), found)
		})
	}

	if err := m.cluster.ledger.checkFacts(found); err != nil {
		t.Fatalf("member %s: %v", m.name, err)
	}
}

// readLeases counts a lease only if it can be renewed for its full TTL.
func (m *member) readLeases(ctx context.Context, found map[string]bool) error {
	list, err := m.client.Leases(ctx)
	if err != nil {
		return err
	}

	for _, lease := range list.Leases {
		renewed, err := m.client.KeepAliveOnce(ctx, lease.ID)
		if errors.Is(err, rpctypes.ErrLeaseNotFound) {
			continue
		}
		if err != nil {
			return fmt.Errorf("renew the lease %x: %w", lease.ID, err)
		}
		found[leaseFact(lease.ID)] = renewed.TTL == leaseTTL
	}
	return nil
}

func (m *member) readUsers(ctx context.Context, found map[string]bool) error {
	list, err := m.client.UserList(ctx)
	if err != nil {
		return err
	}

	for _, name := range list.Users {
		user, err := m.client.UserGet(ctx, name)
		if err != nil {
			return err
		}

		found[userFact(name)] = true
		for _, role := range user.Roles {
			found[grantFact(name, role)] = true
		}
	}
	return nil
}

func (m *member) readRoles(ctx context.Context, found map[string]bool) error {
	list, err := m.client.RoleList(ctx)
	if err != nil {
		return err
	}

	for _, name := range list.Roles {
		role, err := m.client.RoleGet(ctx, name)
		if err != nil {
			return err
		}

		for _, p := range role.Perm {
			found[permissionFact(name, p.PermType.String(), string(p.Key))] = true
		}
	}
	return nil
}

// watch follows the keys of the load from the ledger's first revision on. etcd's client buffers the events, and resumes
// the watch when its member is back.
type watch struct {
	member    *member
	responses clientv3.WatchChan
	cancel    func()
}

func (m *member) startWatch() *watch {
	ctx, cancel := context.WithCancel(m.cluster.t.Context())
	responses := m.client.Watch(ctx, loadPrefix, clientv3.WithPrefix(), clientv3.WithRev(m.cluster.ledger.first))
	return &watch{member: m, responses: responses, cancel: cancel}
}

// until returns all events up to a revision, which must have one, and ends the watch.
func (w *watch) until(revision int64) (history []event) {
	t := w.member.cluster.t
	t.Helper()
	defer w.cancel()
	defer context.AfterFunc(nodetest.Context(t), w.cancel)()

	for response := range w.responses {
		if err := response.Err(); err != nil {
			t.Fatalf("the watch on %s has failed after %d events: %v", w.member.name, len(history), err)
		}

		for _, e := range response.Events {
			history = append(history, eventOf(e.Kv, e.Type == mvccpb.DELETE))
			if e.Kv.ModRevision >= revision {
				return history
			}
		}
	}

	t.Fatalf("the watch on %s has ended after %d events, want events up to revision %d",
		w.member.name, len(history), revision)
	return nil
}

// compact discards some history. It must precede the load, whose history the ledger compares.
func (c *cluster) compact() {
	c.t.Helper()
	first := c.members[0]
	first.put("compacted")
	revision := first.put("compacted")

	_, err := first.client.Compact(nodetest.Context(c.t), revision, clientv3.WithCompactPhysical())
	nodetest.NoError(c.t, err)
	c.ledger.first = revision + 1
}
