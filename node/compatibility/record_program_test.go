package compatibility

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/auth"
)

var (
	programPath = flag.String("program", "", "absolute path of the released raftsman whose data is recorded")
	programName = flag.String("name", "", "name of that release in hack/upgrade/releases.txt")
)

// TestRecordProgram is a generator rather than a test, and runs only with -program and -name. It runs a released
// program, and saves what that program stores and serves. If it fails, it writes nothing.
func TestRecordProgram(t *testing.T) {
	if *programPath == "" || *programName == "" {
		t.Skip("it needs -program and -name")
	}
	target := programOf(*programName).dir
	if _, err := os.Stat(target); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("%s exists, and the data of a release never changes", target)
	}

	r := release{dir: t.TempDir()}
	backups := t.TempDir()
	encrypted := startProgram(t, filepath.Join(backups, "encrypted"), true)
	encrypted.writeStates()
	encrypted.stop(syscall.SIGKILL)

	plain := startProgram(t, filepath.Join(backups, "plain"), false)
	plain.writeStates()
	nodetest.WriteFile(t, r.path(newestState), []byte(describeServed(t, plain.client)))
	nodetest.WriteFile(t, r.path(historyFile), []byte(describeRevisions(t, plain.client)))
	pack(t, r.path("snapshot.zip"), plain.saveSnapshot())
	plain.stop(syscall.SIGKILL)

	pack(t, r.path("member.zip"), filepath.Join(plain.workDir, "data"))
	pack(t, r.path("backups.zip"), backups)
	if !t.Failed() {
		nodetest.NoError(t, os.CopyFS(target, os.DirFS(r.dir)))
	}
}

// program is a single-member cluster that runs the released program.
type program struct {
	t       *testing.T
	workDir string // the working directory, so that the data directory has a relative path
	dir     string // becomes one directory of backups.zip
	archive archive.Config

	clientAddress, peerAddress, adminAddress string

	process *exec.Cmd
	client  *clientv3.Client
}

func startProgram(t *testing.T, dir string, encrypted bool) *program {
	p := &program{
		t:             t,
		workDir:       t.TempDir(),
		dir:           dir,
		clientAddress: nodetest.FreeAddress(t),
		peerAddress:   nodetest.FreeAddress(t),
		adminAddress:  nodetest.FreeAddress(t),
	}
	_, p.archive = newLocation(t, dir, encrypted)
	t.Cleanup(func() { p.stop(syscall.SIGKILL) })
	p.start()
	return p
}

// command returns a command of the program. For an encrypted location, it adds the key flags with the given prefix.
func (p *program) command(keyFlagPrefix string, args ...string) *exec.Cmd {
	for _, recipient := range p.archive.Recipients {
		args = append(args, fmt.Sprint(keyFlagPrefix, "recipient=", recipient))
	}
	if p.archive.SigningKeyFile != "" {
		args = append(args, keyFlagPrefix+"signing-key="+p.archive.SigningKeyFile)
	}

	cmd := exec.CommandContext(p.t.Context(), *programPath, args...)
	cmd.Dir = p.workDir
	cmd.Env = []string{"RAFTSMAN_PASSWORD=" + rootPassword}
	cmd.Stderr = p.t.Output()
	return cmd
}

// start starts the member, and waits until it has archived its state.
func (p *program) start() {
	p.process = p.command("--archive-", "node",
		"--name="+memberName,
		"--data-dir=data",
		"--listen-client-urls=http://"+p.clientAddress,
		"--listen-peer-urls=http://"+p.peerAddress,
		"--listen-admin-urls=http://"+p.adminAddress,
		"--listen-metrics-urls=http://"+nodetest.FreeAddress(p.t),
		"--bcrypt-cost=4",
		"--archive="+p.archive.Location,
		"--archive-interval=1s")
	nodetest.NoError(p.t, p.process.Start())
	p.awaitArchived()
	p.client = connect(p.t, p.clientAddress)
}

func (p *program) stop(signal syscall.Signal) {
	// The process may have ended already, and a killed process has no successful exit status.
	_ = p.process.Process.Signal(signal)
	_ = p.process.Wait()
}

func (p *program) awaitArchived() time.Time {
	return awaitArchiveStatus(p.t, func() *admin.Archive {
		client := admin.Client{HTTP: http.DefaultClient}
		status, _ := client.Status(p.t.Context(), "http://"+p.adminAddress, admin.StatusOptions{}) // may be starting
		return status.Archive
	})
}

// writeStates passes through four states, one for each way to specify a restore point, and saves their descriptions.
func (p *program) writeStates() {
	t := p.t
	ctx, must := t.Context(), nodetest.Expect(t, nil)
	save := func(name string) {
		nodetest.WriteFile(t, filepath.Join(p.dir, name), []byte(describeServed(t, p.client)))
	}

	p.writeFirstState()
	const backup = "manual"
	create := p.command("--", "backup", "create",
		"--endpoints="+p.clientAddress, "--user="+auth.Root, "--to="+p.archive.Location, "--name="+backup)
	nodetest.NoError(t, create.Run())
	save(backupState)

	// A regular stop flushes the store. The remaining writes exist only in the log and in the archive.
	p.stop(syscall.SIGTERM)
	p.start()
	must(p.client.Put(ctx, "a", "4"))
	written, err := p.client.Put(ctx, "large", noise(3000))
	nodetest.NoError(t, err)
	save(revisionState)
	p.awaitArchived()

	must(p.client.Delete(ctx, "c", clientv3.WithPrefix()))
	must(p.client.UserAdd(ctx, "later", "password"))
	p.putLeased(3)
	save(secondState)
	second := p.awaitArchived()

	// Each lease keeps a key, because a restore from the archive omits leases without keys.
	must(p.client.Put(ctx, "leased/4", "", clientv3.WithLease(1)))
	must(p.client.Put(ctx, "leased/1", "moved", clientv3.WithLease(3)))
	must(p.client.Revoke(ctx, 2))
	must(p.client.Delete(ctx, "a"))
	save(newestState)
	p.awaitArchived()

	points := fmt.Appendf(nil, pointsFormat, backup, written.Header.Revision, second.Unix())
	nodetest.WriteFile(t, filepath.Join(p.dir, pointsFile), points)
}

// writeFirstState writes a history with a compaction, leases, large values and users, and enables authentication.
func (p *program) writeFirstState() {
	c := p.client
	ctx, must := p.t.Context(), nodetest.Expect(p.t, nil)
	for _, value := range []string{"1", "2", "3"} {
		must(c.Put(ctx, "a", value))
	}
	must(c.Compact(ctx, 3))
	p.putLeased(1)
	p.putLeased(2)
	must(c.Txn(ctx).Then(
		clientv3.OpPut("large", noise(2000)),
		clientv3.OpPut("compressed", strings.Repeat(noise(500), 10)),
		clientv3.OpPut("very large", filler(700_000)),
		clientv3.OpPut("\x00\xff", ""),
	).Commit())

	must(c.UserAdd(ctx, auth.Root, rootPassword))
	must(c.UserGrantRole(ctx, auth.Root, auth.Root))
	must(c.UserAdd(ctx, "u", "password"))
	must(c.RoleAdd(ctx, "r"))
	must(c.RoleGrantPermission(ctx, "r", "a", "c", clientv3.PermissionType(clientv3.PermRead)))
	must(c.UserGrantRole(ctx, "u", "r"))
	must(c.AuthEnable(ctx))
	p.client = connect(p.t, p.clientAddress)
}

// putLeased grants a lease that outlasts any test, and attaches a new key to it.
func (p *program) putLeased(id int64) {
	ctx, must := p.t.Context(), nodetest.Expect(p.t, nil)
	must(clientv3.RetryLeaseClient(p.client).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: id * 100_000}))
	must(p.client.Put(ctx, fmt.Sprint("leased/", id), "", clientv3.WithLease(clientv3.LeaseID(id))))
}

// saveSnapshot saves the same stream as `etcdctl snapshot save`, and returns the directory of the file.
func (p *program) saveSnapshot() (dir string) {
	snapshot, err := p.client.SnapshotWithVersion(p.t.Context())
	nodetest.NoError(p.t, err)
	defer snapshot.Snapshot.Close()
	content, err := io.ReadAll(snapshot.Snapshot)
	nodetest.NoError(p.t, err)

	dir = p.t.TempDir()
	nodetest.WriteFile(p.t, filepath.Join(dir, snapshotFile), content)
	return dir
}
