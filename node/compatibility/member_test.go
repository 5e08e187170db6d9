package compatibility

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
)

// The name of the recorded member, and its root password.
const (
	memberName   = "a"
	rootPassword = "recorded"
)

// reportMember checks that this build can take over the data directory of the earlier release r. It starts a member on
// the directory that the release recorded, as in an upgrade that is not finalized, and returns a description of the
// result. TestRecordedReleases compares that text with the release's golden file member.txt.
//
// The member must arrive at the same state as the release did. It must also keep writing the release's formats, so that
// the upgrade can still be rolled back.
func reportMember(t *testing.T, r release) string {
	repository := nodetest.NewRepository(t)
	cluster := nodetest.NewCluster(t)
	cfg := cluster.NewConfig(memberName)
	cfg.DataDir = r.unpack(t, "member.zip")
	// The directory was recorded at another address, and would otherwise be rejected as a copy.
	cfg.Moved = true
	cfg.Archive = archive.Config{Location: repository.Dir, Interval: time.Second}

	// The member was killed while its log was ahead of its store. Record how far the store had got.
	var text strings.Builder
	index, revision, err := kv.Inspect(filepath.Join(cfg.DataDir, "member", "store"))
	nodetest.NoError(t, err)
	fmt.Fprintf(&text, "flushed: entry %d, revision %d\n", index, revision)

	// Start the member, wait until it has replayed its log, and describe the resulting state.
	m := cluster.Start(cfg)
	cluster.AwaitReady(memberName)
	nodetest.NoError(t, m.Runner.Barrier(nodetest.Context(t)))
	fmt.Fprintf(&text, "member %016x of cluster %016x\n", uint64(m.Identity.Member), uint64(m.Identity.Cluster))
	text.WriteString(describeState(t, m.Disk.Store))
	text.WriteString(describeHistory(t, m.Disk.Store))

	// The recorded password hash must still be accepted.
	login := &pb.AuthenticateRequest{Name: "root", Password: rootPassword}
	nodetest.Expect(t, nil)(pb.NewAuthClient(cluster.Dial(memberName)).Authenticate(nodetest.Context(t), login))

	// Make the member write a log segment, an archive delta and a backup. The value is larger than the recorded log
	// segment, which forces this build to create a new segment.
	propose(t, m, txn(put("new", noise(2*recordedSegmentBytes))))
	awaitArchived(t, cluster)
	source := cluster.BackupSource()
	source.User = login.Name
	source.Password = login.Password
	manifest := repository.MustCreate(backup.Request{Name: "new", Source: source})
	cluster.Stop(memberName)

	// Describe the format version of everything that it has written.
	delta, err := format.ParseDeltaName("", filepath.Base(glob(t, repository.Dir, "*/archive/*.delta")[0]))
	nodetest.NoError(t, err)
	fmt.Fprintf(&text, "written:\n\tbackup %v\n\tarchive %v\n", manifest.Version, delta.Version)
	text.WriteString(describeFormats(t, cfg.DataDir))
	return text.String()
}

// propose applies the commands as root, and fails the test unless they succeed.
func propose(t *testing.T, m *nodetest.Member, commands ...command.Command) {
	t.Helper()
	for _, c := range commands {
		c.Caller.Name = "root"
		result, err := m.Runner.Propose(nodetest.Context(t), c)
		nodetest.NoError(t, err)
		nodetest.NoError(t, result.Err)
	}
}

// awaitArchived waits until the current state has been archived. It returns a point in time that restores to this
// state.
func awaitArchived(t *testing.T, cluster *nodetest.Cluster) (second time.Time) {
	return awaitArchiveStatus(t, func() *admin.Archive { return cluster.Status(memberName).Archive })
}

// awaitArchiveStatus implements awaitArchived for a member whose archive status the function read returns.
func awaitArchiveStatus(t *testing.T, read func() *admin.Archive) (second time.Time) {
	now := time.Now()
	nodetest.Eventually(t, "the archive", func() error {
		status := read()
		if status == nil || status.NeedsBackup || !status.Until.After(now) {
			return fmt.Errorf("its status is %+v", status)
		}
		second = status.Until
		return nil
	})
	return second
}

// describeHistory formats all events since the store's last compaction.
func describeHistory(t *testing.T, store *kv.Store) string {
	view := store.View()
	defer view.Close()

	var text strings.Builder
	fmt.Fprintf(&text, "history from revision %d, sum %016x\n", view.Compacted(), view.HistorySum())
	nodetest.NoError(t, view.StoredEvents(view.Compacted(), func(e kv.Event) bool {
		fmt.Fprintf(&text, "\t%s\n", describeKeys(e.KV))
		return true
	}))
	return text.String()
}

// describeFormats formats the version numbers that are stored in a data directory's files.
func describeFormats(t *testing.T, dir string) string {
	const magicBytes = 8
	segments := glob(t, dir, "member/log/*.log")
	marker := glob(t, dir, "member/store/*/marker.format-version.*")[0]

	store, err := kv.Open(filepath.Join(dir, "member", "store"), kv.Options{CacheSlots: 16})
	nodetest.NoError(t, err)
	defer store.Close()

	return fmt.Sprintf("\tidentity %q\n\tlog %q\n\tstore %v\n\tPebble %s\n",
		readFile(t, filepath.Join(dir, "member", "identity"))[:magicBytes],
		readFile(t, segments[len(segments)-1])[:magicBytes],
		store.Version(),
		strings.TrimPrefix(filepath.Ext(marker), "."))
}
