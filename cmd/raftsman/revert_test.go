package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// `raftsman revert` returns the keys under a prefix to their state at an earlier revision. It makes a plan, asks for
// confirmation, and skips keys that have a lease or were written after the plan.
//
// The tests use the fixture revertStore. Its write and fill methods return the new revision. requireRevert(flags, code,
// parts...) runs the command, and checks the exit code and that the output has all the parts. It also checks that the
// value "secret" is never printed.

// revertCases are run against both Raftsman and etcd. They share one cluster, which is emptied before each case.
var revertCases = []struct {
	name string
	run  func(revertStore)
}{
	{"plan", revertPlanAndUndo},
	{"model", revertRandomHistories},
	{"list", revertList},
	{"runs", revertListOfRuns},
	{"no runs", revertListWithoutRuns},
	{"all keys", revertAllKeys},
	{"selection", revertSelectedKeys},
	{"directories", revertShowsEveryDirectory},
	{"values and JSON", revertShowsValuesAndJSON},
	{"deleted namespace", revertDeletedNamespace},
	{"collected objects", revertCollectedObjects},
	{"terminating namespace", revertTerminatingNamespace},
	{"unknown namespace", revertUnknownNamespace},
	{"list of a deleted namespace", revertListOfADeletedNamespace},
	{"Kubernetes objects", revertKubernetesObjects},
	{"large values", revertLargeValues},
	{"compaction", revertDuringCompaction},
	{"leases", revertLeasedKeys},
	{"temporary directory", revertWithoutTemporaryDirectory},
	{"temporary file", revertWithFullTemporaryFile},
	{"no space", revertWithoutSpace},
	{"rejected writes", revertWithRejectedWrites},
}

func TestRevertOnRaftsman(t *testing.T) {
	runRevertCases(t, nodetest.StartCluster(t, nil, "a").Dial("a"))
}

func runRevertCases(t *testing.T, conn *grpc.ClientConn) {
	for _, c := range revertCases {
		t.Run(c.name, func(t *testing.T) {
			s := revertStore{T: t, conn: conn}
			s.compact(s.deleteAll())
			c.run(s)
		})
	}
}

// revertPlanAndUndo checks the printed plan, the confirmation prompt, the revert itself, and the printed undo command.
func revertPlanAndUndo(s revertStore) {
	// The mistake deletes, changes and creates one key each. The deleted key contains a terminal escape sequence, which
	// the output must quote.
	good := s.write(nodetest.OpPut("p/\x1b[2J\xff", "secret"), nodetest.OpPut("p/b", "secret"))
	before := s.contents()
	bad := s.write(nodetest.OpDelete("p/", "p/a"), nodetest.OpPut("p/b", ""), nodetest.OpPut("p/c", "secret"))
	after := s.contents()
	flags := fmt.Sprint("--prefix p/ --to-revision ", good)

	// Listing, a dry run, a declined prompt and invalid or pointless revisions change nothing.
	s.requireRevert("--prefix p/", exitOK,
		fmt.Sprint("revision ", bad, " created 1 key, changed 1 key, deleted 1 key"))
	s.requireRevert(flags+" --dry-run --yes", exitOK, `
  create 1 key
    "p/\x1b[2J\xff"
  change 1 key
    "p/b"
  delete 1 key
    "p/c"
By directory:
  "p/": create 1, change 1, delete 1
`, "add --show-value KEY", "A revert is not atomic")
	for _, answer := range []string{"", "\n", "no\n"} {
		s.input = answer
		s.requireRevert(flags, exitError, "nothing was changed: canceled at the confirmation prompt")
	}
	s.requireRevert(fmt.Sprint("--prefix p/ --to-revision ", bad+1), exitError, "is in the future")
	s.requireRevert(fmt.Sprint("--prefix p/ --to-revision ", bad), exitOK, "nothing to revert")
	s.requireContents(after)

	// A confirmed revert restores the old state, and is idempotent.
	s.input = "y\n"
	undo := fmt.Sprint("--to-revision ", bad, " --keep-after ", bad+1)
	s.requireRevert(flags, exitOK, undo+"\n", "Reverted 3 keys, skipped 0.")
	s.requireContents(before)
	s.requireRevert(flags, exitOK, "nothing to revert")

	// The printed undo command reverses the revert, but keeps a later write.
	s.write(nodetest.OpPut("p/later", ""))
	after["p/later"] = keyContent{exists: true}
	s.requireRevert("--prefix p/ "+undo, exitOK)
	s.requireContents(after)
}

// revertAllKeys checks that --all-keys covers both ends of the key space.
func revertAllKeys(s revertStore) {
	good := s.write(nodetest.OpPut("\x00", ""), nodetest.OpPut("\xff\xff", "secret"))
	want := s.contents()
	s.deleteAll()

	s.requireRevert(fmt.Sprint("--all-keys -y --to-revision ", good), exitOK)
	s.requireContents(want)
}

// revertKubernetesObjects checks that each Kubernetes object is created or deleted in its own revision, whereas all
// other keys share one revision.
func revertKubernetesObjects(s revertStore) {
	// The first three groups of values look like Kubernetes objects: protobuf, encrypted and JSON.
	s.fill("p/pods/", 10, "k8s\x00pod")
	s.fill("p/tokens/", 10, "k8s:enc:aescbc:v1:")
	s.fill("p/widgets/", 10, `{"apiVersion":"example.com/v1"}`)
	full := s.fill("p/other/", 10, `{"name":"k8s"}`)
	empty := s.deleteAll()

	// Recreate the keys, and then delete them again. Each direction needs 30 revisions for the objects, plus one.
	for _, revision := range []int64{full, empty} {
		before := s.revision()
		s.requireRevert(fmt.Sprint("--prefix p/ -y --to-revision ", revision), exitOK, "Reverted 40 keys")
		if used := s.revision() - before; used != 31 {
			s.Errorf("the revert has used %d revisions, want 31", used)
		}
	}
}

// revertLargeValues reverts many small values, which make the read pages grow, followed by values near the request size
// limit. One value fits into a put but not into a transaction with a compare, and must be skipped.
func revertLargeValues(s revertStore) {
	const limit = 1536 << 10 // the default of --max-request-bytes

	// A compare repeats the key, so the long key with its value exceeds the limit only in the revert's transaction.
	longKey := "p/c" + strings.Repeat("k", 500)
	s.fill("p/a", 300, "secret")
	s.fill("p/b", 3, strings.Repeat("v", limit-100))
	nodetest.Put(s, pb.NewKVClient(s.conn), longKey, strings.Repeat("v", limit-600))
	good := s.fill("p/d", 3, "secret")
	want := s.contents()
	s.deleteAll()

	s.requireRevert(fmt.Sprint("--prefix p/ -y --to-revision ", good), exitSkipped,
		longKey+`": etcdserver: request is too large`, "Reverted 306 keys, skipped 1.")
	delete(want, longKey)
	s.requireContents(want)
}

// revertDuringCompaction checks that a compaction after planning does not affect the result, even for a key whose
// compare fails. If the old state is compacted before planning, the command must fail instead of treating it as empty.
func revertDuringCompaction(s revertStore) {
	// The mistake changes or deletes all 300 keys, and creates 10 more, so that 310 keys differ.
	good := s.fill("p/", 300, "good")
	want := s.contents()
	s.fill("p/", 310, "bad")
	s.write(nodetest.OpDelete("p/000100", "p/000200"))
	flags := fmt.Sprint("--prefix p/ --to-revision ", good)
	s.compact(good) // the old state is still readable

	// While the prompt is open, another client writes one key and compacts the history. Only that key is skipped.
	s.input = "y\n"
	s.beforeAnswer = func() { s.compact(s.write(nodetest.OpPut("p/000250", "later"))) }
	want["p/000250"] = keyContent{exists: true, value: "later"}
	s.requireRevert(flags, exitSkipped, `skipped "p/000250": it has changed after`, "Reverted 309 keys, skipped 1.")
	s.requireContents(want)

	// A new run needs the old state again, which is now compacted.
	s.requireRevert(flags, exitError, "nothing was changed", "is compacted", "--from")
	s.requireContents(want)
}

// revertLeasedKeys checks that, in every mode, the command reports exactly those keys as skipped that differ and have
// or had a lease.
func revertLeasedKeys(s revertStore) {
	putLeased := func(key, value string, lease int64) *pb.RequestOp {
		op := nodetest.OpPut(key, value)
		op.GetRequestPut().Lease = lease
		return op
	}
	for _, id := range []int64{1, 2} {
		grant := &pb.LeaseGrantRequest{ID: id, TTL: 3600}
		nodetest.Expect(s, nil)(pb.NewLeaseClient(s.conn).LeaseGrant(s.Context(), grant))
	}

	// Each key is named after what differs between these two revisions. p/same and p/plain do not differ.
	good := s.write(
		putLeased("p/same", "secret", 1),
		putLeased("p/missing", "secret", 1),
		putLeased("p/value", "secret", 1),
		putLeased("p/owner", "secret", 1),
		putLeased("p/detached", "secret", 1),
		nodetest.OpPut("p/attached", "secret"),
		nodetest.OpPut("p/plain", "secret"),
	)
	s.write(
		putLeased("p/same", "secret", 1),
		nodetest.OpDelete("p/missing", ""),
		putLeased("p/value", "", 1),
		putLeased("p/owner", "secret", 2),
		nodetest.OpPut("p/detached", "secret"),
		putLeased("p/attached", "secret", 1),
		putLeased("p/new", "secret", 1),
	)
	want := s.contents()

	const missing = `skipped "p/missing": it is missing, but had a lease`
	all := []string{
		missing,
		`skipped "p/value": it has changed, but has a lease`,
		`skipped "p/owner": it has changed, but has a lease`,
		`skipped "p/detached": it has changed, but had a lease`,
		`skipped "p/attached": it has changed, but has a lease`,
		`skipped "p/new": it is not in the old state, but has a lease`,
		"skip 6 keys with a lease",
	}
	for _, mode := range []string{"--dry-run", "--yes"} {
		flags := fmt.Sprint(mode, " --to-revision ", good)
		s.requireRevert(flags+" --prefix p/missing", exitSkipped, missing, "Nothing can be reverted")
		s.requireRevert(flags+" --prefix p/same", exitOK, "There is nothing to revert.")
		s.requireRevert(flags+" --prefix p/new --deleted-only", exitOK, "There is nothing to revert.")
		s.requireRevert(flags+" --prefix p/ --deleted-only", exitSkipped, missing, "skip 1 key with a lease")
		s.requireRevert(flags+" --prefix p/", exitSkipped, all...)

		// A key that can be reverted must not hide the skipped keys. The --yes round recreates it.
		s.write(nodetest.OpDelete("p/plain", ""))
		s.requireRevert(flags+" --prefix p/", exitSkipped, append(all, "create 1 key")...)
	}
	s.requireContents(want)
}

// revertWithoutTemporaryDirectory checks that only a run that has keys to write needs a temporary directory.
func revertWithoutTemporaryDirectory(s revertStore) {
	s.Setenv("TMPDIR", filepath.Join(s.TempDir(), "missing"))
	flags := fmt.Sprint("--prefix p/ -y --to-revision ", s.fill("p/", 3, "secret"))
	s.requireRevert(flags, exitOK, "nothing to revert")

	s.deleteAll()
	s.requireRevert(flags+" --dry-run", exitOK, "create 3 keys")
	s.requireRevert(flags, exitError, "nothing was changed", "no such file or directory", "set TMPDIR")
	s.requireContents(nil)
}

// revertWithFullTemporaryFile checks that the temporary file is unlinked and private, and that no key is written unless
// all values fit into the file.
func revertWithFullTemporaryFile(s revertStore) {
	if runtime.GOOS != "linux" {
		s.Skip("needs /proc and /dev/full")
	}
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	nodetest.NoError(s, err)
	defer full.Close()

	dir := s.TempDir()
	s.Setenv("TMPDIR", dir)
	// Find the temporary file's descriptor, and redirect it to /dev/full to simulate a full disk.
	s.intercept = func(_ any, send func() error) error {
		descriptors, _ := filepath.Glob("/proc/self/fd/*")
		for _, path := range descriptors {
			name, _ := os.Readlink(path)
			if !strings.HasPrefix(name, dir) {
				continue
			}

			info, err := os.Stat(path)
			nodetest.NoError(s, err)
			if info.Mode() != 0o600 || !strings.HasSuffix(name, "(deleted)") {
				s.Errorf("%s has the mode %v, want an unlinked file with 0600", name, info.Mode())
			}

			descriptor, _ := strconv.Atoi(filepath.Base(path))
			nodetest.NoError(s, unix.Dup2(int(full.Fd()), descriptor))
		}
		return send()
	}

	// With three keys, everything fits into the write buffer, so only the final flush fails.
	for _, keys := range []int{3, 1000} {
		flags := fmt.Sprint("--prefix p/ -y --to-revision ", s.fill("p/", keys, "secret"))
		s.deleteAll()
		s.requireRevert(flags, exitError, "nothing was changed", "no space left on device", "set TMPDIR")
		s.requireContents(nil)
	}
}

// revertWithoutSpace checks that a NOSPACE alarm stops the revert with advice, and that a later run succeeds.
func revertWithoutSpace(s revertStore) {
	flags := fmt.Sprint("--prefix p/ -y --to-revision ", s.fill("p/", 3, "secret"))
	s.deleteAll()
	alarm := func(action pb.AlarmRequest_AlarmAction) {
		request := &pb.AlarmRequest{Action: action, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}
		nodetest.Expect(s, nil)(pb.NewMaintenanceClient(s.conn).Alarm(s.Context(), request))
	}

	alarm(pb.AlarmRequest_ACTIVATE)
	s.requireRevert(flags, exitError, "database space exceeded", "do not compact")
	alarm(pb.AlarmRequest_DEACTIVATE)
	s.requireRevert(flags, exitOK, "Reverted 3 keys")
}

// revertWithRejectedWrites checks that an error that affects all keys aborts the run, instead of skipping keys.
func revertWithRejectedWrites(s revertStore) {
	flags := fmt.Sprint("--prefix p/ -y --to-revision ", s.fill("p/", 3, "secret"))
	s.deleteAll()

	for rejection, want := range map[error]string{
		rpctypes.ErrGRPCUserEmpty:  "use the credentials",
		rpctypes.ErrGRPCAuthFailed: "authentication failed",
		rpctypes.ErrGRPCCorrupt:    "use the new cluster",
	} {
		s.intercept = func(request any, send func() error) error {
			if _, writes := request.(*pb.TxnRequest); writes {
				return rejection
			}
			return send()
		}
		s.requireRevert(flags, exitError, "the revert is incomplete", want)
	}
}

func TestRevertFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"--to-revision 5":                             "--all-keys",
		"--prefix= --to-revision 5":                   "--all-keys",
		"--prefix p --all-keys":                       "either",
		"--prefix p --exclude-prefix=":                "is empty",
		"--prefix p/a --exclude-prefix p":             "leave no key",
		"--prefix p --etcd-prefix /t":                 "applies only to --kubernetes-namespace",
		"--prefix /a/ --exclude-prefix a/":            "matches none",
		"--kubernetes-namespace a --exclude-prefix /": "cannot be excluded",
		"--kubernetes-namespace a,b":                  "one namespace",
		"--prefix p --to-revision 5 -o json":          "add --dry-run",
		"--prefix p --to-revision 5 -o yaml":          "use text or json",
		"--prefix p --to-revision 0":                  "at least 1",
		"--prefix p --to-revision -1":                 "at least 1",
		"--prefix p --yes":                            "set --to-time, --to-revision or --from",
		"--prefix p --to-revision 5 --from a:1":       "remove --to-revision",
		"--prefix p --to-revision 5 --keep-after 5":   "must be above",
		"--prefix p --to-revision 5 --limit 1":        "only to the list",
		"--prefix p --from=":                          "must not be empty",
		"--prefix p --endpoints 127.0.0.1:1":          "check the address",
	} {
		wantError(t, "raftsman revert "+flags, want)
	}
}

// Revert must work for a user who has permissions only for one prefix, on a cluster with low request limits.
func TestRevertAsTenant(t *testing.T) {
	cluster := nodetest.StartAuthCluster(t, func(cfg *node.Config) {
		cfg.Limits.TxnOps = 5
		cfg.Limits.RequestBytes = 4000
	}, "a")

	// The user u may write the keys from "a" up to "c". The puts take the revisions 2 to 21, and the deletion 22.
	// Recreating the keys exceeds both limits, so the command has to split its transaction.
	kv, ok := cluster.KV("a"), nodetest.Expect(t, nil)
	for i := range 20 {
		ok(kv.Put(cluster.User, &pb.PutRequest{Key: fmt.Append(nil, "b", i), Value: make([]byte, 100*i)}))
	}
	ok(kv.DeleteRange(cluster.User, &pb.DeleteRangeRequest{Key: []byte("b"), RangeEnd: []byte("c")}))

	t.Setenv(passwordVariable, nodetest.Password)
	line := "raftsman revert --user u --endpoints " + cluster.Member("a").ClientAddress()
	wantError(t, line+" --all-keys", "permission denied", "the whole prefix")
	wantOutput(t, line+" --prefix b", "revision 22 deleted 20 keys")
	wantOutput(t, line+" --prefix b --to-revision 21 -y", "Reverted 20 keys, skipped 0")

	// With read-only permission, a dry run works but a revert does not.
	role, err := cluster.Auth.RoleGet(cluster.Root, &pb.AuthRoleGetRequest{Role: "r"})
	nodetest.NoError(t, err)
	role.Perm[0].PermType = authpb.Permission_READ
	ok(cluster.Auth.RoleGrantPermission(cluster.Root,
		&pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: role.Perm[0]}))
	wantOutput(t, line+" --prefix b --to-revision 22 --dry-run", "delete 20 keys")
	wantError(t, line+" --prefix b --to-revision 22 -y", "permission denied")
}

// TestRevertFromACopy reverts with --from, using a second cluster that was restored from a backup and has its own
// certificates.
func TestRevertFromACopy(t *testing.T) {
	const lease = 7
	original := nodetest.StartCluster(t, nil, "a")
	address := original.Member("a").ClientAddress()
	s := revertStore{T: t, conn: original.Dial("a")}
	original.PutLeased("a", "p/lock", lease)
	s.fill("p/", 5, "good")
	want := s.contents()

	// Take a backup, damage the keys, and compact the history, so that only the backup has the old state.
	backups := t.TempDir()
	wantOutput(t, "raftsman backup create --to "+backups+" --endpoints "+address, "")
	s.fill("p/", 7, "bad")
	s.compact(s.write(nodetest.OpDelete("p/000001", "")))

	// Revoke the lease in the copy, so that p/lock differs between the two clusters.
	restored, cfg := startRestoredCopy(t, backups)
	leases := pb.NewLeaseClient(restored.Dial("b"))
	nodetest.Eventually(t, "the lease has ended in the copy", func() error {
		_, err := leases.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: lease})
		return err
	})

	// The source must be another cluster, and needs its own TLS flags.
	revertFrom := "raftsman revert -y --prefix p/ --endpoints " + address + " --from "
	wantError(t, revertFrom+address, "the same cluster ID")
	wantError(t, revertFrom+cfg.ListenClient, "--from", "the certificates")

	// Revert from the copy. Only the key with a lease is skipped.
	fromCopy := revertFrom + fmt.Sprintf("%s --from-cacert %s --from-cert %s --from-key %s",
		cfg.ListenClient, cfg.ClientTLS.CA, cfg.ClientTLS.Cert, cfg.ClientTLS.Key)
	out, err := execute(t.Context(), fromCopy)
	if !errors.Is(err, output.ExitCode(exitSkipped)) {
		t.Fatalf("revert from the copy: error = %v, want exit code 2; output:\n%s", err, out)
	}
	if want := `skipped "p/lock"`; !strings.Contains(out, want) {
		t.Fatalf("revert from the copy: output:\n%s\nwant it to contain %q", out, want)
	}
	s.requireContents(want)
	wantOutput(t, fromCopy+" --deleted-only", "nothing to revert")

	checkRevertFromUnrelatedCluster(s, revertFrom)
}

// startRestoredCopy restores the backup as a cluster with the member b, which requires client certificates from a new
// CA.
func startRestoredCopy(t *testing.T, backups string) (*nodetest.Cluster, node.Config) {
	restored := nodetest.NewCluster(t)
	ca := nodetest.NewAuthority(t, "copy")
	cert, key := ca.SignLoopback("root")
	cfg := restored.NewConfig("b")
	cfg.ClientTLS = restored.WriteTLSFiles("b", cert, key, ca)
	cfg.ClientCertAuth = true
	restored.ClientTLS = ca.Client(ca)

	wantOutput(t, fmt.Sprintf("raftsman restore --from %s --name b --data-dir %s --initial-advertise-peer-urls %s",
		backups, cfg.DataDir, "http://"+cfg.ListenPeer), "")
	restored.Start(cfg)
	return restored, cfg
}

// checkRevertFromUnrelatedCluster checks that an unrelated cluster is rejected as the source, unless --deleted-only is
// set. revertFrom is a command line that lacks only the value of --from.
func checkRevertFromUnrelatedCluster(s revertStore, revertFrom string) {
	before := s.contents()
	unrelated := nodetest.StartCluster(s.T, nil, "c")
	fromUnrelated := revertFrom + unrelated.Member("c").ClientAddress()

	// An empty source would delete all keys, and is always rejected.
	wantError(s.T, fromUnrelated, "has no key below")

	// Give the source a key whose revision is too high for an earlier state of the original.
	for range 10 {
		nodetest.Put(s, unrelated.KV("c"), "p/other", "v")
	}
	wantError(s.T, fromUnrelated, "is not an earlier state")
	s.requireContents(before)
	wantOutput(s.T, fromUnrelated+" --deleted-only", "Reverted 1 key")
}
