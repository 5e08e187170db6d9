package datadir

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/vfs/vfstest"
	"raftsman.dev/node/raft"
)

// These tests build flat data directories by hand, in every state that an interrupted operation can leave. Package
// compatibility opens directories that the real programs wrote.

// tree maps the path of each file below the directory "data" to its content.
type tree map[string]string

const (
	segment    = "log/0000000000000001.log"
	table      = "store/gen-0000000000000001/000004.sst"
	forCluster = "standby-0000000000000001-a/" // the standby that replaces cluster 1
)

func identityIn(cluster raft.ClusterID) string {
	return string(encode(Identity{Member: 7, Cluster: cluster, Incarnation: 3, Name: "a"}, 5))
}

func diskWith(t *testing.T, files tree) *vfstest.Mem {
	t.Helper()
	disk := vfstest.NewMem()
	writeTree(t, disk, "data", files)
	return disk.Clone()
}

func writeTree(t *testing.T, disk vfs.FS, root string, files tree) {
	t.Helper()
	// Writing a file removes its temporary file, which must therefore come second.
	for _, path := range slices.Sorted(maps.Keys(files)) {
		dir, name := filepath.Split(filepath.Join(root, path))
		if err := errors.Join(disk.MkdirAll(dir), vfs.WriteFile(disk, dir, name, []byte(files[path]))); err != nil {
			t.Fatal(err)
		}
	}
}

// readTree returns all files except the locks.
func readTree(t *testing.T, disk vfs.FS) tree {
	t.Helper()
	files := tree{}
	var walk func(path string)
	walk = func(path string) {
		names, err := disk.List(path)
		if errors.Is(err, syscall.ENOTDIR) {
			var content []byte
			content, err = vfs.ReadFile(disk, path, 1<<20)
			files[strings.TrimPrefix(path, "data/")] = string(content)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if name != lockFile {
				walk(filepath.Join(path, name))
			}
		}
	}
	walk("data")
	return files
}

// flatCase is a flat directory. It also has a lock, and files that must stay where they are.
type flatCase struct {
	files tree
	// joined lists the directories whose member has a cluster, so that the migration locks etcd out.
	joined []string
}

func flatCases() map[string]flatCase {
	return map[string]flatCase{
		"every marker": {
			files: tree{
				identityFile:                        identityIn(1),
				segment:                             "1",
				table:                               "1",
				"home":                              "h",
				"home.tmp":                          "t",
				"store-damaged":                     "d",
				"aside-store/" + table:              "a",
				"rolled-back":                       "r",
				"boot-gaps":                         "1 2\n",
				"new-cluster-unfinished":            "n",
				"aside-00000000000000ab/" + segment: "removed",
			},
			joined: []string{""},
		},
		"unfinished import": {
			files: tree{identityFile: identityIn(0), "import-unfinished": "i", "import/run": "r", table: "1"},
		},
		"lost identity":    {files: tree{segment: "1"}},
		"damaged identity": {files: tree{identityFile: "\x00\x00\x00", table: "1"}},
		"standby is ready": {
			files: tree{
				identityFile: identityIn(1), segment: "1",
				forCluster + identityFile: identityIn(2), forCluster + segment: "2",
			},
			joined: []string{"", forCluster},
		},
		"member is leaving": {
			files: tree{
				identityFile: identityIn(1), "home": "h", "standby-leaving/" + segment: "1",
				"standby-chosen/identity": identityIn(2), "standby-chosen/" + segment: "2",
			},
			joined: []string{"", "standby-chosen/"},
		},
		"standby is entering": {
			files: tree{
				"home": "h", "standby-entering/identity": identityIn(2), "standby-entering/" + segment: "2",
				"standby-0000000000000002-b/identity": identityIn(1), "standby-0000000000000002-b/" + segment: "1",
			},
			joined: []string{"standby-entering/", "standby-0000000000000002-b/"},
		},
	}
}

// trees returns all files before and after the migration.
func (c flatCase) trees() (before, after tree) {
	after = tree{"lost+found/1": "x", "notes": "x", "aside-notes": "x", "log.tmp": "x"}
	before = maps.Clone(after)
	maps.Copy(before, c.files)
	before[lockFile] = ""

	for path, content := range c.files {
		standby := ""
		if strings.HasPrefix(path, "standby-") {
			standby, path, _ = strings.Cut(path, "/")
		}
		path = strings.Replace(path, "boot-gaps", "incarnation-gaps", 1)
		after[filepath.Join(standby, "member", path)] = content
	}
	for _, dir := range c.joined {
		after[dir+"member/snap"] = lockOutText
	}
	return before, after
}

// interruptMigration calls check for each operation of a migration, with the disk on which the process was killed
// before that operation. The last call is for a finished migration.
func interruptMigration(t *testing.T, start func() *vfstest.Mem, check func(disk *vfstest.Mem, cut int)) {
	t.Helper()
	killed := errors.New("simulated kill")
	for cut := 0; ; cut++ {
		disk := start()
		_, err := Migrate(vfstest.NewFaulty(disk, vfstest.Rule{Ops: vfstest.OpChange, After: cut, Err: killed}), "data")
		if err != nil && !errors.Is(err, killed) {
			t.Fatalf("Migrate, killed after %d operations: got %v, want no other error", cut, err)
		}
		check(disk, cut)
		if err == nil {
			return
		}
	}
}

// After a kill or a power loss at any operation, the next migration arrives at the same files. The second migration is
// interrupted too, because it must not rely on changes that a killed process has left unsynced.
func TestMigrationSurvivesKillAndPowerLoss(t *testing.T) {
	for name, c := range flatCases() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			before, want := c.trees()
			flat := diskWith(t, before)
			finish := func(disk *vfstest.Mem, when string) {
				if _, err := Migrate(disk, "data"); err != nil {
					t.Fatalf("Migrate after %s: %v", when, err)
				}
				if got := readTree(t, disk); !maps.Equal(got, want) {
					t.Fatalf("files after %s:\n%q\nwant:\n%q", when, got, want)
				}
			}

			interruptMigration(t, flat.Clone, func(disk *vfstest.Mem, first int) {
				for seed := range uint64(10) {
					finish(disk.Crash(rand.New(rand.NewPCG(seed, 0))), fmt.Sprint("a power loss at ", first))
				}

				killedOnce := func() *vfstest.Mem {
					disk := flat.Clone()
					rule := vfstest.Rule{Ops: vfstest.OpChange, After: first, Err: syscall.EIO}
					_, _ = Migrate(vfstest.NewFaulty(disk, rule), "data")
					return disk
				}
				interruptMigration(t, killedOnce, func(disk *vfstest.Mem, second int) {
					crashed := disk.Crash(rand.New(rand.NewPCG(uint64(first), uint64(second))))
					finish(crashed, fmt.Sprintf("a kill at %d and a power loss at %d", first, second))
				})
			})
		})
	}
}

// A build with the flat layout must find all its files, or refuse the directory without calling it damaged. It refuses
// an identity of another version, and a directory that has "member" but none of its own files. This build must know
// the member's cluster at every step, and must not let a tool read only a part of the files.
func TestHalfMigratedDirectoryIsNeverMisread(t *testing.T) {
	before := tree{identityFile: identityIn(1), segment: "1", table: "1"}
	interruptMigration(t, diskWith(t, before).Clone, func(disk *vfstest.Mem, cut int) {
		for seed := range uint64(10) {
			after := disk.Crash(rand.New(rand.NewPCG(seed, 0)))
			files := readTree(t, after)
			isWhole := func(dir string) bool {
				return files[dir+identityFile] == identityIn(1) && files[dir+segment] == "1" && files[dir+table] == "1"
			}

			_, err := Locate(after, "data")
			switch {
			case checkVersion([]byte(files[identityFile])) != nil:
				if !errors.Is(err, ErrForeign) || !strings.Contains(err.Error(), "start the member") {
					t.Fatalf("Locate after %d operations: got %v, want the advice to start the member", cut, err)
				}
			case err != nil || (!isWhole("") && !isWhole("member/")):
				t.Fatalf("after %d operations: got %v and the files %q, want all files in one place", cut, err, files)
			}
			if !HasJoined(after, "data") {
				t.Fatalf("HasJoined after %d operations = false, want true", cut)
			}
		}
	})
}

// The member may have run before a power loss undoes the last step of the migration.
func TestRepeatedMigrationKeepsTheNewerIdentity(t *testing.T) {
	disk := diskWith(t, tree{identityFile: movingMagic + identityIn(0), "member/identity": identityIn(1)})
	if got := open(t, disk, "a").Identity().Cluster; got != 1 {
		t.Errorf("cluster = %v, want 1", got)
	}
}

// An in-place restore that a flat build has begun can be completed, and can be undone.
func TestInPlaceRestoreContinuesAfterMigration(t *testing.T) {
	for _, name := range []string{"standby is ready", "member is leaving", "standby is entering"} {
		before, _ := flatCases()[name].trees()
		disk := diskWith(t, before)
		if _, err := Migrate(disk, "data"); err != nil {
			t.Fatal(err)
		}

		for _, want := range []raft.ClusterID{2, 1} {
			if _, err := ActivateStandby(disk, "data", []raft.ClusterID{3 - want}); err != nil {
				t.Fatal(err)
			}
			files := readTree(t, disk)
			if files["member/identity"] != identityIn(want) || files["member/"+segment] != fmt.Sprint(int(want)) {
				t.Errorf("%s: got the files %q, want the identity and the log of cluster %v", name, files, want)
			}
		}
	}
}

func TestRejectedFlatDirectoryIsUnchanged(t *testing.T) {
	openDir := func(disk vfs.FS) error {
		_, err := Open(disk, "data", "a", 0, Random64)
		return err
	}
	const oldIdentity = "RAFTIDN\x03 and more"

	for name, c := range map[string]struct {
		files tree
		use   func(vfs.FS) error
		want  error
		text  string
	}{
		"an older format": {
			files: tree{identityFile: oldIdentity, segment: "1"},
			use:   openDir,
			want:  ErrVersion,
			text:  "etcdctl snapshot save",
		},
		"an older format in the middle of a swap": {
			files: tree{segment: "1", "standby-entering/identity": oldIdentity},
			use:   openDir,
			want:  ErrVersion,
			text:  "etcdctl snapshot save",
		},
		"a second member": {
			files: tree{identityFile: identityIn(1), segment: "1", "member/identity": identityIn(2)},
			use:   openDir,
			want:  ErrForeign,
			text:  "both at its top level (identity, log) and in data/member",
		},
		"etcd has run here": {
			files: tree{identityFile: identityIn(1), "member/snap/db": "etcd"},
			use:   openDir,
			want:  ErrForeign,
			text:  "both at its top level",
		},
		"the member is running": {
			files: tree{identityFile: identityIn(1), forCluster + identityFile: identityIn(2)},
			use: func(disk vfs.FS) error {
				_, err := disk.Lock("data/lock")
				return errors.Join(err, openDir(disk))
			},
			want: vfs.ErrLocked,
			text: "stop that process first",
		},
		"an import of another cluster": {
			files: tree{identityFile: identityIn(1), segment: "1"},
			use: func(disk vfs.FS) error {
				_, err := BeginImport(disk, "data", "a", 2)
				return err
			},
			want: ErrForeign,
			text: "an import never overwrites data",
		},
	} {
		disk := diskWith(t, c.files)
		err := c.use(disk)
		if !errors.Is(err, c.want) || errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: got %v, want %q with %q, and no damage", name, err, c.want, c.text)
		}
		if got := readTree(t, disk); !maps.Equal(got, c.files) {
			t.Errorf("%s: files = %q, want them unchanged", name, got)
		}
	}
}

// A member must not start empty next to flat data whose identity is lost, and a tool can salvage that data.
func TestFlatDirectoryWithoutIdentityIsDamaged(t *testing.T) {
	disk := diskWith(t, tree{segment: "1"})
	d, err := OpenDamaged(disk, "data")
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil || d.Log() != "data/log" {
		t.Errorf("OpenDamaged: got %v and the log %s, want data/log", err, d.Log())
	}
	if _, err := Open(disk, "data", "a", 0, Random64); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Open: got %v, want ErrCorrupt", err)
	}
}

// The home of the original follows the files. A copy keeps the original's home, by which it is recognized.
func TestMigrationMovesTheHome(t *testing.T) {
	original, copied := t.TempDir(), t.TempDir()
	oldID, err := vfs.DirID(original)
	if err != nil {
		t.Fatal(err)
	}

	for _, dir := range []string{original, copied} {
		home := encodeHome(Home{Address: "a:1", DirID: oldID})
		writeTree(t, vfs.OS(), dir, tree{identityFile: identityIn(1), homeFile: home})
		if _, err := Migrate(vfs.OS(), dir); err != nil {
			t.Fatal(err)
		}

		want := Home{Address: "a:1", DirID: oldID}
		if dir == original {
			want.DirID, _ = vfs.DirID(MemberDir(dir))
		}
		if got, err := dirAt(vfs.OS(), dir).Home(); err != nil || got != want {
			t.Errorf("home of %s: got %v and %v, want %v", dir, got, err, want)
		}
	}
}

// A log on another disk is reached through a symbolic link, which survives the move only if it is absolute.
func TestMigrationRejectsRelativeLinks(t *testing.T) {
	for target, want := range map[string]error{"../elsewhere": ErrForeign, t.TempDir(): nil} {
		dir := t.TempDir()
		writeTree(t, vfs.OS(), dir, tree{identityFile: identityIn(1)})
		if err := os.Symlink(target, filepath.Join(dir, logDir)); err != nil {
			t.Fatal(err)
		}
		if _, err := Migrate(vfs.OS(), dir); !errors.Is(err, want) {
			t.Errorf("Migrate with a link to %s: got %v, want %v", target, err, want)
		}
	}
}

// The migration writes a few small files, for which it makes room on a full volume.
func TestMigrationOnAFullVolume(t *testing.T) {
	const size = 1 << 20
	disk := diskWith(t, tree{identityFile: identityIn(1), "log/spare": strings.Repeat("\x00", size)})
	disk.SetSize(size)
	if _, err := Migrate(disk, "data"); err != nil {
		t.Fatal(err)
	}
}
