package clients

import (
	"context"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// TestAuthSwitch: on both systems, a Go client with a password keeps its watch and its lease while authentication is
// enabled, disabled and enabled again.
func TestAuthSwitch(t *testing.T) {
	p := need(t, etcd)
	t.Parallel()
	for _, g := range both(t, p) {
		t.Run(g.system, func(t *testing.T) { switchAuth(t, g) })
	}
}

func switchAuth(t *testing.T, g *group) {
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()

	ok := func(_ any, err error) {
		t.Helper()
		must(t, err)
	}
	login := func(m *member) *clientv3.Client {
		c, err := clientv3.New(clientv3.Config{
			Endpoints: []string{m.Client},
			Username:  "root",
			Password:  rootPassword,
			Logger:    zap.NewNop(),
		})
		must(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}

	admin := login(g.members[0])
	ok(admin.UserAdd(ctx, "root", rootPassword))
	ok(admin.UserGrantRole(ctx, "root", "root"))

	client := login(g.members[1])
	events := client.Watch(ctx, "key")
	lease, err := client.Grant(ctx, 15)
	must(t, err)
	renewals, err := client.KeepAlive(ctx, lease.ID)
	must(t, err)

	requireStreams := func(when string) {
		ok(admin.Put(ctx, "key", when, clientv3.WithLease(lease.ID)))
		r := <-events
		if len(r.Events) != 1 || string(r.Events[0].Kv.Value) != when {
			t.Fatalf("%s: the watch has the events %v and the error %v", when, r.Events, r.Err())
		}

		for renewal := range renewals {
			if renewal.Revision >= r.Header.Revision {
				return
			}
		}
		t.Fatalf("%s: the renewals have ended", when)
	}

	ok(admin.AuthEnable(ctx))
	requireStreams("enabled")
	ok(admin.AuthDisable(ctx))
	requireStreams("disabled")
	ok(admin.AuthEnable(ctx))
	requireStreams("enabled again")
}
