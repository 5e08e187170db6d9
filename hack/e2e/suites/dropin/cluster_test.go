//go:build linux

package dropin

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"raftsman.dev/api/pki"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/nodetest"
)

const (
	// waitLimit allows for a busy machine, and for the delay of 12 seconds before a new member forms a cluster alone.
	waitLimit = time.Minute
	// attemptLimit ends a request that a member has accepted and will never answer.
	attemptLimit = 2 * time.Second

	joinFlag = "--initial-cluster-state=existing"
)

// commonFlags make the tests faster. Without the last flag, etcd rejects membership changes for five seconds.
var commonFlags = []string{
	"--heartbeat-interval=50",
	"--election-timeout=500",
	"--bcrypt-cost=4",
	"--strict-reconfig-check=false",
}

// clusters counts the clusters of all tests, so that each gets other addresses.
var clusters atomic.Uint32

// cluster is a set of machines, each with a data directory and a command line for a program named etcd.
type cluster struct {
	t       *testing.T
	dir     string
	members []*member
	ledger  *ledger

	flags []string    // for every start of every member
	tls   *tls.Config // of the clients; nil for plain text
}

// member is one machine of a cluster.
type member struct {
	*members.Process
	cluster *cluster
	client  *clientv3.Client // connects only to this member

	name string
	ip   string
	dir  string

	listed []*member // in --initial-cluster
	flags  []string  // for every start of this member

	log      string
	logStart int // the size of the log at the last start
}

// newCluster returns a cluster whose members list each other, and do not run yet.
func newCluster(t *testing.T, size int, flags ...string) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), ledger: newLedger(), flags: flags}
	number := clusters.Add(1)

	for i := range size {
		name := fmt.Sprintf("m%d", i)
		m := &member{
			cluster: c,
			name:    name,
			ip:      fmt.Sprintf("10.%d.%d.%d", number/256, number%256, i+1),
			dir:     filepath.Join(c.dir, name),
			log:     filepath.Join(c.dir, name+".log"),
		}
		m.Process = members.NewProcess(t, m.log)
		m.client = m.connect("", "")
		c.members = append(c.members, m)
	}

	for _, m := range c.members {
		m.listed = c.members
	}
	return c
}

// startCluster returns a cluster that serves.
func startCluster(t *testing.T, program string, size int, flags ...string) *cluster {
	t.Helper()
	c := newCluster(t, size, flags...)
	c.start(program)
	c.awaitServing()
	return c
}

// growCluster builds a cluster as kubeadm does. Each member joins as a learner, and lists only the members up to itself
// for the rest of its life.
func growCluster(t *testing.T, program string, size int, flags ...string) *cluster {
	t.Helper()
	c := newCluster(t, size, flags...)

	for i, m := range c.members {
		m.listed = c.members[:i+1]
		if i == 0 {
			m.start(program)
		} else {
			id := c.members[0].addLearner(m)
			m.join(program)
			c.members[0].promote(id)
		}
		m.awaitServing()
	}
	return c
}

// join starts a member that has been added. It may ask any listed member for the membership, so all must know of it.
func (m *member) join(program string) {
	m.cluster.t.Helper()
	for _, other := range m.listed {
		if other != m {
			other.awaitServing()
		}
	}

	m.flags = []string{joinFlag}
	m.start(program)
}

// enableTLS requires certificates on the client and peer ports. As with most of etcd's installers, one CA signs a
// certificate that is valid for both servers and clients.
func (c *cluster) enableTLS() {
	hosts := []string{sourceIP}
	for _, m := range c.members {
		hosts = append(hosts, m.ip)
	}

	ca, err := pki.NewCA("etcd-ca", time.Now(), time.Hour)
	nodetest.NoError(c.t, err)
	leaf := pki.Leaf{CommonName: "etcd", Hosts: hosts, Server: true, Client: true}
	issued, err := ca.Issue(leaf, time.Now(), time.Hour)
	nodetest.NoError(c.t, err)

	c.flags = append(c.flags, "--client-cert-auth", "--peer-client-cert-auth")
	files := map[string][]byte{"trusted-ca-file": ca.Cert, "cert-file": issued.Cert, "key-file": issued.Key}
	for flag, text := range files {
		path := filepath.Join(c.dir, flag)
		nodetest.NoError(c.t, os.WriteFile(path, text, 0o600))
		c.flags = append(c.flags, "--"+flag+"="+path, "--peer-"+flag+"="+path)
	}

	pair, err := tls.X509KeyPair(issued.Cert, issued.Key)
	nodetest.NoError(c.t, err)
	c.tls = &tls.Config{
		RootCAs:      pki.NewPool([]*x509.Certificate{ca.Certificate}),
		Certificates: []tls.Certificate{pair},
	}

	for _, m := range c.members {
		m.client = m.connect("", "")
	}
}

func (c *cluster) start(program string) {
	c.t.Helper()
	for _, m := range c.members {
		m.start(program)
	}
}

// stop ends the members one after the other. If all were stopped at once, etcd's leader would try for seconds to
// transfer its leadership.
func (c *cluster) stop(signal syscall.Signal) {
	for _, m := range c.members {
		m.stop(signal)
	}
}

// swap replaces the program of one member after the other, as a playbook does that waits for nothing.
func (c *cluster) swap(program string) {
	c.t.Helper()
	for _, m := range c.members {
		m.stop(syscall.SIGTERM)
		m.start(program)
	}
}

func (c *cluster) awaitServing() {
	c.t.Helper()
	for _, m := range c.members {
		m.awaitServing()
	}
}

// await polls a condition. It fails the test at once if a member exits unexpectedly.
func (c *cluster) await(what string, check func(context.Context) error) {
	c.t.Helper()
	members.Wait{Limit: waitLimit, Attempt: attemptLimit, Abort: c.crashed}.Require(c.t, what, check)
}

func (c *cluster) crashed() error {
	for _, m := range c.members {
		if state, crashed := m.Crashed(); crashed {
			return fmt.Errorf("member %s has exited: %s", m.name, state)
		}
	}
	return nil
}

// requireVoters requires that each member lists exactly the members of the cluster, under their names and as voters.
func (c *cluster) requireVoters() {
	c.t.Helper()
	var want []string
	for _, m := range c.members {
		want = append(want, fmt.Sprintf("%s [%s] learner=false", m.name, m.peerURL()))
	}
	slices.Sort(want)

	for _, m := range c.members {
		c.await(m.name+" lists all members as voters", func(ctx context.Context) error {
			list, err := m.client.MemberList(ctx)
			if err != nil {
				return err
			}

			var got []string
			for _, x := range list.Members {
				got = append(got, fmt.Sprintf("%s %v learner=%v", x.Name, x.PeerURLs, x.IsLearner))
			}
			slices.Sort(got)

			if !slices.Equal(got, want) {
				return fmt.Errorf("got the members %q, want %q", got, want)
			}
			return nil
		})
	}
}

// run runs a program that must succeed.
func (c *cluster) run(program string, args ...string) {
	c.t.Helper()
	if out, err := c.try(program, args...); err != nil {
		c.t.Fatalf("%s %s has failed: %v\n%s", program, strings.Join(args, " "), err, out)
	}
}

// try runs a program, and returns both of its outputs.
func (c *cluster) try(program string, args ...string) (string, error) {
	out, err := exec.CommandContext(nodetest.Context(c.t), pathOf(c.t, program), args...).CombinedOutput()
	return string(out), err
}

func (m *member) url(port int) string {
	scheme := "http"
	if m.cluster.tls != nil {
		scheme = "https"
	}
	return fmt.Sprintf("%s://%s:%d", scheme, m.ip, port)
}

func (m *member) clientURL() string { return m.url(2379) }
func (m *member) peerURL() string   { return m.url(2380) }

// path returns the path of a file in the data directory.
func (m *member) path(name string) string { return filepath.Join(m.dir, name) }

// identityFlags returns the flags that a member shares with `etcdutl snapshot restore`.
func (m *member) identityFlags(listed []*member) []string {
	var entries []string
	for _, x := range listed {
		entries = append(entries, x.name+"="+x.peerURL())
	}

	return []string{
		"--name=" + m.name,
		"--initial-advertise-peer-urls=" + m.peerURL(),
		"--initial-cluster=" + strings.Join(entries, ","),
	}
}

// start runs a program with the member's command line and further flags. It does not wait.
func (m *member) start(program string, flags ...string) {
	m.cluster.t.Helper()
	command := []string{
		pathOf(m.cluster.t, program),
		"--data-dir=" + m.dir,
		"--listen-client-urls=" + m.clientURL(),
		"--advertise-client-urls=" + m.clientURL(),
		"--listen-peer-urls=" + m.peerURL(),
	}
	m.Command = slices.Concat(command, m.identityFlags(m.listed), commonFlags, m.cluster.flags, m.flags, flags)

	m.logStart += len(m.output())
	m.Start()
}

func (m *member) stop(signal syscall.Signal) {
	m.End(signal)
	m.AwaitExit()
}

// output returns what the member has logged since its last start.
func (m *member) output() string {
	text, err := os.ReadFile(m.log)
	if err != nil {
		return "" // it has never been started
	}
	return string(text[m.logStart:])
}

// awaitOutput waits until the member has logged a line that contains all the texts.
func (m *member) awaitOutput(texts ...string) {
	m.cluster.t.Helper()
	m.cluster.await(fmt.Sprintf("%s logs %q", m.name, texts), members.Holds(func() bool {
		return m.findLine(texts...) != ""
	}))
}

// findLine returns the first line since the last start that contains all the texts, or "".
func (m *member) findLine(texts ...string) string {
	for line := range strings.Lines(m.output()) {
		lacks := func(text string) bool { return !strings.Contains(line, text) }
		if !slices.ContainsFunc(texts, lacks) {
			return line
		}
	}
	return ""
}

// remove deletes a file or a directory in the data directory, or all of it for ".".
func (m *member) remove(name string) {
	m.cluster.t.Helper()
	nodetest.NoError(m.cluster.t, os.RemoveAll(m.path(name)))
}

// connect returns a client that notices quickly when its member is back. The user may be empty.
func (m *member) connect(user, password string) *clientv3.Client {
	m.cluster.t.Helper()
	const reconnectDelay = 50 * time.Millisecond

	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{m.clientURL()},
		TLS:       m.cluster.tls,
		Username:  user,
		Password:  password,
		Logger:    zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: reconnectDelay, Multiplier: 1, MaxDelay: reconnectDelay},
			MinConnectTimeout: attemptLimit,
		})},
	})
	nodetest.NoError(m.cluster.t, err)

	m.cluster.t.Cleanup(func() { _ = client.Close() }) // it reports that its own context is canceled
	return client
}

// serves succeeds if the member answers a linearizable read. It leaves the data and the log as they are.
func (m *member) serves(ctx context.Context) error {
	_, err := m.client.Get(ctx, "probe")
	return err
}

func (m *member) awaitServing() {
	m.cluster.t.Helper()
	m.cluster.await(m.name+" serves", m.serves)
}

// put writes a key outside the ledger, and returns its revision.
func (m *member) put(key string) (revision int64) {
	m.cluster.t.Helper()
	m.cluster.await(m.name+" accepts a put", func(ctx context.Context) error {
		response, err := m.client.Put(ctx, key, "")
		if err == nil {
			revision = response.Header.Revision
		}
		return err
	})
	return revision
}

// requireKey requires that a key exists, or that it does not.
func (m *member) requireKey(key string, want bool) {
	m.cluster.t.Helper()
	response, err := m.client.Get(nodetest.Context(m.cluster.t), key)
	nodetest.NoError(m.cluster.t, err)

	if got := response.Count > 0; got != want {
		m.cluster.t.Errorf("%s has the key %.40q: got %v, want %v", m.name, key, got, want)
	}
}

// header returns the IDs of the member and its cluster, and the current revision.
func (m *member) header() *pb.ResponseHeader {
	m.cluster.t.Helper()
	response, err := m.client.Get(nodetest.Context(m.cluster.t), "probe")
	nodetest.NoError(m.cluster.t, err)
	return response.Header
}

// addLearner adds a learner. Like the following functions, it allows for an attempt that succeeds without a response.
func (m *member) addLearner(learner *member) (id uint64) {
	m.cluster.t.Helper()
	return m.add(learner, m.client.MemberAddAsLearner)
}

func (m *member) add(
	added *member,
	request func(context.Context, []string) (*clientv3.MemberAddResponse, error),
) (id uint64) {
	m.cluster.t.Helper()
	m.cluster.await(added.name+" is added", func(ctx context.Context) error {
		if _, err := request(ctx, []string{added.peerURL()}); ignore(err, rpctypes.ErrPeerURLExist) != nil {
			return err
		}

		list, err := m.client.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, x := range list.Members {
			if slices.Contains(x.PeerURLs, added.peerURL()) {
				id = x.ID
				return nil
			}
		}
		return errors.New("it is not listed")
	})
	return id
}

func (m *member) promote(id uint64) {
	m.cluster.t.Helper()
	m.cluster.await("the learner is promoted", func(ctx context.Context) error {
		_, err := m.client.MemberPromote(ctx, id)
		return ignore(err, rpctypes.ErrMemberNotLearner)
	})
}

func (m *member) removeMember(id uint64) {
	m.cluster.t.Helper()
	m.cluster.await("the member is removed", func(ctx context.Context) error {
		_, err := m.client.MemberRemove(ctx, id)
		return ignore(err, rpctypes.ErrMemberNotFound)
	})
}

func ignore(err, harmless error) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}

// saveSnapshot returns the path of a new snapshot.
func (m *member) saveSnapshot() string {
	m.cluster.t.Helper()
	path := filepath.Join(m.cluster.t.TempDir(), "snapshot.db")
	m.cluster.run("etcdctl", "--endpoints="+m.clientURL(), "snapshot", "save", path)
	return path
}

// restore creates a data directory for the member with the command `snapshot restore` of a tool.
func (m *member) restore(tool, snapshot, dir string, flags ...string) {
	m.cluster.t.Helper()
	command := []string{"snapshot", "restore", snapshot, "--data-dir=" + dir}
	m.cluster.run(tool, slices.Concat(command, m.identityFlags(m.cluster.members), flags)...)
}
