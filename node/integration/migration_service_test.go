package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/api/admin"
	"raftsman.dev/node"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/nodetest"
)

// managedMigration is a cluster that copies a source. Its methods send the operator's requests.
type managedMigration struct {
	site
	id string
}

func startManagedMigration(t *testing.T, names ...string) managedMigration {
	return startManagedMigrationIn(t, nodetest.NewCluster(t), func(*node.Config) {}, names...)
}

func startManagedMigrationIn(
	t *testing.T, cluster *nodetest.Cluster, change func(*node.Config), names ...string,
) managedMigration {
	m := managedMigration{site: site{Cluster: cluster, t: t}, id: "00000000000000c1"}
	var joining []admin.Member
	for _, name := range names {
		cfg := m.NewConfig(name)
		cfg.Managed = true
		change(&cfg)
		address := m.Start(cfg).PeerAddress()
		joining = append(joining, admin.Member{
			ID:          m.Status(name).MemberID,
			Name:        name,
			PeerAddress: address,
			Suffrage:    admin.SuffrageLearner,
		})
	}

	first := admin.BootstrapRequest{ClusterID: m.id, MemberID: joining[0].ID}
	m.send(names[0], func(c admin.Client, url string) error { return c.Bootstrap(t.Context(), url, first) })
	for _, member := range joining[1:] {
		changes := []admin.ChangeRequest{{AddLearners: []admin.Member{member}}, {Promote: []string{member.ID}}}
		for _, change := range changes {
			m.send(m.Leader(), func(c admin.Client, url string) error {
				change.ClusterID = m.id
				change.Index = m.Status(names[0]).Membership.Index
				return c.Change(t.Context(), url, change)
			})
		}
	}

	m.send(m.Leader(), func(c admin.Client, url string) error {
		return c.Open(t.Context(), url, admin.OpenRequest{ClusterID: m.id, Migration: true})
	})
	return m
}

// send repeats a request until the named member accepts it.
func (m managedMigration) send(name string, request func(c admin.Client, url string) error) {
	m.t.Helper()
	nodetest.Eventually(m.t, "an accepted request", func() error {
		url := nodetest.BaseURL(m.OperatorTLS, m.Member(name).AdminAddress())
		return request(admin.Client{HTTP: m.HTTPClient(m.OperatorTLS)}, url)
	})
}

func (m managedMigration) setSource(source *admin.Source) {
	for _, name := range m.names() {
		m.send(name, func(c admin.Client, url string) error {
			return c.Migrate(m.t.Context(), url, admin.MigrateRequest{ClusterID: m.id, Source: source})
		})
	}
}

func (m managedMigration) cutOver() {
	m.send(m.Leader(), func(c admin.Client, url string) error {
		return c.SetRole(m.t.Context(), url, admin.RoleRequest{ClusterID: m.id})
	})
}

// awaitFollowing waits until the copy is ready for the cut-over, and all members have all writes of the source.
func (m managedMigration) awaitFollowing(source *migrationSource) {
	m.t.Helper()
	revision := source.revision()
	m.await("the copy follows the source", func(st admin.Status) bool {
		return st.Migration.Phase == admin.MigrationFollowing && st.Revision == revision && st.Migration.Problem == ""
	})
	m.AwaitEqual()
}

func startRaftsmanSource(t *testing.T) *migrationSource {
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) { cfg.Login.BcryptCost = 4 }, "source")
	config := etcdclient.Config{Endpoints: []string{clientEndpoint(cluster, "source")}}
	return &migrationSource{t: t, config: config, client: dialEtcdClient(t, config, config.Endpoints...)}
}

// checkManagedMigration corrects a wrong endpoint, loses the leader, and cuts over under load.
func checkManagedMigration(t *testing.T, source *migrationSource) {
	source.addUser("reader")
	source.putMany(200)
	source.put("leased", "v", clientv3.WithLease(source.grant(time.Hour)))
	m := startManagedMigration(t, "a", "b", "c")

	m.setSource(&admin.Source{Endpoints: []string{"http://" + nodetest.FreeAddress(t)}})
	m.await("the problem is reported", func(st admin.Status) bool {
		return strings.Contains(st.Migration.Problem, "no member reports its status")
	})
	corrected := &admin.Source{Endpoints: source.config.Endpoints}
	m.setSource(corrected)
	m.awaitFollowing(source)
	m.checkClosed()

	leftover := filepath.Join(m.Config(m.Leader()).DataDir, "member", "import", "snapshot.db")
	nodetest.WriteFile(t, leftover, []byte("a part of the source's snapshot"))
	m.crashLeader()
	if _, err := os.Stat(leftover); !os.IsNotExist(err) {
		t.Errorf("Stat of the crashed leader's download = %v, want it deleted", err)
	}
	source.put("after the crash", "v", clientv3.WithLease(source.grant(2*time.Hour)))
	source.grant(3 * time.Hour)
	m.setSource(corrected)
	m.awaitFollowing(source)

	waitForWriter := writeUntilRejected(source.ctx(), source.client)
	for _, name := range m.names() {
		nodetest.NoError(t, m.SetAccess(name, false))
	}
	m.cutOver()
	checkContains(t, "outcome", m.awaitPromotion(), fmt.Sprint("migrated at revision ", source.revision()))
	_, err := waitForWriter()
	checkErrorContains(t, "last write to the source", err, "corrupt")

	source.checkFrozen()
	client := dialEtcdClient(t, etcdclient.Config{}, clientEndpoint(m.Cluster, "b"))
	checkSameState(t, describeCluster(t, client), describeCluster(t, source.client))
}

func TestManagedMigrationFromRaftsman(t *testing.T) {
	t.Parallel()
	checkManagedMigration(t, startRaftsmanSource(t))
}

// The source lets every client do everything. The new cluster must not, not even for a moment.
func TestCutOverEnforcesTheOperatorsUsers(t *testing.T) {
	t.Parallel()
	source := startRaftsmanSource(t)
	m := startManagedMigration(t, "a")
	m.cutOver()
	m.setSource(&admin.Source{Endpoints: source.config.Endpoints})
	m.awaitFollowing(source)
	source.put("after the request", "v")
	m.awaitFollowing(source)

	nodetest.NoError(t, m.SetAccess("a", true))
	m.awaitPromotion()
	if !m.Member("a").Disk.Store.Auth().Enabled() {
		t.Error("the cluster serves clients without authentication")
	}
}

func TestManagedMigrationIsCanceled(t *testing.T) {
	t.Parallel()
	source := startRaftsmanSource(t)
	m := startManagedMigration(t, "a")
	m.setSource(&admin.Source{Endpoints: source.config.Endpoints})
	m.awaitFollowing(source)

	m.setSource(nil)
	m.await("the end of the copy", func(st admin.Status) bool { return st.Migration.Phase == admin.MigrationChecking })
	m.checkClosed()
	source.checkAlarms()
	source.checkWritable()
}
