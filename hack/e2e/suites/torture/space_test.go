//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/e2e/lib/load"
)

// The size of a disk that fills up, and the free space that counts as low: less than an eighth, but more than a 16th of
// the size.
const (
	smallDisk = 256 << 20
	lowSpace  = 28 << 20
)

func tmpfsFull(t *testing.T) { diskFull(t, (*group).mountSmall) }

func ext4Full(t *testing.T) { diskFull(t, (*group).mountExt4) }

// diskFull fills the leader's disk, first until space is low, then completely. Puts must be rejected with etcd's
// NOSPACE error, reads and deletes must be served, and no process may exit. With free space, the group must recover by
// itself.
func diskFull(t *testing.T, mount func(*group, *member, int64)) {
	g := newGroup(t)
	m := g.members[0]
	mount(g, m, smallDisk)
	g.start(g.members...)
	g.ready(g.members...)
	g.lead(m)
	c := g.dial()
	g.until("a key is stored", c.put("key"))
	r := g.load()

	began := time.Now()
	free := fill(t, m.Dir, lowSpace)
	g.until("puts are rejected", func(ctx context.Context) error { return c.refused(ctx) })
	refused := time.Since(began)
	g.until("a read is served", c.get("key", 1))
	g.until("a delete is served", c.delete("key"))
	g.until("the key is deleted", c.get("key", 0))
	g.until("puts are still rejected", func(ctx context.Context) error { return c.refused(ctx) })
	began = time.Now()
	free()
	g.until("a put is served", c.put("key"))
	back := time.Since(began)
	r.more(50)

	free = fill(t, m.Dir, 0)
	g.pause(3 * time.Second)
	g.until("a read is served", c.get("key", 1))
	g.until("a delete is served", c.delete("key"))
	free()
	g.ready(g.members...)
	r.more(50)
	figures := r.stop()
	g.equal()
	if figures.Failed == 0 {
		t.Error("no write of the load was rejected")
	}
	say("torture: disk full: puts rejected after %v, served %v after space was freed; "+
		"%d writes acknowledged, %d rejected, largest gap %v",
		refused.Round(time.Millisecond), back.Round(time.Millisecond), figures.Writes, figures.Failed, figures.Gap)
}

// client is a client with the endpoints of all members.
type client struct{ *clientv3.Client }

func (g *group) dial() client {
	g.t.Helper()
	c, err := load.Dial(g.endpoints())
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() {
		if err := c.Close(); err != nil {
			g.t.Error(err)
		}
	})
	return client{c}
}

// opLimit is the time limit of one operation.
const opLimit = 2 * time.Second

func (c client) put(key string) func(context.Context) error {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, opLimit)
		defer cancel()
		_, err := c.Put(ctx, key, "value")
		return err
	}
}

func (c client) delete(key string) func(context.Context) error {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, opLimit)
		defer cancel()
		_, err := c.Delete(ctx, key)
		return err
	}
}

// get checks the number of results for a key, 0 or 1.
func (c client) get(key string, n int) func(context.Context) error {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, opLimit)
		defer cancel()
		answer, err := c.Get(ctx, key)
		if err == nil && len(answer.Kvs) != n {
			err = fmt.Errorf("%d results for key %s, want %d", len(answer.Kvs), key, n)
		}
		return err
	}
}

// refused checks that puts fail with etcd's NOSPACE error. The client sends them to the members in turn.
func (c client) refused(ctx context.Context) error {
	for range size {
		if err := c.put("more")(ctx); !errors.Is(err, rpctypes.ErrNoSpace) {
			return fmt.Errorf("got %v, want NOSPACE", err)
		}
	}
	return nil
}
