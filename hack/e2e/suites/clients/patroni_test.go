package clients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/server/certs"
)

const (
	postgresBin = "/usr/lib/postgresql/15/bin"
	// patroniTTL is Patroni's default TTL: a primary that does not renew its lease is demoted after that time.
	patroniTTL = 30 * time.Second
	// failover is the time limit for every condition. A failover needs the expiry of the lease and then up to 10 s
	// until the standby's next check.
	failover = 2 * time.Minute
)

// TestPatroni runs two PostgreSQL servers under Patroni with default settings and Raftsman as its store. When
// Raftsman's leader is killed, the primary must stay the same. When the primary is killed, the standby must take over.
// Patroni is the user of its recipe.
func TestPatroni(t *testing.T) {
	p := need(t)
	needPatroni(t)
	t.Parallel()
	began := time.Now()
	g := newGroup(t, raftsman, p)
	servers := newServers(t, g, members.ReserveFor(t))
	primary, standby := servers[0], servers[1]
	primary.start()
	primary.until("it is the primary", func(s state) bool { return s.Role == "master" && s.State == "running" })
	standby.start()
	standby.until("it is a standby", func(s state) bool { return s.Role == "replica" && s.State == "running" })
	primary.until("the standby replicates", func(s state) bool { return len(s.Replication) == 1 })
	primary.sql("create table t (n int); insert into t values (1)")
	up := time.Since(began)

	first := primary.now()
	killed := time.Now()
	g.kill(leaderOf(g))
	// After this time, Patroni would have noticed the loss of its lease.
	after := primary.until("it has renewed its lease through other members", func(s state) bool {
		return time.Unix(s.Seen, 0).After(killed.Add(patroniTTL))
	})
	if after.Role != "master" || after.Timeline != first.Timeline {
		t.Errorf("after Raftsman's leader was killed the primary is %+v, it was %+v", after, first)
	}
	primary.sql("insert into t values (2)")
	primary.until("the standby replicates", func(s state) bool { return len(s.Replication) == 1 })

	killed = time.Now()
	primary.kill()
	standby.until("it takes over", func(s state) bool { return s.Role == "master" && s.Timeline > first.Timeline })
	took := time.Since(killed)
	if sum := standby.sql("insert into t values (3); select sum(n) from t"); !strings.Contains(sum, "6") {
		t.Errorf("the new primary has lost writes: %s", sum)
	}
	say("clients: Patroni: ready in %v, same primary after Raftsman's leader was killed, "+
		"failover %v after the primary was killed", up.Round(time.Second), took.Round(time.Second))
}

// needPatroni installs Patroni and PostgreSQL if they are missing, as root on Debian. Elsewhere the test fails.
func needPatroni(t *testing.T) {
	t.Helper()
	missing := func() error {
		_, err := exec.LookPath("patroni")
		_, postgres := os.Stat(filepath.Join(postgresBin, "initdb"))

		// With TLS, Debian's Patroni imports this module, although its package does not depend on it.
		idna := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", "import idna").Run()
		return errors.Join(err, postgres, idna)
	}

	err := missing()
	if err == nil {
		return
	}
	if _, debian := exec.LookPath("apt-get"); debian != nil || os.Getuid() != 0 {
		t.Fatalf("install Patroni and PostgreSQL 15 (on Debian 12, as root: testdata/patroni/install.sh): %v", err)
	}

	out, err := exec.CommandContext(t.Context(), "testdata/patroni/install.sh").CombinedOutput()
	if err = errors.Join(err, missing()); err != nil {
		t.Fatalf("install Patroni and PostgreSQL 15: %v\n%s", err, out)
	}
}

// server is a PostgreSQL server together with its Patroni.
type server struct {
	t                 *testing.T
	name, dir         string
	postgres, patroni string // host:port
	as                *syscall.Credential
	running           *exec.Cmd
}

// newServers prepares two servers. If the test runs as root, they run as the user postgres, because PostgreSQL does not
// run as root.
func newServers(t *testing.T, g *group, ports *members.Ports) [2]*server {
	t.Helper()
	var as *syscall.Credential
	if os.Getuid() == 0 {
		u, err := user.Lookup("postgres")
		if err != nil {
			t.Fatal(err)
		}
		uid, uerr := strconv.ParseUint(u.Uid, 10, 32)
		gid, gerr := strconv.ParseUint(u.Gid, 10, 32)
		if err := errors.Join(uerr, gerr); err != nil {
			t.Fatal(err)
		}
		as = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}

	holder := pki.Leaf{CommonName: g.followRecipe("Patroni"), Client: true}
	reserved := ports.Members("")
	var all [2]*server
	for i := range all {
		// The user postgres cannot access the directories that testing creates.
		dir, err := os.MkdirTemp("", "patroni-")
		if err == nil && as != nil {
			err = os.Chown(dir, int(as.Uid), int(as.Gid))
		}
		if err != nil {
			t.Fatal(err)
		}

		s := &server{
			t:        t,
			name:     fmt.Sprintf("pg%d", i),
			dir:      dir,
			postgres: reserved[i].Client,
			patroni:  reserved[i].Peer,
			as:       as,
		}

		t.Cleanup(s.close)
		config := s.config(addresses(g.members), g.issue(holder, dir))
		if err := os.WriteFile(s.path("patroni.yaml"), []byte(config), 0o644); err != nil {
			t.Fatal(err)
		}

		all[i] = s
	}

	return all
}

func (s *server) path(name string) string { return filepath.Join(s.dir, name) }

// config returns Patroni's configuration with paths and addresses, and defaults for everything else.
func (s *server) config(etcd []string, files certs.Files) string {
	return fmt.Sprintf(`scope: test
name: %s
restapi: {listen: %q, connect_address: %q}
etcd3: {hosts: [%s], protocol: https, cacert: %s, cert: %s, key: %s}
bootstrap:
  dcs: {}
  initdb: [{encoding: UTF8}, {auth: trust}, data-checksums]
postgresql:
  listen: %q
  connect_address: %q
  data_dir: %s
  bin_dir: %s
  pgpass: %s
  parameters: {unix_socket_directories: %s}
  authentication:
    superuser: {username: postgres, password: secret}
    replication: {username: replicator, password: secret}
`, s.name, s.patroni, s.patroni, strings.Join(etcd, ", "), files.CA, files.Cert, files.Key,
		s.postgres, s.postgres, s.path("data"), postgresBin, s.path("pgpass"), s.dir)
}

func (s *server) command(name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), name, args...)
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), "HOME="+s.dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.as}
	return cmd
}

func (s *server) start() {
	s.t.Helper()
	log, err := os.Create(s.path("log"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()
	s.running = s.command("patroni", s.path("patroni.yaml"))
	s.running.Stdout, s.running.Stderr = log, log
	if err := s.running.Start(); err != nil {
		s.t.Fatal(err)
	}
}

// kill kills Patroni first, so that it cannot restart PostgreSQL, and then stops PostgreSQL as in a crash.
func (s *server) kill() {
	if s.running == nil {
		return
	}

	_ = s.running.Process.Kill() // an error means that it has already exited
	_ = s.running.Wait()         // reports the kill as an error
	s.running = nil
	text, err := os.ReadFile(s.path("data/postmaster.pid"))
	if err != nil {
		return // not running
	}

	first, _, _ := strings.Cut(string(text), "\n")
	pid, err := strconv.Atoi(first)
	if err != nil {
		s.t.Errorf("%s: postmaster.pid: %v", s.name, err)
		return
	}

	// SIGQUIT is PostgreSQL's immediate shutdown. The next start runs crash recovery, and no shared memory remains.
	_ = syscall.Kill(pid, syscall.SIGQUIT)
	hasExited := members.Holds(func() bool { return syscall.Kill(pid, 0) != nil })
	err = members.Wait{Limit: waitLimit}.Until(context.Background(), hasExited)
	if err != nil {
		s.t.Errorf("%s: PostgreSQL does not exit: %v", s.name, err)
	}
}

// close stops the server and removes its files. If the test has failed, it prints the end of the log.
func (s *server) close() {
	s.kill()
	if s.t.Failed() {
		text, _ := os.ReadFile(s.path("log"))
		s.t.Logf("the end of the log of %s:\n%s", s.name, text[max(0, len(text)-3000):])
	}
	if err := os.RemoveAll(s.dir); err != nil {
		s.t.Error(err)
	}
}

// state is the status that Patroni reports for a server.
type state struct {
	State, Role string
	Timeline    int
	Seen        int64 `json:"dcs_last_seen"`
	Replication []struct{ State string }
}

func (s *server) ask(ctx context.Context) (st state, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.patroni+"/patroni", nil)
	if err != nil {
		return st, err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return st, err
	}
	defer resp.Body.Close()
	return st, json.NewDecoder(resp.Body).Decode(&st)
}

// until polls the server's state until is returns true.
func (s *server) until(what string, is func(state) bool) (st state) {
	s.t.Helper()
	wait := members.Wait{Limit: failover, Attempt: each}
	wait.Require(s.t, what+" ("+s.name+")", func(ctx context.Context) (err error) {
		if st, err = s.ask(ctx); err == nil && !is(st) {
			err = fmt.Errorf("it is %+v", st)
		}
		return err
	})
	return st
}

func (s *server) now() state {
	s.t.Helper()
	return s.until("it responds", func(state) bool { return true })
}

// sql runs SQL statements and returns their output.
func (s *server) sql(text string) string {
	s.t.Helper()
	host, port, _ := strings.Cut(s.postgres, ":")
	out, err := s.command(postgresBin+"/psql", "-X", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-h", host, "-p", port, "-U",
		"postgres", "-c", text).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: run the SQL %q: %v\n%s", s.name, text, err, out)
	}
	return string(out)
}
