package integration

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/node"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/certs"
)

// awaitClientFindings waits until the copy follows its source, and the findings about clients correspond to want. Each
// element of want is a part of one finding.
func (m managedMigration) awaitClientFindings(want ...string) {
	m.t.Helper()
	nodetest.Eventually(m.t, "the findings about clients", func() error {
		status := m.Status(m.Leader()).Migration
		got := slices.DeleteFunc(status.Findings, func(finding string) bool {
			return !strings.Contains(finding, "would reject") && !strings.Contains(finding, "unchecked") &&
				!strings.Contains(finding, "source's clients")
		})
		if status.Phase != admin.MigrationFollowing || !slices.EqualFunc(got, want, strings.Contains) {
			return fmt.Errorf("phase %s (%s) with the findings %q, want %q", status.Phase, status.Problem, got, want)
		}
		return nil
	})
}

// move is a migration between two clusters with TLS. The new cluster has the single member "x".
type move struct {
	managedMigration
	from, to *nodetest.TLSCluster
	// tenants is a CA that only the source trusts at first.
	tenants *nodetest.Authority
}

// newMove starts both clusters. The source accepts all kinds of clients.
func newMove(t *testing.T, sourceMembers ...string) move {
	m := move{from: nodetest.NewTLSCluster(t), to: nodetest.NewTLSCluster(t)}
	m.tenants = nodetest.NewAuthority(t, "shared")
	m.from.Files[pki.FileClientCA] = slices.Concat(m.from.ClientCA.Cert, m.tenants.Cert)
	m.from.Files[pki.FileClientMode] = []byte(pki.ModeAllow)
	m.from.Bootstrap(func(cfg *node.Config) {
		m.from.WithTLS(cfg)
		cfg.TLSMinVersion = certs.TLS12
	}, sourceMembers...)

	m.managedMigration = startManagedMigrationIn(t, m.to.Cluster, m.to.WithTLS, "x")
	return m
}

// begin starts the copy through the source's member "a" alone, as through a load balancer.
func (m move) begin() {
	cert, key := m.from.ClientCA.Sign(pki.Leaf{CommonName: "root", Client: true})
	m.setSource(&admin.Source{
		Endpoints: []string{"https://" + m.from.Member("a").ClientAddress()},
		CA:        m.from.ClientCA.Cert,
		Cert:      cert,
		Key:       key,
	})
}

// connect opens a connection to a member of the source, which stays open.
func (m move) connect(member string, config *tls.Config) {
	m.t.Helper()
	nodetest.Get(m.t, pb.NewKVClient(m.from.DialTLS(member, config)), "k")
}

// publish changes a TLS file of the new cluster.
func (m move) publish(file string, content []byte) {
	m.to.RollOut(map[string][]byte{file: content}, func() {})
}

func (m move) trust(ca *nodetest.Authority) {
	m.publish(pki.FileClientCA, slices.Concat(m.to.Files[pki.FileClientCA], ca.Cert))
}

func presentingUser(ca *nodetest.Authority, user string) *tls.Config {
	return ca.Presenting(pki.Leaf{CommonName: user, Client: true})
}

func TestMigrationReportsClientOfUntrustedCA(t *testing.T) {
	t.Parallel()
	m := newMove(t, "a", "b", "c")
	m.from.RestartWith("a", func(*node.Config) {}) // closes the connection with which the test has added the members
	m.from.AwaitReady("a")
	tenant := presentingUser(m.tenants, "tenant")
	m.connect("b", tenant)
	nodetest.NoError(t, m.SetAccess("x", false))
	m.begin()

	// The new cluster does not trust the migration's own certificate either, but no client depends on that.
	m.awaitClientFindings(`would reject the client at 127.0.0.1, with a certificate for "tenant" from the CA ` +
		`"CN=shared": it does not trust that CA`)
	page := m.to.MetricsPage("x", "/v1/status").Text
	if !strings.Contains(page, string(admin.MigrationFollowing)) || strings.Contains(page, "tenant") {
		t.Errorf("read-only status = %s, want the migration without the source's clients", page)
	}

	m.trust(m.tenants)
	m.awaitClientFindings()

	m.from.Stop("c")
	m.awaitClientFindings("unchecked, because member c does not answer")

	m.cutOver()
	nodetest.Eventually(t, "the tenant's access to the new cluster", func() error { return m.TryRead("x", tenant) })
}

// Each finding must agree with what the new cluster does after the cut-over, which no finding blocks.
func TestMigrationFindingsPredictRejections(t *testing.T) {
	t.Parallel()
	m := newMove(t, "a")
	revoked := clientOf(t, m.tenants)
	revoked.InsecureSkipVerify = true // it connects to both clusters
	oldTLS := presentingUser(m.tenants, "old")
	oldTLS.MaxVersion = tls.VersionTLS12
	account := pki.ServiceAccount{Namespace: "old", Name: "shop"}
	accepted := presentingUser(m.tenants, "kept")
	rejected := []*tls.Config{
		m.tenants.Presenting(pki.Leaf{CommonName: "ended", Client: true, Grant: "grant s-1"}),
		oldTLS,
		revoked,
		m.tenants.Presenting(pki.Leaf{URI: account.URI(), Client: true}),
		{InsecureSkipVerify: true},
		nil,
	}
	for _, client := range append(rejected, accepted) {
		m.connect("a", client)
	}

	m.trust(m.tenants)
	m.publish(pki.FileClientCRL, revocationList(t, m.tenants, revoked))
	m.publish(pki.FileClientGrants, pki.Grants{Series: "s", Last: 1}.Encode())
	readAll := []admin.Permission{{Read: true}}
	nodetest.NoError(t, m.SetAccess("x", true, admin.User{Name: "kept", Permissions: readAll}))
	m.begin()
	m.awaitClientFindings(
		`"client" from the CA "CN=shared": the certificate with serial number`,
		`"ended" from the CA "CN=shared": the certificate is revoked`,
		`"old" from the CA "CN=shared": this port requires TLS 1.3`,
		fmt.Sprintf(`%q from the CA "CN=shared": it will not have that user`, account.User()),
		"without a certificate: the port requires TLS",
		"without a certificate: the port requires a client certificate",
	)

	m.cutOver()
	nodetest.Eventually(t, "access to the new cluster", func() error { return m.TryRead("x", accepted) })
	for i, client := range rejected {
		if m.TryRead("x", client) == nil {
			t.Errorf("the new cluster serves client %d, which a finding has named", i)
		}
	}
}

func TestMigrationLimitsItsClientFindings(t *testing.T) {
	t.Parallel()
	m := newMove(t, "a")
	var want []string
	for i := range 13 {
		user := fmt.Sprintf("tenant-%02d", i)
		m.connect("a", presentingUser(m.tenants, user))
		want = append(want, user)
	}
	nodetest.NoError(t, m.SetAccess("x", false))
	m.begin()
	m.awaitClientFindings(append(want[:10], "do not fit into this list: 3")...)

	// The source's own list is limited too.
	m.trust(m.tenants)
	for range 30 {
		m.connect("a", presentingUser(m.tenants, strings.Repeat("x", 20<<10)))
	}
	m.awaitClientFindings("unchecked, because it has too many to list")
}

func TestMigrationReportsPasswordUsers(t *testing.T) {
	t.Parallel()
	source := nodetest.StartAuthCluster(t, nil, "a")
	source.Manage("a")
	hash, err := bcrypt.GenerateFromPassword([]byte(nodetest.Password), bcrypt.MinCost)
	nodetest.NoError(t, err)
	app := admin.User{Name: "app", PasswordHash: string(hash), Permissions: []admin.Permission{{Read: true}}}
	nodetest.Eventually(t, "the managed user", func() error { return source.SetAccess("a", true, app) })

	endpoint := clientEndpoint(source.Cluster, "a")
	logIn := func(user string) *migrationSource {
		client := dialEtcdClient(t, etcdclient.Config{User: user, Password: nodetest.Password}, endpoint)
		s := &migrationSource{t: t, client: client}
		s.revision() // the source learns the connection's user from a request
		return s
	}
	logIn("app")
	logIn("u")

	m := startManagedMigration(t, "x")
	m.setSource(&admin.Source{Endpoints: []string{endpoint}, User: "root", Password: nodetest.Password})
	m.awaitClientFindings("the users of the source's clients are unchecked")

	// The cut-over copies a user that the operator does not manage, even if it is newer than the snapshot.
	logIn("root").addUser("any")
	logIn("any")
	nodetest.NoError(t, m.SetAccess("x", true))
	m.awaitClientFindings(`logged in as "app": it will not have that user`)

	nodetest.NoError(t, m.SetAccess("x", true, admin.User{Name: "app", Permissions: app.Permissions}))
	m.awaitClientFindings(`logged in as "app": that user will have no password`)

	nodetest.NoError(t, m.SetAccess("x", true, app))
	m.awaitClientFindings(`the password is unchecked for the client at 127.0.0.1, without a certificate, logged in`)
}

func TestOnlyRootListsConnections(t *testing.T) {
	t.Parallel()
	c := nodetest.StartAuthCluster(t, nil, "a", "b")
	conn := c.Dial("a")
	var list wrapperspb.BytesValue
	for ctx, want := range map[context.Context]error{
		nodetest.Context(t): rpctypes.ErrGRPCUserEmpty,
		c.User:              rpctypes.ErrGRPCPermissionDenied,
	} {
		nodetest.Expect(t, want)(nil, conn.Invoke(ctx, admin.ConnectionsFullMethod, &emptypb.Empty{}, &list))
	}

	nodetest.NoError(t, conn.Invoke(c.Root, admin.ConnectionsFullMethod, &emptypb.Empty{}, &list))
	if got := string(list.GetValue()); !strings.Contains(got, `"user":"root"`) || strings.Contains(got, "unlisted") {
		t.Errorf("list = %s, want root's connection, and an answer from every member", got)
	}
}
