package scenarios

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/load"
)

// directClient is a connection to a member through its own node. It still works when the Pod is isolated from all other
// Pods.
type directClient struct {
	client *clientv3.Client
	asked  int
}

func (c cluster) directClient(t *testing.T, pod kube.Pod) *directClient {
	t.Helper()
	address, stop, err := c.k.Forward(pod, clientPort)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(stop)
	dir, secret := t.TempDir(), c.secret(t, "client")
	paths := &load.Credentials{CA: dir + "/ca.crt", Cert: dir + "/tls.crt", Key: dir + "/tls.key"}
	if err := (load.Files{
		paths.CA:   secret["ca.crt"],
		paths.Cert: secret["tls.crt"],
		paths.Key:  secret["tls.key"],
	}).Write(); err != nil {
		t.Fatal(err)
	}

	l := &directClient{}
	if l.client, err = load.Dial([]string{"https://" + address}, paths.DialOptions()...); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = l.client.Close() }) // its server may be gone
	return l
}

// ask tries one write and one read, and reports which of them succeeded.
func (l *directClient) ask(t *testing.T) (written, read bool) {
	t.Helper()
	l.asked++

	try := func(do func(context.Context) error) bool {
		once, cancel := context.WithTimeout(t.Context(), opLimit)
		defer cancel()
		return do(once) == nil
	}

	written = try(func(ctx context.Context) error {
		_, err := l.client.Put(ctx, fmt.Sprintf("isolated/%d", l.asked), "v")
		return err
	})
	read = try(func(ctx context.Context) error {
		_, err := l.client.Get(ctx, "isolated/1")
		return err
	})
	return written, read
}

// requireRefused checks that an isolated member serves neither reads nor writes.
func (l *directClient) requireRefused(t *testing.T) {
	t.Helper()
	if written, read := l.ask(t); written || read {
		t.Errorf("attempt %d on the isolated member: write succeeded: %v, read succeeded: %v", l.asked, written, read)
	}
}

// awaitServing waits until the member serves reads and writes through this connection.
func (c cluster) awaitServing(t *testing.T, l *directClient) {
	t.Helper()
	c.until(t, "the member serves requests through its node", func(context.Context) error {
		if written, read := l.ask(t); !written || !read {
			return fmt.Errorf("written %v, read %v", written, read)
		}
		return nil
	})
}

// isolatedLeader isolates the leader and continues to send requests to it. No request may succeed after that, and the
// member's status must report that it has stepped down.
func (s *suite) isolatedLeader(t *testing.T) {
	c := s.demo()
	id := c.awaitReady(t, 3).Status.ClusterID
	r := c.load(t)
	leader := c.podNamed(c.leader(t))
	l := c.directClient(t, leader)
	before, err := c.k.Member(t.Context(), leader, admin.StatusOptions{})
	if err != nil {
		t.Fatal(err)
	}

	c.awaitServing(t, l)
	c.say("  isolating %s", leader.Name)
	if err := c.dev.Isolate(t.Context(), leader); err != nil {
		t.Fatal(err)
	}

	rejoin := sync.OnceFunc(func() {
		if err := c.dev.Rejoin(context.Background(), leader); err != nil {
			t.Error(err)
		}
	})
	defer rejoin()

	l.requireRefused(t)
	c.until(t, leader.Name+" steps down", func(ctx context.Context) error {
		l.requireRefused(t)
		now, err := c.k.Member(ctx, leader, admin.StatusOptions{})
		switch {
		case err != nil:
			return err
		case now.Role == admin.RoleLeader || now.StepDowns <= before.StepDowns || now.LastStepDown == "":
			return fmt.Errorf("role %s, %d step-downs, the last %q", now.Role, now.StepDowns, now.LastStepDown)
		}
		t.Logf("%s stepped down: %s", leader.Name, now.LastStepDown)
		return nil
	})

	// The member sends its clients away, and a port forwarding ends once one of its connections is reset.
	for range 3 {
		c.directClient(t, leader).requireRefused(t)
	}

	if other := c.leader(t); other == leader.Name {
		t.Errorf("%s is still the leader although it is isolated", other)
	}

	r.awaitWrites(300) // the other members continue
	rejoin()
	c.awaitReady(t, 3)
	c.awaitServing(t, c.directClient(t, leader))
	r.requireSteadyWrites(r.stop())
	c.oneCluster(t, 3, id)
}

// isolatedFromOperator isolates a member that is a quorum by itself, and so stays ready.
func (s *suite) isolatedFromOperator(t *testing.T) {
	c := s.newCluster(t, "isolated", name, "{replicas: 1}")
	c.awaitReady(t, 1)

	if err := c.dev.Isolate(t.Context(), c.pod(0)); err != nil {
		t.Fatal(err)
	}
	c.awaitCondition(t, api.ConditionAvailable, api.ReasonMemberUnreachable, "unknown whether a quorum is serving")

	if err := c.dev.Rejoin(t.Context(), c.pod(0)); err != nil {
		t.Fatal(err)
	}
	c.awaitReady(t, 1)
}

// stopFor suspends a member's process while during runs.
func (c cluster) stopFor(t *testing.T, ordinal int, during func()) {
	t.Helper()
	if err := c.dev.Signal(t.Context(), c.pod(ordinal), "STOP"); err != nil {
		t.Fatal(err)
	}

	c.say("  SIGSTOP to %s", c.pod(ordinal).Name)
	defer func() {
		c.say("  SIGCONT to %s", c.pod(ordinal).Name)
		if err := c.dev.Signal(context.Background(), c.pod(ordinal), "CONT"); err != nil {
			t.Error(err)
		}
	}()

	during()
}

// letTimePass waits for the given time. Use it only if the duration itself is tested.
func letTimePass(t *testing.T, long time.Duration) {
	t.Helper()
	timer := time.NewTimer(long)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.Context().Done():
		t.Fatal(t.Context().Err())
	}
}

// stoppedBriefly suspends a follower for ten seconds under load. It must catch up from the log, without a restart and
// without a snapshot.
func (s *suite) stoppedBriefly(t *testing.T) {
	const long = 10 * time.Second
	c := s.demo()
	c.awaitReady(t, 3)
	victim := c.follower(t)
	before := c.members(t, 3, admin.StatusOptions{})[victim]
	r := c.load(t)
	r.during(lost, "follower stopped for 10 s", func() { c.stopFor(t, victim, func() { letTimePass(t, long) }) })
	c.awaitReady(t, 3)
	r.awaitWrites(300)
	r.requireSteadyWrites(r.stop())
	after := c.requireEqualStates(t, 3)[victim]
	if after.Incarnation != before.Incarnation || after.Snapshots != before.Snapshots {
		t.Errorf("%s had incarnation %d and %d snapshots, and now has %d and %d: it did not catch up from the log",
			after.Name, before.Incarnation, before.Snapshots, after.Incarnation, after.Snapshots)
	}

	if after.Applied <= before.Applied {
		t.Errorf("%s has applied nothing since then: its index was %d and is %d",
			after.Name, before.Applied, after.Applied)
	}
}

// stoppedLong suspends a follower until the leader has truncated its log beyond the follower's last entry, so that it
// needs a snapshot.
func (s *suite) stoppedLong(t *testing.T) {
	const batch, most = 6000, 20
	// Up to 256 appends wait in the sockets of the stopped member, each with at most one entry of each of the 128
	// writers.
	const inFlight = 256 * 128
	c := s.demo()
	c.awaitReady(t, 3)
	c.client(t)
	victim := c.follower(t)
	before := c.members(t, 3, admin.StatusOptions{})[victim]
	leader := c.podNamed(c.leader(t))

	// Requests to the victim would hang.
	running := slices.Delete([]string{c.memberURL(0), c.memberURL(1), c.memberURL(2)}, victim, victim+1)
	c.stopFor(t, victim, func() {
		for i := range most {
			first := c.logStart(t, leader.Name)
			if first > before.Last+inFlight+1 {
				c.say("  the leader's log begins at index %d, the log of %s ends at %d",
					first, c.pod(victim).Name, before.Last)
				return
			}

			job := load.Job{
				Endpoints: running,
				TLS:       c.credentials(t),
				Prefix:    fmt.Sprintf("fill/%d/%d", time.Now().UnixNano(), i),
				Keys:      batch,
			}

			began := time.Now()
			if _, err := c.callClientPod(t.Context(), clientPod(), "POST", "/fill", job); err != nil {
				t.Fatal(err)
			}

			c.say("  %d writes in %v", batch, time.Since(began).Round(time.Millisecond))
		}
		t.Fatalf("the leader's log is not truncated after %d writes", batch*most)
	})

	c.awaitReady(t, 3)
	after := c.requireEqualStates(t, 3)[victim]

	// The kubelet may have restarted the suspended process. In that case, the log of the previous container shows the
	// snapshot.
	received := 0
	for _, e := range c.logs(t, c.pod(victim)) {
		if e.Message == "snapshot transfer ended" && e.Direction == string(admin.Receiving) && e.Error == "" &&
			e.Index > before.Last {
			received++
		}
	}

	if received == 0 || after.MemberID != before.MemberID || after.First <= before.Last {
		t.Errorf("%s received %d snapshots beyond index %d; it was member %s and is %s, its log begins at %d",
			after.Name, received, before.Last, before.MemberID, after.MemberID, after.First)
	}
}

// logStart returns the first index in a member's log.
func (c cluster) logStart(t *testing.T, pod string) uint64 {
	t.Helper()
	m, err := c.k.Member(t.Context(), c.podNamed(pod), admin.StatusOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return m.First
}

// requireEqualStates waits until all members have applied the same index, and checks that their states are equal.
func (c cluster) requireEqualStates(t *testing.T, n int) []admin.Status {
	t.Helper()
	var all []admin.Status

	c.until(t, "all members have applied the same index", func(ctx context.Context) error {
		all = nil
		for i := range n {
			m, err := c.k.Member(ctx, c.pod(i), admin.StatusOptions{Hash: true})
			if err != nil {
				return err
			}
			all = append(all, m)
		}

		if slices.ContainsFunc(all, func(m admin.Status) bool { return m.HashIndex != all[0].HashIndex }) {
			return fmt.Errorf("the indexes are %d, %d and %d", all[0].HashIndex, all[1].HashIndex, all[2].HashIndex)
		}
		return nil
	})

	for _, m := range all {
		if m.StateHash == "" || m.StateHash != all[0].StateHash || m.Revision != all[0].Revision {
			t.Errorf("at index %d %s has state %s at revision %d, %s has %s at %d",
				m.HashIndex, m.Name, m.StateHash, m.Revision, all[0].Name, all[0].StateHash, all[0].Revision)
		}
	}

	return all
}
