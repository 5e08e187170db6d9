package clients

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"raftsman.dev/hack/e2e/internal/docpage"
	"raftsman.dev/hack/stress/members"
)

// The sections of the guide whose commands these tests run, and a line that `raftsman migrate` prints.
const (
	sectionMigrate  = "Copy and cut over"
	sectionUnfreeze = "If a migration fails"
	readyLine       = "ready for the cut-over"
)

func migrationPage(t *testing.T) map[string][]string {
	t.Helper()
	page, err := docpage.Commands("../../../docs/guides/standalone-migration.md")
	if err != nil {
		t.Fatal(err)
	}
	return page
}

// TestMigrationPage fails if the guide has a command that no test runs. Package kubestore runs the commands of the
// example and of the way back, and the end-to-end tests cover the operator.
func TestMigrationPage(t *testing.T) {
	got := map[string]int{}
	for section, commands := range migrationPage(t) {
		got[section] = len(commands)
	}
	want := map[string]int{sectionMigrate: 1, sectionUnfreeze: 1, "Example: a kube-apiserver": 2, "The way back": 3}
	if !maps.Equal(got, want) {
		t.Errorf("the page has the commands %v, but the tests run %v", got, want)
	}
}

// TestMigration runs `raftsman migrate` against etcd.
func TestMigration(t *testing.T) {
	p := need(t, etcd, "etcdctl")
	for name, test := range map[string]func(*testing.T, programs){
		"random writes":        migrateRandomWrites,
		"leader lost":          migrateWithoutLeader,
		"compacted":            migrateCompacted,
		"killed":               migrateKilled,
		"signals":              migrateSignals,
		"closed output":        migrateWithoutOutput,
		"lost connection":      migrateLostConnection,
		"late freeze":          migrateLateFreeze,
		"failed cut-over":      migrateFailedCutOver,
		"cut-over tried again": migrateRetriedCutOver,
		"bad input":            migrateBadInput,
	} {
		t.Run(name, func(t *testing.T) { t.Parallel(); test(t, p) })
	}
}

// migrateRandomWrites changes keys, leases and users until etcd is frozen. The member then takes etcd's address.
func migrateRandomWrites(t *testing.T, p programs) {
	seed := cmp.Or(*asked.seed, rand.Uint64())
	t.Logf("replay: -clients.seed %d", seed)
	ctx := t.Context()
	source := newSource(t, p)
	target := newStore(t, p, raftsman)
	source.writeHistory(rand.New(rand.NewPCG(seed, 0)))
	_, first := source.digest()
	oldWatcher := source.client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(first+1), clientv3.WithPrevKV())
	writer := startWriter(source, seed)
	m := startMigration(target, source.members[0].Client, rootPassword, "--user=root")
	m.await(readyLine)
	ok := func(_ any, err error) { source.must(err) }
	ok(source.client.UserChangePassword(ctx, "shop", "changed"))
	ok(source.client.RoleAdd(ctx, "late"))
	ok(source.client.UserDelete(ctx, "certificate"))
	writer.await(100)
	m.cutOver()
	m.succeeds()
	writer.awaitRejection()

	want, last := source.digest()
	source.kill(source.members...)
	member := target.members[0]
	member.Client = source.members[0].Client
	member.Command = append(member.Command, "--listen-client-urls=http://"+member.Client)
	target.expect(want, last, rootPassword)
	target.connect("shop", "changed")
	ok(target.client.Put(ctx, "a/new", ""))
	history := target.history(
		source.client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(first+1), clientv3.WithPrevKV()), last+1)
	if resumed := target.history(oldWatcher, last+1); !slices.Equal(resumed, history) {
		t.Errorf("the watcher that began on etcd has %d events, and they differ from the %d in Raftsman's history",
			len(resumed), len(history))
	}
}

// migrateWithoutLeader kills the leader of three members, then the quorum, and cuts over while one member is still
// down.
func migrateWithoutLeader(t *testing.T, p programs) {
	source, target := &store{group: newGroup(t, etcd, p), programs: p}, newStore(t, p, raftsman)
	source.connect("", "")
	writer := startWriter(source, rand.Uint64())
	m := startMigration(target, strings.Join(addresses(source.members), ","), "")
	m.await(readyLine)
	source.kill(source.members[0])
	writer.await(50)
	source.kill(source.members[1])
	m.await("check that the source has a leader")
	source.revive(source.members[0])
	writer.await(50)
	m.cutOver()
	m.succeeds()
	writer.awaitRejection()
	want, last := source.digest()
	target.expect(want, last, "")
}

// migrateCompacted compacts the source before its snapshot, which is harmless, and while the watch is disconnected,
// which is not.
func migrateCompacted(t *testing.T, p programs) {
	source, target := newSource(t, p), newStore(t, p, raftsman)
	compact := func() error {
		var r *clientv3.PutResponse
		var err error
		for i := 0; i < 3 && err == nil; i++ {
			r, err = source.client.Put(t.Context(), "compacted", "")
		}
		if err == nil {
			_, err = source.client.Compact(t.Context(), r.Header.Revision, clientv3.WithCompactPhysical())
		}
		return err
	}
	m := startMigration(target, source.members[0].Client, "")
	m.await(readyLine)
	source.must(m.cmd.Process.Signal(syscall.SIGSTOP))
	source.kill(source.members...)
	source.run("")
	source.must(compact())
	source.must(m.cmd.Process.Signal(syscall.SIGCONT))
	m.fails("has compacted", "run the migration again")

	proxy := newProxy(source, func(method string) error {
		if method == "Snapshot" {
			return compact()
		}
		return nil
	})
	startMigration(target, proxy, "", "--cut-over").succeeds()
	want, last := source.digest()
	target.expect(want, last, "")
}

// migrateKilled kills the command during the copy, and together with its guard while the source is frozen.
func migrateKilled(t *testing.T, p programs) {
	source := newSource(t, p)
	target := newStore(t, p, raftsman)
	other := newStore(t, p, raftsman)
	endpoint := source.members[0].Client
	m, resume := startPaused(source, target, func(method string) bool { return method == "Snapshot" })
	m.kill()
	resume(nil)
	source.expectFrozen(false)

	m, resume = startPaused(source, target, source.frozenAt("LeaseLeases"))
	guard := regexp.MustCompile(`process (\d+) unfreezes the source`).FindStringSubmatch(m.output())
	pid, err := strconv.Atoi(guard[1])
	source.must(errors.Join(err, syscall.Kill(pid, syscall.SIGKILL)))
	m.kill()
	resume(nil)
	source.expectFrozen(true)
	out, err := exec.CommandContext(t.Context(), p.path(raftsman), target.members[0].Command[1:]...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "has not finished") {
		t.Errorf("a member on the unfinished copy: %v: %s", err, out)
	}
	startMigration(other, endpoint, "", "--cut-over").fails("another migration has frozen it", "etcdctl alarm disarm")
	source.expectFrozen(true)

	m = startMigration(target, endpoint, "")
	m.await(readyLine)
	source.expectFrozen(false)
	m.cutOver()
	m.succeeds()
	startMigration(target, endpoint, "", "--cut-over").fails("holds member", "start the member")
	source.expectFrozen(true)
	want, last := source.digest()
	target.expect(want, last, "")

	source.disarm()
	source.expectFrozen(false)
}

// migrateSignals ends the command in every way while the source is frozen. SIGSEGV stands for a crash.
func migrateSignals(t *testing.T, p programs) {
	source, target := newSource(t, p), newStore(t, p, raftsman)
	for _, signal := range []syscall.Signal{syscall.SIGHUP, syscall.SIGTERM, syscall.SIGQUIT} {
		m, resume := startPaused(source, target, source.frozenAt("LeaseLeases"))
		source.must(errors.Join(m.cmd.Process.Signal(syscall.SIGTSTP), m.cmd.Process.Signal(signal)))
		m.fails("interrupted", "run the migration again")
		resume(nil)
		source.expectFrozen(false)
	}

	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSEGV} {
		m, resume := startPaused(source, target, source.frozenAt("LeaseLeases"))
		source.must(m.cmd.Process.Signal(signal))
		_ = m.wait() // it reports the signal
		m.await("has died during the cut-over; its alarm is removed")
		resume(nil)
		source.expectFrozen(false)
	}
}

// migrateWithoutOutput runs the command with a pipe that has no reader.
func migrateWithoutOutput(t *testing.T, p programs) {
	source, target := newSource(t, p), newStore(t, p, raftsman)
	reader, writer, err := os.Pipe()
	source.must(errors.Join(err, reader.Close()))
	defer writer.Close()

	member := target.members[0]
	cmd := exec.CommandContext(t.Context(), p.path(raftsman), "migrate", "--cut-over",
		"--endpoints=http://"+source.members[0].Client,
		"--data-dir="+member.Dir,
		"--name="+member.Name,
		"--initial-advertise-peer-urls=https://"+member.Peer,
	)
	cmd.Stdout = writer
	cmd.Stderr = writer
	source.must(cmd.Run())
	source.expectFrozen(true)
}

// migrateLostConnection fails all requests from the freeze on. The command says so, and waits for the source.
func migrateLostConnection(t *testing.T, p programs) {
	source, target := newSource(t, p), newStore(t, p, raftsman)
	var repaired atomic.Bool
	m := startMigration(target, newProxy(source, func(string) error {
		if !repaired.Load() && len(source.alarms()) > 0 {
			return status.Error(codes.Internal, "injected")
		}
		return nil
	}), "", "--cut-over")

	m.await("is unfrozen as soon as it answers")
	source.must(m.cmd.Process.Signal(syscall.SIGHUP))
	repaired.Store(true)
	m.fails("interrupted")
	source.expectFrozen(false)
}

// migrateLateFreeze fails the request that freezes the source. It may still take effect after one that unfreezes the
// source, so the command must repeat that one.
func migrateLateFreeze(t *testing.T, p programs) {
	source, target := newSource(t, p), newStore(t, p, raftsman)
	const activation = 3 // the checks before the copy and before the cut-over list the alarms
	var requests atomic.Int32
	m := startMigration(target, newProxy(source, func(method string) error {
		if method == "Alarm" && requests.Add(1) == activation {
			return status.Error(codes.Internal, "injected")
		}
		return nil
	}), "", "--cut-over")

	m.await("the cut-over has failed and is tried again")
	if unfreezes := requests.Load() - activation; unfreezes < 2 {
		t.Errorf("the command has unfrozen the source %d times", unfreezes)
	}
	m.kill()
	m.await("its alarm is removed")
}

// migrateFailedCutOver makes the cut-over fail in several ways while the source is frozen.
func migrateFailedCutOver(t *testing.T, p programs) {
	source, target := newSource(t, p), newStore(t, p, raftsman)
	m, resume := startPaused(source, target, source.frozenAt("LeaseLeases"))
	source.must(m.cmd.Process.Signal(syscall.SIGINT))
	m.fails("interrupted", "run the migration again")
	resume(nil)
	source.expectFrozen(false)

	m, resume = startPaused(source, target, source.frozenAt("LeaseLeases"))
	source.disarm()
	resume(nil)
	m.fails("unfrozen", "run the migration again")
	source.expectFrozen(false)

	m, resume = startPaused(source, target, source.frozenAt("LeaseLeases"))
	_, err := pb.NewMaintenanceClient(source.client.ActiveConnection()).Alarm(t.Context(), &pb.AlarmRequest{
		Action:   pb.AlarmRequest_ACTIVATE,
		MemberID: 7,
		Alarm:    pb.AlarmType_CORRUPT,
	})
	source.must(err)
	resume(nil)
	m.fails("another migration has frozen it")
	if alarms := source.alarms(); len(alarms) != 1 || alarms[0].MemberID != 7 {
		t.Errorf("after two migrations at the same time the source has the alarms %v", alarms)
	}
	source.disarm()

	m, resume = startPaused(source, target, source.frozenAt("LeaseLeases"))
	identity := filepath.Join(target.members[0].Dir, "identity")
	source.must(errors.Join(os.Remove(identity), os.MkdirAll(filepath.Join(identity, "in the way"), 0o700)))
	resume(nil)
	m.fails("write the identity")
	source.expectFrozen(false)
}

// migrateRetriedCutOver fails one request while the source is frozen.
func migrateRetriedCutOver(t *testing.T, p programs) {
	source, target := newSource(t, p), newStore(t, p, raftsman)
	m, resume := startPaused(source, target, source.frozenAt("LeaseLeases"))
	resume(status.Error(codes.Internal, "injected"))
	m.await("the cut-over has failed and is tried again")
	source.expectFrozen(false)
	m.succeeds()
	want, last := source.digest()
	target.expect(want, last, "")
}

func migrateBadInput(t *testing.T, p programs) {
	source := newSource(t, p)
	other := newSource(t, p)
	target := newStore(t, p, raftsman)
	endpoint := source.members[0].Client
	startMigration(target, endpoint+","+other.members[0].Client, "").fails("different clusters",
		"correct the endpoints")
	startMigration(target, target.members[0].Client, "").fails("connection refused", "check the endpoints")
	startMigration(target, source.members[0].Peer, "").fails("check the endpoints")
	m := startMigration(target, endpoint, "")
	source.must(m.input.Close())
	m.fails("the input has ended", "--cut-over")
	source.enableAuth()
	startMigration(target, endpoint, "").fails("user name is empty", "credentials")
	startMigration(target, endpoint, "wrong", "--user=root").fails("invalid user ID or password", "credentials")
	startMigration(target, endpoint, "shop's password", "--user=shop").fails("permission denied", "role root")
	startMigration(target, endpoint, "", "--user=root").fails("RAFTSMAN_PASSWORD")
	source.expectFrozen(false)
}

// newSource starts an etcd with keys, and with leases with and without a key.
func newSource(t *testing.T, p programs) *store {
	s := newStore(t, p, etcd)
	s.run("")
	s.fill(2500) // more than one page of the comparison
	_, err := s.client.Grant(t.Context(), 600)
	s.must(err)
	l, err := s.client.Grant(t.Context(), 900)
	s.must(err)
	_, err = s.client.Put(t.Context(), "leased", "", clientv3.WithLease(l.ID))
	s.must(err)
	return s
}

// expect starts the migrated member, and compares it with a digest of the source.
func (s *store) expect(want string, revision int64, password string) {
	s.t.Helper()
	s.start(s.members...)
	s.connect("root", password)
	if got, at := s.digest(); got != want || at != revision {
		s.t.Fatalf("the member at revision %d:\n%s\nwant revision %d:\n%s", at, got, revision, want)
	}
}

// history returns the events of a watch up to a revision.
func (s *store) history(watch clientv3.WatchChan, last int64) (events []string) {
	s.t.Helper()
	limit := time.After(waitLimit)
	for revision := int64(0); revision < last; {
		select {
		case r, open := <-watch:
			if !open || r.Err() != nil {
				s.t.Fatalf("the watch has ended after revision %d: %v", revision, r.Err())
			}
			for _, e := range r.Events {
				events, revision = append(events, fmt.Sprint(e.Type, e.Kv, e.PrevKv)), e.Kv.ModRevision
			}
		case <-limit:
			s.t.Fatalf("the watch is at revision %d of %d", revision, last)
		}
	}

	return events
}

func (s *store) alarms() []*pb.AlarmMember {
	r, err := s.client.AlarmList(s.t.Context())
	if err != nil {
		s.t.Errorf("list the alarms: %v", err)
		return nil
	}
	return r.Alarms
}

// frozenAt returns a condition for startPaused: the command calls this method while the source is frozen.
func (s *store) frozenAt(method string) func(string) bool {
	return func(called string) bool { return called == method && len(s.alarms()) > 0 }
}

// expectFrozen checks with a write whether the source is frozen.
func (s *store) expectFrozen(frozen bool) {
	s.t.Helper()
	_, err := s.client.Put(s.t.Context(), "probe", "")
	if (frozen && !errors.Is(err, rpctypes.ErrCorrupt)) || (!frozen && err != nil) {
		s.t.Fatalf("a put returns %v; want a frozen source: %v", err, frozen)
	}
}

// disarm unfreezes the source with the command of the page.
func (s *store) disarm() {
	s.t.Helper()
	command := strings.Fields(
		strings.ReplaceAll(migrationPage(s.t)[sectionUnfreeze][0], "ETCD-A:2379", s.members[0].Client))
	s.command(command[0], command[1:]...)
}

// writer makes random changes of keys and leases until the source is frozen. It continues after other errors.
type writer struct {
	source   *store
	written  atomic.Int64
	rejected atomic.Bool
}

func startWriter(source *store, seed uint64) *writer {
	w := &writer{source: source}
	c := source.client
	rng := rand.New(rand.NewPCG(seed, 1))
	var leases [4]clientv3.LeaseID

	write := func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()

		key, lease := fmt.Sprintf("%02d", rng.IntN(50)), &leases[rng.IntN(len(leases))]
		var err error
		switch rng.IntN(20) {
		case 0:
			var l *clientv3.LeaseGrantResponse
			if l, err = c.Grant(ctx, 1000+rng.Int64N(1000)); err == nil {
				*lease = l.ID
			}
		case 1:
			_, err = c.Revoke(ctx, *lease)
			*lease = 0
		case 2:
			_, err = c.Delete(ctx, "live/a/"+key[:1], clientv3.WithPrefix())
		default:
			put := clientv3.OpPut("live/a/"+key, strings.Repeat(key, rng.IntN(400)), clientv3.WithLease(*lease))
			exists := []clientv3.Cmp{clientv3.Compare(clientv3.Version("live/b/"+key), ">", 1)}
			_, err = c.Txn(ctx).Then(
				put, clientv3.OpTxn(exists, []clientv3.Op{clientv3.OpDelete("live/b/" + key)},
					[]clientv3.Op{clientv3.OpPut("live/b/"+key, key)})).Commit()
		}

		return err
	}

	var running sync.WaitGroup
	source.t.Cleanup(running.Wait)

	running.Go(func() {
		pace := time.Tick(2 * time.Millisecond)
		for ctx := source.t.Context(); ctx.Err() == nil && !w.rejected.Load(); <-pace {
			err := write(ctx)
			w.rejected.Store(errors.Is(err, rpctypes.ErrCorrupt))
			if err == nil {
				w.written.Add(1)
			}
		}
	})

	w.await(20)
	return w
}

// await waits for n more successful writes.
func (w *writer) await(n int64) {
	w.source.t.Helper()
	n += w.written.Load()
	w.source.eventually("the writer continues", func() bool { return w.written.Load() >= n })
}

func (w *writer) awaitRejection() {
	w.source.t.Helper()
	w.source.eventually("the frozen source rejects the writer", w.rejected.Load)
}

func (s *store) eventually(what string, holds func() bool) {
	s.t.Helper()
	s.until(what, members.Holds(holds))
}

// migration is a running `raftsman migrate`.
type migration struct {
	target *store
	cmd    *exec.Cmd
	input  io.WriteCloser
	log    string
}

// startMigration runs the command of the page with additional flags.
func startMigration(target *store, endpoints, password string, flags ...string) *migration {
	t, member := target.t, target.members[0]
	t.Helper()

	command := strings.Fields(strings.NewReplacer(
		"http://ETCD-A:2379,http://ETCD-B:2379,http://ETCD-C:2379",
		"http://"+strings.ReplaceAll(endpoints, ",", ",http://"),
		"/var/lib/raftsman", member.Dir, "--name a", "--name "+member.Name, "HOST-A:2380", member.Peer,
	).Replace(migrationPage(t)[sectionMigrate][0]))

	log, err := os.CreateTemp(target.dir, "migrate")
	target.must(err)
	defer log.Close()

	m := &migration{
		target: target,
		log:    log.Name(),
		cmd:    exec.CommandContext(t.Context(), target.programs.path(command[0]), append(command[1:], flags...)...),
	}

	m.cmd.Stdout = log
	m.cmd.Stderr = log
	m.cmd.Env = []string{"RAFTSMAN_PASSWORD=" + password}
	m.input, err = m.cmd.StdinPipe()
	target.must(err)
	target.must(m.cmd.Start())
	t.Cleanup(func() {
		_ = m.cmd.Wait() // the end of the test's context has killed it
		t.Logf("raftsman migrate %s:\n%s", strings.Join(flags, " "), m.output())
	})
	return m
}

func (m *migration) output() string {
	text, err := os.ReadFile(m.log)
	m.target.must(err)
	return string(text)
}

func (m *migration) await(text string) {
	m.target.t.Helper()
	m.target.eventually("the command prints "+text, func() bool { return strings.Contains(m.output(), text) })
}

func (m *migration) cutOver() {
	_, err := io.WriteString(m.input, "cut over\n")
	m.target.must(err)
}

func (m *migration) wait() error {
	limit := time.AfterFunc(waitLimit, func() { _ = m.cmd.Process.Kill() }) // Wait reports the signal
	defer limit.Stop()
	return m.cmd.Wait()
}

func (m *migration) kill() {
	m.target.must(m.cmd.Process.Kill())
	_ = m.wait() // it reports the signal
}

func (m *migration) succeeds() {
	m.target.t.Helper()
	m.target.must(m.wait())
}

// fails checks that the command exits with an error whose message contains all texts.
func (m *migration) fails(texts ...string) {
	m.target.t.Helper()
	err := m.wait()
	lines := strings.Split(strings.TrimSpace(m.output()), "\n")
	last := lines[len(lines)-1]
	if m.cmd.ProcessState.ExitCode() <= 0 ||
		slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(last, text) }) {
		m.target.t.Fatalf("the command ends with %v and %q, want an error with %q", err, last, texts)
	}
}

// startPaused starts a migration with --cut-over, and returns when it sends the first request that meets a condition.
// That request waits for resume, and fails with its argument unless that is nil.
func startPaused(source, target *store, condition func(method string) bool) (m *migration, resume func(error)) {
	source.t.Helper()
	var paused atomic.Bool
	result := make(chan error, 1)

	m = startMigration(target, newProxy(source, func(method string) error {
		if paused.Load() || !condition(method) || paused.Swap(true) {
			return nil
		}
		select {
		case err := <-result:
			return err
		case <-source.t.Context().Done():
			return context.Canceled
		}
	}), "", "--cut-over")

	source.eventually("the command sends the request at which it is paused", paused.Load)
	return m, func(err error) { result <- err }
}

// newProxy returns the address of a gRPC proxy for the source. It calls before with the method of each request, which
// fails if before returns an error. An Empty message keeps all fields as unknown ones, so that it can carry any
// message.
func newProxy(source *store, before func(method string) error) (address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	source.must(err)
	conn := source.client.ActiveConnection()

	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(in)
		if err := before(path.Base(method)); err != nil {
			return err
		}

		out, err := conn.NewStream(in.Context(), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
		if err != nil {
			return err
		}

		go func() {
			if relay(in.RecvMsg, out.SendMsg) == nil {
				_ = out.CloseSend() // it always succeeds
			}
		}()

		return relay(out.RecvMsg, in.SendMsg)
	}))

	go func() { _ = server.Serve(listener) }() // the command reports a proxy that does not serve
	source.t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func relay(receive, send func(any) error) (err error) {
	for err == nil {
		message := &emptypb.Empty{}
		if err = receive(message); err == nil {
			err = send(message)
		}
	}
	if err == io.EOF { //nolint:errorlint // a wrapped one reports a stream that was cut
		return nil
	}
	return err
}
