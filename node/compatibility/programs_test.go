package compatibility

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/hack/upgrade"
	"raftsman.dev/node"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

// These tests open the data that the real programs of the released commits wrote. The expected states are what those
// programs served through the etcd API, so no code of a later build has had a part in them.

// programsDir is the directory in testdata that has a subdirectory for each line of hack/upgrade/releases.txt.
const programsDir = "programs"

// The files in such a subdirectory, and the states in each directory of its backups.zip. See the package documentation.
const (
	snapshotFile = "snapshot.db"
	historyFile  = "history.txt"

	backupState   = "backup.txt"
	revisionState = "revision.txt"
	secondState   = "second.txt"
	newestState   = "newest.txt"
)

func programOf(name string) release {
	return release{dir: filepath.Join("testdata", programsDir, name)}
}

// forEachProgram runs a parallel subtest for each released commit. The subtest fails if the commit has no data.
func forEachProgram(t *testing.T, test func(t *testing.T, r release, inPlace bool)) {
	t.Parallel()
	for _, listed := range upgrade.Releases() {
		t.Run(listed.Name, func(t *testing.T) {
			t.Parallel()
			r := programOf(listed.Name)
			if paths, _ := filepath.Glob(r.path("*")); len(paths) == 0 {
				t.Fatalf(`%s is missing: see "Record a released program" in doc.go`, r.dir)
			}
			test(t, r, listed.InPlace)
		})
	}
}

// A member starts on the directory of a killed member, and serves the same state and the same history. Before that, the
// tools read the directory without changing it. A directory whose format cannot be upgraded is refused instead.
func TestDirectoriesOfPrograms(t *testing.T) {
	forEachProgram(t, func(t *testing.T, r release, inPlace bool) {
		cluster := nodetest.NewCluster(t)
		cfg := cluster.NewConfig(memberName)
		cfg.DataDir = r.unpack(t, "member.zip")
		cfg.Moved = true // the directory was recorded at another address
		if !inPlace {
			checkRefused(t, cluster, cfg)
			return
		}

		before := nodetest.DescribeDir(t, cfg.DataDir)
		read, salvaged := describeStopped(t, cfg.DataDir)
		checkEqual(t, "the files after the tools have read them", nodetest.DescribeDir(t, cfg.DataDir), before)

		client := serve(t, cluster, cfg)
		checkEqual(t, "the state", describeServed(t, client), r.read(t, newestState))
		checkEqual(t, "the history", describeRevisions(t, client), r.read(t, historyFile))

		served := describeState(t, cluster.Member(memberName).Disk.Store)
		checkEqual(t, "the state that a backup of the stopped member has", read, served)
		checkEqual(t, "the salvaged state", salvaged, served)
	})
}

// `raftsman new-cluster` keeps all keys of a killed member.
func TestNewClusterFromDirectoriesOfPrograms(t *testing.T) {
	forEachProgram(t, func(t *testing.T, r release, inPlace bool) {
		cluster := nodetest.NewCluster(t)
		cfg := cluster.NewConfig(memberName)
		cfg.DataDir = r.unpack(t, "member.zip")

		_, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer})
		if !inPlace {
			checkVersionError(t, "new-cluster", err)
			return
		}
		nodetest.NoError(t, err)
		checkEqual(t, "the state", describeServed(t, serve(t, cluster, cfg)), r.read(t, newestState))
	})
}

// Each backup location is listed as one history, passes verification, and restores to each recorded point.
func TestBackupsOfPrograms(t *testing.T) {
	forEachProgram(t, func(t *testing.T, r release, _ bool) {
		for dir, keys := range unpackLocations(t, r) {
			repository, points := openLocation(t, dir, keys)
			checkListedAndVerified(t, repository, points[backupState].Backup)

			for state, point := range points {
				cluster := nodetest.NewCluster(t)
				cfg := cluster.NewConfig(memberName)
				req := restore.Request{Target: nodetest.RestoreTarget(cfg), Point: point, KeepRevision: true}
				nodetest.Expect(t, nil)(restore.Run(nodetest.Context(t), repository, req))

				file := filepath.Join(dir, state)
				checkEqual(t, file, describeServed(t, serve(t, cluster, cfg)), string(readFile(t, file)))
				cluster.Stop(memberName)
			}
		}
	})
}

// A snapshot is also the way to move the data of a directory that is refused.
func TestSnapshotsOfPrograms(t *testing.T) {
	forEachProgram(t, func(t *testing.T, r release, _ bool) {
		cluster := nodetest.NewCluster(t)
		cfg := cluster.NewConfig(memberName)
		req := restore.Import{
			Path:   filepath.Join(r.unpack(t, "snapshot.zip"), snapshotFile),
			Target: nodetest.RestoreTarget(cfg),
		}
		nodetest.Expect(t, nil)(restore.ImportFile(nodetest.Context(t), req))
		checkEqual(t, "the state", describeServed(t, serve(t, cluster, cfg)), r.read(t, newestState))
	})
}

func checkEqual(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s:\n%s\nwant:\n%s", what, got, want)
	}
}

// checkRefused checks that neither a member nor a tool uses or changes the data directory.
func checkRefused(t *testing.T, cluster *nodetest.Cluster, cfg node.Config) {
	before := nodetest.DescribeDir(t, cfg.DataDir)
	_, err := cluster.TryStart(cfg)
	checkVersionError(t, "start", err)

	cfg.Managed = true
	cfg.Moved = false
	_, err = cluster.TryStart(cfg)
	checkVersionError(t, "start under the operator", err)

	_, err = newcluster.OpenStopped(cfg.DataDir, t.TempDir())
	checkVersionError(t, "backup", err)
	_, err = newcluster.Salvage(cfg.DataDir, t.TempDir(), func(kv.Loss) {})
	checkVersionError(t, "salvage", err)
	_, err = newcluster.Import(nodetest.RestoreTarget(cfg), func(*newcluster.Importer) error { return nil })
	checkVersionError(t, "import", err)

	checkEqual(t, "the files", nodetest.DescribeDir(t, cfg.DataDir), before)
}

// checkVersionError checks that err gives the advice for an older format. The error must not report damage, for which
// the operator would replace the volume.
func checkVersionError(t *testing.T, action string, err error) {
	t.Helper()
	if !errors.Is(err, datadir.ErrVersion) || !strings.Contains(err.Error(), "raftsman snapshot import") {
		t.Fatalf("%s: got %v, want ErrVersion with the advice to import a snapshot", action, err)
	}
	if storage.IsUnusable(err) || strings.Contains(err.Error(), "damaged") {
		t.Errorf("%s: got %v, want no report of damage", action, err)
	}
}

// describeStopped returns the states that `raftsman backup create --data-dir` reads without and with --salvage.
func describeStopped(t *testing.T, dataDir string) (read, salvaged string) {
	describe := func(stopped *newcluster.Stopped, err error) string {
		nodetest.NoError(t, err)
		defer stopped.Close()
		return describeState(t, stopped.Store)
	}
	report := func(loss kv.Loss) { t.Errorf("salvage reports the loss %+v, want none", loss) }

	read = describe(newcluster.OpenStopped(dataDir, t.TempDir()))
	return read, describe(newcluster.Salvage(dataDir, t.TempDir(), report))
}

// checkListedAndVerified checks that the location has one history, with the named backup and an archive, and that
// verification has nothing to report.
func checkListedAndVerified(t *testing.T, repository catalog.Repository, backup string) {
	all, err := repository.Catalogs(nodetest.Context(t))
	nodetest.NoError(t, err)
	if len(all) != 1 || len(all[0].Branches) != 1 {
		t.Fatalf("%v lists %+v, want one cluster with one branch", repository.Store, all)
	}

	branch := all[0].Branches[0]
	var names []string
	for _, m := range branch.Backups {
		names = append(names, m.Name)
	}
	if !slices.Contains(names, backup) || len(branch.Deltas) == 0 {
		t.Errorf("%v lists the backups %q and %d deltas, want %q and an archive",
			repository.Store, names, len(branch.Deltas), backup)
	}

	verified, err := restore.Verify(nodetest.Context(t), repository, catalog.Point{}, t.TempDir())
	nodetest.NoError(t, err)
	if findings := slices.Concat(verified.Problems, verified.Warnings, verified.Restored.Unused); len(findings) > 0 {
		t.Errorf("verification of %v reports %q, want nothing", repository.Store, findings)
	}
}

// serve starts the member, and returns a client that has logged in with the recorded root password.
func serve(t *testing.T, cluster *nodetest.Cluster, cfg node.Config) *clientv3.Client {
	m := cluster.Start(cfg)
	cluster.AwaitReady(memberName)
	return connect(t, m.ClientAddress())
}

// connect returns a client for root. It also works while authentication is disabled.
func connect(t *testing.T, address string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{address},
		Username:    auth.Root,
		Password:    rootPassword,
		DialTimeout: time.Minute,
	})
	nodetest.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// describeServed formats the keys, leases, users and roles that a member serves. Its output must never change.
func describeServed(t *testing.T, client *clientv3.Client) string {
	ctx := nodetest.Context(t)
	keys, err := client.Get(ctx, "", clientv3.WithPrefix())
	nodetest.NoError(t, err)
	status, err := client.AuthStatus(ctx)
	nodetest.NoError(t, err)

	heading := fmt.Sprintf("revision %d, authentication %t\n", keys.Header.Revision, status.Enabled)
	return heading + describeRange(keys) + describeLeases(ctx, t, client) + describeAccess(ctx, t, client)
}

func describeRange(response *clientv3.GetResponse) string {
	var text strings.Builder
	for _, k := range response.Kvs {
		fmt.Fprintf(&text, "\tkey %s=%s c%d m%d v%d l%d\n",
			quote(k.Key), quote(k.Value), k.CreateRevision, k.ModRevision, k.Version, k.Lease)
	}
	return text.String()
}

func describeLeases(ctx context.Context, t *testing.T, client *clientv3.Client) string {
	list, err := client.Leases(ctx)
	nodetest.NoError(t, err)

	var lines []string
	for _, l := range list.Leases {
		lease, err := client.TimeToLive(ctx, l.ID)
		nodetest.NoError(t, err)
		lines = append(lines, fmt.Sprintf("\tlease %d for %d s\n", l.ID, lease.GrantedTTL))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

func describeAccess(ctx context.Context, t *testing.T, client *clientv3.Client) string {
	var text strings.Builder
	users, err := client.UserList(ctx)
	nodetest.NoError(t, err)
	for _, name := range users.Users {
		user, err := client.UserGet(ctx, name)
		nodetest.NoError(t, err)
		fmt.Fprintf(&text, "\tuser %s %v\n", name, user.Roles)
	}

	roles, err := client.RoleList(ctx)
	nodetest.NoError(t, err)
	for _, name := range roles.Roles {
		role, err := client.RoleGet(ctx, name)
		nodetest.NoError(t, err)
		fmt.Fprintf(&text, "\trole %s\n", name)
		for _, p := range role.Perm {
			fmt.Fprintf(&text, "\t\taccess %d from %q to %q\n", p.PermType, p.Key, p.RangeEnd)
		}
	}
	return text.String()
}

// describeRevisions formats the keys at each revision, unless it is compacted. Its output must never change.
func describeRevisions(t *testing.T, client *clientv3.Client) string {
	var text strings.Builder
	for revision := int64(1); ; revision++ {
		keys, err := client.Get(nodetest.Context(t), "", clientv3.WithPrefix(), clientv3.WithRev(revision))
		if errors.Is(err, rpctypes.ErrCompacted) {
			fmt.Fprintf(&text, "revision %d is compacted\n", revision)
			continue
		}
		nodetest.NoError(t, err)

		fmt.Fprintf(&text, "revision %d\n%s", revision, describeRange(keys))
		if revision == keys.Header.Revision {
			return text.String()
		}
	}
}
