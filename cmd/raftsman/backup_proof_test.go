package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/node"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/nodetest"
)

func flipLastByte(t *testing.T, file string) {
	t.Helper()
	content, err := os.ReadFile(file)
	nodetest.NoError(t, err)
	content[len(content)-1] ^= 1
	nodetest.WriteFile(t, file, content)
}

// archivingMember is a cluster of one member that archives to location.
type archivingMember struct {
	*nodetest.Cluster
	location string
	// create is the command line that takes a backup into location.
	create string
}

// startArchiving starts the member, and waits for the first backup of its archive.
func startArchiving(t *testing.T) archivingMember {
	m := archivingMember{location: t.TempDir()}
	m.Cluster = nodetest.StartCluster(t, func(cfg *node.Config) {
		cfg.Archive = archive.Config{Location: m.location, Interval: time.Second}
	}, "a")
	m.create = "raftsman backup create --to " + m.location + " --endpoints " + m.Member("a").ClientAddress()
	m.awaitArchived(t)
	return m
}

func (m archivingMember) awaitArchived(t *testing.T) {
	t.Helper()
	revision := int64(m.Member("a").Disk.Store.Revision())
	nodetest.Eventually(t, "a complete archive", func() error {
		if s := m.Status("a").Archive; s == nil || s.Revision < revision || s.NeedsBackup {
			return fmt.Errorf("archive status = %+v", s)
		}
		return nil
	})
}

// putArchived writes each key, and waits until it is archived, so that each has a delta of its own.
func (m archivingMember) putArchived(t *testing.T, keys ...string) {
	t.Helper()
	for _, key := range keys {
		nodetest.Put(t, m.KV("a"), key, "v")
		m.awaitArchived(t)
	}
}

// A delta from before the newest backup is overwritten. A verified backup is stored, but reports the damage. From then
// on, even a list that reads no delta leaves the period out.
func TestVerifiedBackupReportsAnOverwrittenDelta(t *testing.T) {
	m := startArchiving(t)
	m.putArchived(t, "a", "b", "c")
	wantExit(t, m.create+" --name newest", 0, "")
	m.putArchived(t, "d")
	flipLastByte(t, onlyMatch(t, m.location, fmt.Sprintf("archive/1-%016d-%016[1]d-*", 3)))

	file := filepath.Join(t.TempDir(), "result")
	create := m.create + " --verify --name verified --request-id 1 --result-file " + file
	for range 2 { // a retry has the same result
		wantExit(t, create, 2, "the backup is stored, but the changes of revisions 3 to 3")
	}
	if result, err := os.ReadFile(file); !strings.Contains(string(result), `"archiveProblem":"the changes`) {
		t.Errorf("result = %s (read error: %v), want the damage", result, err)
	}

	list := "raftsman backup list --check-mib 0 --from " + m.location
	lines := []string{"restorable: revisions 1 to 2 ", "gap: ", "proven: revisions 4 to 5 ", "    verified  "}
	for _, want := range lines {
		wantExit(t, list, 2, want)
	}
	wantExit(t, "raftsman backup verify --from "+m.location, 1, "the test has failed after")
	wantExit(t, m.create+" --verify --name next", 0, "warning: as reported before")
}

// Without damage, a verified backup proves the whole archive. Until then, the archive is unchecked.
func TestVerifiedBackupProvesAnIntactArchive(t *testing.T) {
	m := startArchiving(t)
	m.putArchived(t, "a", "b", "c")
	wantExit(t, m.create+" --name newest", 0, "")
	list := "raftsman backup list --from " + m.location
	wantExit(t, list, 0, "unchecked: no verified backup has replayed these states")

	nodetest.Put(t, m.KV("a"), "d", "v") // the backup may have to wait for its upload
	wantExit(t, m.create+" --verify --name verified", 0, "the archive is proven from ")
	wantExit(t, list, 0, "proven: revisions 1 to 5 ")
	wantExit(t, list+" --output json", 0, `"provenAt"`)

	verify := "raftsman backup verify --from " + m.location
	wantExit(t, verify, 0, "proven: revisions 1 to 5 ")
	wantExit(t, verify, 0, "of which restoring revision 5 took ")
}

// With --keep 1, pruning deletes the period that the backup has just proven, so the output must say that.
func TestPrunedProofIsNotLeftStanding(t *testing.T) {
	m := startArchiving(t)
	wantExit(t, m.create+" --schedule daily --keep 1 --name first", 0, "")
	m.putArchived(t, "a", "b")

	wantExit(t, m.create+" --schedule daily --keep 1 --verify --name second", 0, "can no longer be restored")
}

// A backup that is larger than --check-mib is not read, so the list must not call it intact.
func TestListCallsUnreadBackupsUnchecked(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	large := nodetest.Incompressible(1200 << 10)
	nodetest.Put(t, cluster.KV("a"), "k", string(large))
	location := t.TempDir()
	wantExit(t, "raftsman backup create --verify --name large --to "+location+
		" --endpoints "+cluster.Member("a").ClientAddress(), 0, "")

	wantIntact := func(checkMiB int, want string, code int) {
		t.Helper()
		list := fmt.Sprintf("raftsman backup list --from %s --check-mib %d", location, checkMiB)
		wantExit(t, list, code, "")
		text, _ := execute(t.Context(), list)
		if !regexp.MustCompile(`(?m)^ +large( +\S+){3} +` + want + " ").MatchString(text) {
			t.Errorf("%s: output:\n%s\nwant INTACT to be %s", list, text, want)
		}

		text, _ = execute(t.Context(), list+" --output json")
		var listed struct {
			Branches []struct{ Backups []struct{ Intact string } }
		}
		err := json.NewDecoder(strings.NewReader(text[max(strings.Index(text, "{"), 0):])).Decode(&listed)
		if err != nil || listed.Branches[0].Backups[0].Intact != want {
			t.Errorf("%s: JSON output (%v):\n%s\nwant intact to be %s", list, err, text, want)
		}
	}

	wantIntact(2, "true", 0)
	flipLastByte(t, onlyMatch(t, location, "data/large-*"))
	wantIntact(1, "unchecked", 0)
	wantIntact(2, "false", int(output.ExitPartial))
}

// The unit m could mean months. The backup is stored, but nothing is deleted, neither now nor later by the leader.
func TestKeepForWithAnAmbiguousUnit(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	for flags, want := range map[string]struct{ code, backups int }{
		"--keep-for 1m":            {2, 2},
		"--keep-for 120m":          {2, 2},
		"--keep-for 1ms":           {2, 2},
		"--keep-for 1m --keep 1":   {2, 2},
		"--keep-for 1mo":           {1, 1},
		"--keep-for 30d":           {0, 2},
		"--keep-for 1w2d":          {0, 2},
		"--keep-for 720h0m0s":      {0, 2},
		"--keep-for 0s --keep 1":   {0, 1},
		"--keep-for 0h1m --keep 1": {0, 1},
	} {
		t.Run(flags, func(t *testing.T) {
			location := t.TempDir()
			create := "raftsman backup create --schedule daily --to " + location +
				" --endpoints " + cluster.Member("a").ClientAddress()
			wantExit(t, create+" --name old --keep 0", 0, "")
			nodetest.Put(t, cluster.KV("a"), "k", "v")

			wantExit(t, create+" --name new "+flags, want.code, map[int]string{2: "minutes or months"}[want.code])
			if backups, _ := filepath.Glob(filepath.Join(location, "*", "backups", "*")); len(backups) != want.backups {
				t.Fatalf("backups = %q, want %d", backups, want.backups)
			}
			if want.code != 2 {
				return
			}
			manifest, err := os.ReadFile(onlyMatch(t, location, "backups/new*"))
			if err != nil || strings.Contains(string(manifest), `"keep"`) {
				t.Errorf("manifest = %s (read error: %v), want no retention limit", manifest, err)
			}
		})
	}
}

// --schedule takes a name. A user who passes a cron expression expects backups that would never be taken.
func TestScheduleIsNotACronExpression(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a")
	for schedule, isName := range map[string]bool{
		"0 2 * * *":      false,
		"0 2 1 1 0":      false,
		"@daily":         false,
		"*-*-* 02:00:00": false,
		"*":              false,
		"daily":          true,
		"every 6h":       true,
	} {
		location := t.TempDir()
		cmd := newBackupCreateCommand()
		cmd.SetOut(t.Output())
		cmd.SetErr(t.Output())
		cmd.SetArgs([]string{
			"--to", location, "--endpoints", cluster.Member("a").ClientAddress(), "--keep", "7", "--schedule", schedule,
		})

		err := cmd.ExecuteContext(t.Context())
		stored, _ := os.ReadDir(location)
		isRejected := err != nil && strings.Contains(err.Error(), "run this command from cron") && len(stored) == 0
		if (isName && err != nil) || (!isName && !isRejected) {
			t.Errorf("--schedule %q: error = %v, and %d entries in the location", schedule, err, len(stored))
		}
	}
}
