package compatibility

import (
	"archive/zip"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"raftsman.dev/api/pki"
	"raftsman.dev/node"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/version"
)

var record = flag.Bool("record", false, "record the data of version.Highest")

// recordedSegmentBytes is the size of the segments in the recorded log.
const recordedSegmentBytes = 64 << 10

// TestRecord is a generator rather than a test, and runs only with -record. It writes the golden data for the current
// release to testdata, against which all later builds are checked. If it fails, it writes nothing.
func TestRecord(t *testing.T) {
	if !*record {
		t.Skip("it needs -record")
	}
	target := releaseOf(version.Highest).dir
	if _, err := os.Stat(target); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("%s exists, and the data of a release never changes; %s", target, needsVersion)
	}

	// Generate each command log, and add this build's results to it.
	r := release{version: version.Highest, dir: t.TempDir()}
	nodetest.NoError(t, os.Mkdir(r.path("commands"), 0o700))
	for name, write := range scripts {
		s := newScript(t)
		write(s)
		log := replay(t, r.version, strings.TrimSpace(s.text.String())+"\n")
		nodetest.WriteFile(t, r.path("commands/"+name+".txt"), []byte(log))
	}

	// Record two members, one of which encrypts and signs its backups. Then compute the other golden files from them.
	backups := t.TempDir()
	plain := recordMember(t, filepath.Join(backups, "plain"), false)
	encrypted := recordMember(t, filepath.Join(backups, "encrypted"), true)
	pack(t, r.path("member.zip"), plain.dataDir)
	pack(t, r.path("backups.zip"), backups)
	for name, report := range reports {
		nodetest.WriteFile(t, r.path(name), []byte(report(t, r)))
	}

	// Check the recorded texts against the states that the member really had. Otherwise a bug in this build's startup
	// or restore would become the expected behaviour for later builds.
	r.mustContain(t, "member.txt", plain.states[len(plain.states)-1])
	r.mustContain(t, "restores.txt", append(plain.states, encrypted.states...)...)
	if !t.Failed() {
		nodetest.NoError(t, os.CopyFS(target, os.DirFS(r.dir)))
	}
}

// mustContain fails the test unless the release's file name contains each of the given states.
func (r release) mustContain(t *testing.T, name string, states ...string) {
	text := r.read(t, name)
	for _, state := range states {
		if !strings.Contains(text, state) {
			t.Fatalf("%s contains\n%s\nwant it to include the member's state\n%s", name, text, state)
		}
	}
}

// pack writes the contents of dir to a zip file at path.
func pack(t *testing.T, path, dir string) {
	var packed bytes.Buffer
	w := zip.NewWriter(&packed)
	nodetest.NoError(t, errors.Join(w.AddFS(os.DirFS(dir)), w.Close()))
	nodetest.WriteFile(t, path, packed.Bytes())
}

// recordedMember holds the data directory of a killed member, and the member's state at each restore point.
type recordedMember struct {
	dataDir string
	states  []string
}

// recordMember runs a member that writes a backup and an archive to dir, which becomes one directory of backups.zip. It
// then kills the member. The writes pass through four states, one for each way to specify a restore point.
func recordMember(t *testing.T, dir string, encrypted bool) recordedMember {
	repository, archiveConfig := newLocation(t, dir, encrypted)
	cluster := nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.Archive = archiveConfig
		cfg.SegmentBytes = recordedSegmentBytes
	}, memberName)
	m := cluster.Member(memberName)
	store := m.Disk.Store
	awaitArchived(t, cluster)

	// State 1 is flushed to the store, and is restored by the name of its backup.
	writeFirstState(t, m)
	nodetest.NoError(t, store.Flush())
	source := cluster.BackupSource()
	source.User = auth.Root
	source.Password = rootPassword
	manifest := repository.MustCreate(backup.Request{Name: "manual", Source: source})
	states := []string{describeState(t, store)}

	// The remaining writes are not flushed or backed up, so they exist only in the log and in the archive. State 2 is
	// restored by its revision.
	propose(t, m, txn(put("a", "4"), put("large", noise(3000))))
	revision := store.Revision()
	states = append(states, describeState(t, store))
	awaitArchived(t, cluster)

	// State 3 is restored by its time.
	propose(t, m, grant(3, 300_000), txn(attach("leased/3", 3), remove("c", "d")), password(auth.AddUser, "later", ""))
	states = append(states, describeState(t, store))
	second := awaitArchived(t, cluster)

	// State 4 is the newest, which a restore selects by default.
	propose(t, m, txn(keep("large"), attach("leased/1", 2), attach("leased/2", 1)), txn(remove("a", "")))
	states = append(states, describeState(t, store))
	awaitArchived(t, cluster)
	cluster.Crash(memberName)

	points := fmt.Appendf(nil, pointsFormat, manifest.Name, revision, second.Unix())
	nodetest.WriteFile(t, filepath.Join(dir, pointsFile), points)
	return recordedMember{dataDir: m.Config.DataDir, states: states}
}

// newLocation creates a backup location in dir, along with the keys that a restore needs.
func newLocation(t *testing.T, dir string, encrypted bool) (nodetest.Repository, archive.Config) {
	cfg := archive.Config{Location: filepath.Join(dir, locationDir), Interval: time.Second}
	nodetest.NoError(t, os.MkdirAll(cfg.Location, 0o700))
	store, err := objectstore.Open(cfg.Location)
	nodetest.NoError(t, err)

	repository := nodetest.NewRepository(t)
	repository.Store = store
	if !encrypted {
		return repository, cfg
	}

	repository.Keys = nodetest.NewBackupKeys(t)
	cfg.Recipients = repository.Keys.Recipients
	cfg.SigningKeyFile, _ = nodetest.NewSigningKey(t)
	nodetest.NoError(t, repository.Keys.ReadSigningKey(cfg.SigningKeyFile))

	nodetest.WriteFile(t, filepath.Join(dir, identityFile), readFile(t, repository.Keys.IdentityFile))
	nodetest.WriteFile(t, filepath.Join(dir, publicKeyFile), pki.EncodePublicKey(repository.Keys.PublicKey()))
	return repository, cfg
}

// writeFirstState writes users, leases that outlast any test, large values, and a history with a compaction.
func writeFirstState(t *testing.T, m *nodetest.Member) {
	hash, err := bcrypt.GenerateFromPassword([]byte(rootPassword), bcrypt.MinCost)
	nodetest.NoError(t, err)

	propose(t, m, password(auth.AddUser, auth.Root, string(hash)), change(auth.GrantRole, auth.Root, auth.Root),
		password(auth.AddUser, "u", ""), change(auth.AddRole, "", "r"), permit("r", auth.Read, "a", "c"),
		change(auth.GrantRole, "u", "r"), enable())
	propose(t, m, txn(put("a", "1"), put("b", "1")), txn(put("a", "2")), txn(put("a", "3")), compact(4))
	propose(t, m, grant(1, 100_000), grant(2, 200_000), txn(attach("leased/1", 1), attach("leased/2", 2)))
	propose(t, m, txn(put("large", noise(2000)), put("compressed", strings.Repeat(noise(500), 10))),
		txn(put("very large", filler(100_000)), put("\x00\xff", ""), remove("b", "")))
}
