package clients

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/server/certs"
)

// rabbitBin has RabbitMQ's own scripts. Those on the PATH change to the user and the files of the system's broker.
const rabbitBin = "/usr/lib/rabbitmq/bin"

// TestRabbitMQ starts two brokers that know only one member of Raftsman each. Their peer discovery takes a lock of the
// Lock service, and registers them under leases. They must form one cluster, as the user of their recipe.
func TestRabbitMQ(t *testing.T) {
	p := need(t)
	needRabbitMQ(t)
	t.Parallel()
	began := time.Now()
	g := newGroup(t, raftsman, p)
	user := g.followRecipe("RabbitMQ")
	files := g.issue(pki.Leaf{CommonName: user, Client: true}, t.TempDir())

	reserved := members.ReserveFor(t).Members("")

	// Erlang would start its port mapper as a daemon, which would outlive the test.
	mapperPort := portOf(reserved[2].Client)
	startProcessGroup(t, exec.Command("epmd", "-address", "127.0.0.1", "-port", mapperPort), t.TempDir())
	g.until("the port mapper listens", func(ctx context.Context) error {
		return exec.CommandContext(ctx, "epmd", "-port", mapperPort, "-names").Run()
	})

	var brokers []broker
	for i := range 2 {
		b := broker{
			name:       fmt.Sprintf("rabbit%d@localhost", i),
			dir:        t.TempDir(),
			port:       portOf(reserved[i].Peer),
			mapperPort: mapperPort,
		}
		b.start(t, "localhost:"+portOf(g.members[i].Client), files) // RabbitMQ verifies only host names
		g.until(b.name+" has started", func(context.Context) error { return b.checkLog("Server startup complete") })
		brokers = append(brokers, b)
	}

	running, err := brokers[0].command("rabbitmqctl", "eval", "rabbit_mnesia:cluster_nodes(running).").CombinedOutput()
	for _, b := range brokers {
		if err != nil || !strings.Contains(string(running), b.name) {
			t.Errorf("%s is not among the running brokers: %s, %v", b.name, running, err)
		}
	}

	for _, m := range g.members[:2] {
		checkLocked(t, m)
	}
	say("clients: RabbitMQ: a cluster of two in %v", time.Since(began).Round(time.Second))
}

// checkLocked checks that a member has served a call of Lock.
func checkLocked(t *testing.T, m *member) {
	t.Helper()
	page, err := members.Get(t.Context(), "http://"+m.Metrics+"/metrics")
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(page)) {
		served := strings.Contains(line, `grpc_method="Lock"`) && strings.Contains(line, `grpc_code="OK"`)
		if served && !strings.HasSuffix(line, " 0\n") {
			return
		}
	}
	t.Errorf("%s has served no call of Lock", m.Name)
}

// needRabbitMQ installs RabbitMQ if it is missing, as root on Debian. Elsewhere the test fails.
func needRabbitMQ(t *testing.T) {
	t.Helper()
	_, err := os.Stat(rabbitBin)
	if err == nil {
		return
	}
	if _, debian := exec.LookPath("apt-get"); debian != nil || os.Getuid() != 0 {
		t.Fatalf("install RabbitMQ (on Debian 12, as root: testdata/rabbitmq/install.sh): %v", err)
	}

	if out, err := exec.CommandContext(t.Context(), "testdata/rabbitmq/install.sh").CombinedOutput(); err != nil {
		t.Fatalf("install RabbitMQ: %v\n%s", err, out)
	}
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // the addresses of members have one
	return port
}

// startProcessGroup starts a command with its output in the file log of a directory. When the test ends, it kills the
// command with its children, and prints the end of the log if the test has failed.
func startProcessGroup(t *testing.T, cmd *exec.Cmd, dir string) {
	t.Helper()
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()

	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // an error means that it has already exited
		_ = cmd.Wait()                                      // reports the kill as an error
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("the end of the log of %s:\n%s", cmd.Path, text[max(0, len(text)-3000):])
		}
	})
}

// broker is a node of RabbitMQ that listens only on loopback, and has all its files in one directory.
type broker struct {
	name, dir  string
	port       string // for other brokers
	mapperPort string
}

func (b broker) path(name string) string { return filepath.Join(b.dir, name) }

func (b broker) start(t *testing.T, endpoint string, files certs.Files) {
	t.Helper()
	config := "listeners.tcp = none\n" +
		"cluster_formation.peer_discovery_backend = etcd\n" +
		"cluster_formation.etcd.endpoints.1 = " + endpoint + "\n" +
		"cluster_formation.etcd.ssl_options.verify = verify_peer\n" +
		"cluster_formation.etcd.ssl_options.cacertfile = " + files.CA + "\n" +
		"cluster_formation.etcd.ssl_options.certfile = " + files.Cert + "\n" +
		"cluster_formation.etcd.ssl_options.keyfile = " + files.Key + "\n"

	err := errors.Join(
		os.WriteFile(b.path("rabbitmq.conf"), []byte(config), 0o600),
		os.WriteFile(b.path("plugins"), []byte("[rabbitmq_peer_discovery_etcd].\n"), 0o600),
		os.WriteFile(b.path(".erlang.cookie"), []byte("cookie"), 0o400))
	if err != nil {
		t.Fatal(err)
	}

	startProcessGroup(t, b.command("rabbitmq-server"), b.dir)
}

func (b broker) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(rabbitBin, name), args...)
	cmd.Dir = b.dir
	cmd.Env = append(os.Environ(),
		"HOME="+b.dir,
		"ERL_EPMD_PORT="+b.mapperPort,
		"ERL_EPMD_ADDRESS=127.0.0.1",
		"ERL_AFLAGS=-kernel inet_dist_use_interface {127,0,0,1} +sbwt none",
		"RABBITMQ_NODENAME="+b.name,
		"RABBITMQ_DIST_PORT="+b.port,
		"RABBITMQ_CONF_ENV_FILE="+os.DevNull,
		"RABBITMQ_CONFIG_FILE="+b.path("rabbitmq.conf"),
		"RABBITMQ_ENABLED_PLUGINS_FILE="+b.path("plugins"),
		"RABBITMQ_MNESIA_BASE="+b.path("data"),
		"RABBITMQ_LOG_BASE="+b.dir,
		"RABBITMQ_LOGS=-")
	return cmd
}

// checkLog returns an error unless the broker has logged a text.
func (b broker) checkLog(text string) error {
	log, err := os.ReadFile(b.path("log"))
	if err == nil && !strings.Contains(string(log), text) {
		err = fmt.Errorf("the log does not say %q", text)
	}
	return err
}
