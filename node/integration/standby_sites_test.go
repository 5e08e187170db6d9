package integration

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/replication/membership"
)

// site is a cluster that archives to a location, follows it, or both.
type site struct {
	*nodetest.Cluster
	t *testing.T
}

func archivesTo(location string) func(*node.Config) {
	return func(cfg *node.Config) {
		cfg.Archive.Location = location
		cfg.Archive.Interval = time.Second
		cfg.Login.BcryptCost = 4
	}
}

// startOwner starts a cluster that serves clients, and waits until the location has a backup of it.
func startOwner(t *testing.T, change func(*node.Config), names ...string) site {
	t.Helper()
	s := site{Cluster: nodetest.StartCluster(t, change, names...), t: t}
	s.awaitArchived()
	return s
}

// startStandby starts a cluster that follows the location.
func startStandby(t *testing.T, location string, change func(*node.Config), names ...string) site {
	t.Helper()
	s := site{Cluster: nodetest.NewCluster(t), t: t}
	var configs []node.Config
	var initial membership.InitialCluster
	for _, name := range names {
		cfg := s.NewConfig(name)
		cfg.Follow.Location = location
		change(&cfg)
		configs = append(configs, cfg)
		initial = append(initial, membership.InitialMember{Name: name, Address: cfg.ListenPeer})
	}

	for _, cfg := range configs {
		cfg.InitialCluster = initial
		s.Start(cfg)
	}
	s.await("a standby", func(st admin.Status) bool { return st.Open && st.Standby != nil })
	return s
}

// await waits until the leader's status is as described, and returns it.
func (s site) await(what string, holds func(admin.Status) bool) (status admin.Status) {
	s.t.Helper()
	nodetest.Eventually(s.t, what, func() (err error) {
		client := admin.Client{HTTP: s.HTTPClient(nil)}
		url := nodetest.BaseURL(nil, s.Member(s.Leader()).AdminAddress())
		status, err = client.Status(s.t.Context(), url, admin.StatusOptions{})
		if err == nil && !holds(status) {
			err = fmt.Errorf("revision %d, standby %+v, promotion %q, archive %+v, migration %+v",
				status.Revision, status.Standby, status.Promotion, status.Archive, status.Migration)
		}
		return err
	})
	return status
}

func (s site) awaitArchived() {
	s.t.Helper()
	s.await("a complete archive", func(st admin.Status) bool {
		return st.Archive != nil && !st.Archive.NeedsBackup && st.Archive.RestorableRevision == st.Revision
	})
}

func (s site) awaitPhase(phase admin.StandbyPhase) *admin.Standby {
	s.t.Helper()
	return s.await("the phase "+string(phase), func(st admin.Status) bool {
		return st.Standby != nil && st.Standby.Phase == phase
	}).Standby
}

// awaitPromotion waits until the cluster serves clients, and returns the outcome.
func (s site) awaitPromotion() string {
	s.t.Helper()
	outcome := s.await("the promotion", func(st admin.Status) bool { return st.Standby == nil }).Promotion
	s.awaitServing()
	return outcome
}

// awaitServing waits until all members accept clients. Readiness does not show that, because a standby is ready too.
func (s site) awaitServing() {
	s.t.Helper()
	s.AwaitReady(s.names()...)
	for _, name := range s.names() {
		nodetest.Eventually(s.t, "an open port of "+name, func() error {
			if err := s.TryRead(name, nil); status.Code(err) == codes.Unavailable {
				return err
			}
			return nil
		})
	}
}

// awaitCopyOf waits until all members follow, and have the source's state.
func (s site) awaitCopyOf(source site) {
	s.t.Helper()
	want := withoutIdleLeases(source.LeaderState())
	revision := source.revision()
	s.await("the source's state", func(st admin.Status) bool {
		follows := st.Standby != nil && st.Standby.Phase == admin.StandbyFollowing && st.Standby.Revision == revision
		return follows && withoutIdleLeases(s.LeaderState()) == want
	})
	s.AwaitEqual()
}

var leaseInState = regexp.MustCompile(`lease (\d+) for \d+ s `)

// withoutIdleLeases removes the leases without keys from a result of nodetest.DescribeStore. The archive does not show
// when they begin and end, so a standby learns them only in a switchover.
func withoutIdleLeases(state string) string {
	return leaseInState.ReplaceAllStringFunc(state, func(lease string) string {
		if strings.Contains(state, " l"+leaseInState.FindStringSubmatch(lease)[1]+")") {
			return lease
		}
		return ""
	})
}

func (s site) names() []string { return slices.Sorted(maps.Keys(s.Members())) }

func (s site) revision() int64 {
	leader := s.Member(s.Leader())
	nodetest.NoError(s.t, leader.Runner.Barrier(nodetest.Context(s.t)))
	return int64(leader.Disk.Store.Revision())
}

// request sends a role request as `raftsman promote` does. It repeats the request after a change of the leader.
func (s site) request(r admin.RoleRequest) {
	s.t.Helper()
	r.ClusterID = s.await("a leader", func(admin.Status) bool { return true }).ClusterID
	nodetest.Eventually(s.t, "an accepted request", func() error {
		url := "http://root:" + nodetest.Password + "@" + s.Member(s.Leader()).ClientAddress()
		return admin.Client{HTTP: s.HTTPClient(nil)}.SetRole(s.t.Context(), url, r)
	})
}

func (s site) demote()  { s.request(admin.RoleRequest{Standby: true}) }
func (s site) promote() { s.request(admin.RoleRequest{}) }
func (s site) confirm() { s.request(admin.RoleRequest{Confirmation: rand.Text()}) }

func (s site) put(key, value string) {
	s.t.Helper()
	nodetest.Put(s.t, s.KV(s.Leader()), key, value)
}

// checkClosed checks that no member serves a read or a write.
func (s site) checkClosed() {
	s.t.Helper()
	for _, name := range s.names() {
		client, ctx := s.KV(name), nodetest.Context(s.t)
		_, readErr := client.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
		_, writeErr := client.Put(ctx, &pb.PutRequest{Key: []byte("written to a standby")})
		if readErr == nil || writeErr == nil {
			s.t.Fatalf("%s serves clients of a standby: %v", name, errors.Join(readErr, writeErr))
		}
	}
}

func (s site) crashAll() (restart func()) {
	names := s.names()
	for _, name := range names {
		s.Crash(name)
	}
	return func() {
		for _, name := range names {
			s.Restart(name)
		}
	}
}

func (s site) crashLeader() {
	leader := s.Leader()
	s.Crash(leader)
	s.Restart(leader)
}
