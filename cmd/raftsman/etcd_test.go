package main

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"raftsman.dev/cmd/internal/release"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/etcdapi"
)

// Raftsman can be installed under the name etcd, as a drop-in replacement. These tests check what tools that start etcd
// rely on.

// readyLine is the log message for which tools that start etcd wait.
const readyLine = "ready to serve client requests"

// etcdProcess returns a command that runs this test binary under the name etcd, which makes TestMain call main.
func etcdProcess(t *testing.T, args string) *exec.Cmd {
	self, err := os.Executable()
	nodetest.NoError(t, err)

	cmd := exec.CommandContext(nodetest.Context(t), self, strings.Fields(args)...)
	cmd.Args[0] = "/usr/local/bin/etcd"
	return cmd
}

// runningEtcd is a Raftsman member that runs in a child process under the name etcd.
type runningEtcd struct {
	lines *bufio.Scanner
	log   strings.Builder // the log lines read so far
	kill  func()
}

func startEtcd(t *testing.T, args string) *runningEtcd {
	cmd := etcdProcess(t, args)
	log, err := cmd.StderrPipe()
	nodetest.NoError(t, err)
	nodetest.NoError(t, cmd.Start())

	kill := sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	t.Cleanup(kill)
	return &runningEtcd{lines: bufio.NewScanner(log), kill: kill}
}

// await reads the member's log until a line contains text.
func (e *runningEtcd) await(t *testing.T, text string) {
	t.Helper()
	for e.lines.Scan() {
		fmt.Fprintln(&e.log, e.lines.Text())
		if strings.Contains(e.lines.Text(), text) {
			return
		}
	}
	t.Fatalf("the member's log ended, want a line that contains %q:\n%s", text, &e.log)
}

func TestCommandLinesUnderEtcdsName(t *testing.T) {
	t.Chdir(t.TempDir())

	// A member named old has data from a run under the name raftsman. It must not start empty in old.etcd.
	nodetest.NoError(t, os.MkdirAll("old.raftsman/member", 0o700))

	for _, test := range []struct {
		args     string
		wantText string
		fails    bool
	}{
		{"--version", "etcd Version: " + etcdapi.Version + "\nGit SHA: ", false},
		{"-version", "\nRaftsman Version: " + release.Version + "\n", false},
		{"-help", "--initial-cluster-state", false},
		{"new-cluster --help", "etcd new-cluster", false},
		{"gateway start --endpoints=a:1", "etcd's own binary", true},
		{"grpc-proxy start", "etcd's own binary", true},
		{"-auto-tls", "`/usr/local/bin/etcd certs`", true},
		{"-name old", "pass --data-dir old.raftsman to use the existing data", true},
		{"-listen-admin-urls http://192.0.2.1:1", "--insecure", true},
	} {
		out, err := etcdProcess(t, test.args).CombinedOutput()
		if (err != nil) != test.fails {
			t.Errorf("etcd %s: error = %v, want failure = %t", test.args, err, test.fails)
		}
		if !strings.Contains(string(out), test.wantText) {
			t.Errorf("etcd %s: output:\n%s\nwant it to contain %q", test.args, out, test.wantText)
		}
	}
}

// Members must log readyLine at every start, but only once they have a quorum.
func TestReadyLine(t *testing.T) {
	t.Chdir(t.TempDir())
	peers := map[string]string{"a": nodetest.FreePort(t), "b": nodetest.FreePort(t)}
	start := func(name string) *runningEtcd {
		return startEtcd(t, fmt.Sprintf(`-name %s -election-timeout 200 -heartbeat-interval 20
			-listen-client-urls http://127.0.0.1:0 -listen-peer-urls http://127.0.0.1:%s
			-initial-cluster a=http://127.0.0.1:%s,b=http://127.0.0.1:%s`, name, peers[name], peers["a"], peers["b"]))
	}

	// The first round bootstraps the cluster, and the second restarts it. whileAlone is the log text that shows that a
	// is waiting for b.
	for _, whileAlone := range []string{"waiting for", `"pre-candidate"`} {
		a := start("a")
		a.await(t, whileAlone)
		if strings.Contains(a.log.String(), readyLine) {
			t.Fatalf("the member logged %q without a quorum, want it to wait:\n%s", readyLine, &a.log)
		}

		b := start("b")
		a.await(t, readyLine)
		b.await(t, readyLine)
		a.kill()
		b.kill()
	}
}

// An added learner logs readyLine as a learner. An added voter logs it only after it has been promoted.
func TestReadyLineOfAddedMember(t *testing.T) {
	for _, isLearner := range []bool{true, false} {
		cluster := nodetest.StartCluster(t, nil, "a")
		members := pb.NewClusterClient(cluster.Dial("a"))
		peer := "http://" + nodetest.FreeAddress(t)
		add := &pb.MemberAddRequest{PeerURLs: []string{peer}, IsLearner: isLearner}
		nodetest.Expect(t, nil)(members.MemberAdd(nodetest.Context(t), add))

		b := startEtcd(t, fmt.Sprintf(`-name b -data-dir %s -listen-client-urls http://127.0.0.1:0 -listen-peer-urls %s
			-initial-cluster-state existing -initial-cluster a=http://%s,b=%s`,
			t.TempDir(), peer, cluster.Member("a").PeerAddress(), peer))
		b.await(t, readyLine)

		voters, _ := cluster.Member("a").Runner.Status().Membership.Voters()
		if isPromoted := len(voters) == 2; isPromoted == isLearner {
			t.Errorf("IsLearner %t: promoted when ready = %t, want %t; voters: %v",
				isLearner, isPromoted, !isLearner, voters)
		}
	}
}

// With --listen-client-http-urls, the gRPC port must not serve HTTP, and the HTTP port must not serve gRPC. etcd
// behaves the same way, and firewall rules may rely on it.
func TestSeparateHTTPURLs(t *testing.T) {
	t.Chdir(t.TempDir())
	forGRPC := "127.0.0.1:" + nodetest.FreePort(t)
	forHTTP := "127.0.0.1:" + nodetest.FreePort(t)
	const flags = "--listen-peer-urls=http://127.0.0.1:0 --listen-client-urls=http://%s " +
		"--listen-client-http-urls=http://%s"
	startEtcd(t, fmt.Sprintf(flags, forGRPC, forHTTP)).await(t, readyLine)

	for _, address := range []string{forGRPC, forHTTP} {
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		nodetest.NoError(t, err)
		_, err = pb.NewKVClient(conn).Range(nodetest.Context(t), &pb.RangeRequest{Key: []byte("k")})
		nodetest.NoError(t, conn.Close())
		if (err == nil) != (address == forGRPC) {
			t.Errorf("gRPC at %s: %v; want it served only at %s", address, err, forGRPC)
		}

		response, err := http.Get("http://" + address + "/version")
		if err == nil {
			nodetest.NoError(t, response.Body.Close())
		}
		if (err == nil) != (address == forHTTP) {
			t.Errorf("HTTP at %s: %v; want it served only at %s", address, err, forHTTP)
		}
	}
}

// checkHTTPStatus checks the status of the response to a request without a client certificate.
func checkHTTPStatus(t *testing.T, method, url string, want int) {
	t.Helper()
	request, err := http.NewRequestWithContext(nodetest.Context(t), method, url, strings.NewReader(`{"key": "aw=="}`))
	nodetest.NoError(t, err)
	response, err := http.DefaultClient.Do(request)
	nodetest.NoError(t, err)
	nodetest.NoError(t, response.Body.Close())

	if response.StatusCode != want {
		t.Errorf("%s %s: got the status %d, want %d", method, url, response.StatusCode, want)
	}
}

// If client certificates are required, a plain HTTP URL for probes must not give access to the data.
func TestPlainHTTPURLBesideClientCertificates(t *testing.T) {
	t.Chdir(t.TempDir())
	ca := nodetest.NewAuthority(t, "clients")
	cert, key := ca.SignLoopback("server")
	nodetest.WriteFile(t, "ca.crt", ca.Cert)
	nodetest.WriteFile(t, "server.crt", cert)
	nodetest.WriteFile(t, "server.key", key)

	address := "127.0.0.1:" + nodetest.FreePort(t)
	const flags = "--listen-peer-urls=http://127.0.0.1:0 --listen-client-urls=https://127.0.0.1:0 " +
		"--cert-file=server.crt --key-file=server.key --trusted-ca-file=ca.crt --client-cert-auth " +
		"--listen-client-http-urls=http://"
	startEtcd(t, flags+address).await(t, readyLine)

	url := "http://" + address
	checkHTTPStatus(t, http.MethodGet, url+"/version", http.StatusOK)
	checkHTTPStatus(t, http.MethodPost, url+"/v3/kv/put", http.StatusForbidden)
	checkHTTPStatus(t, http.MethodPost, url+"/v3beta/kv/range", http.StatusForbidden)
	checkHTTPStatus(t, http.MethodGet, url+"/v1/status", http.StatusForbidden)
}

func TestGatewayCanBeDisabled(t *testing.T) {
	for enabled, want := range map[bool]int{true: http.StatusOK, false: http.StatusNotFound} {
		t.Chdir(t.TempDir())
		url := "http://127.0.0.1:" + nodetest.FreePort(t)
		const flags = "--listen-peer-urls=http://127.0.0.1:0 --listen-client-urls=%s --enable-grpc-gateway=%v"
		startEtcd(t, fmt.Sprintf(flags, url, enabled)).await(t, readyLine)

		checkHTTPStatus(t, http.MethodPost, url+"/v3/kv/put", want)
		checkHTTPStatus(t, http.MethodGet, url+"/version", http.StatusOK)
	}
}

// If only the program name is replaced in etcd's systemd unit, raftsman gets a member's settings but no subcommand.
// That must be an error, because printing the help would look like a successful start.
func TestSettingsWithoutCommand(t *testing.T) {
	t.Setenv("ETCD_NAME", "a")
	for args, rejected := range map[string]bool{
		"":                            true,
		"--snapshot-count=1 --name a": true,
		"--help":                      false,
		"node --name a":               false,
		"--data-dir=d inspect":        false,
	} {
		if err := rejectStartAsEtcd(newRootCommand(), strings.Fields(args)); (err != nil) != rejected {
			t.Errorf("raftsman %s: error = %v, want rejected = %t", args, err, rejected)
		}
	}
}
