package archive_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/nodetest"
)

// These tests take verified backups of a leader that archives, and check what the manifest, a listing, a restore and
// the leader's status then say about the archive.

// withLeader runs test with a leader that has taken its first backup. The clock is half-way between two marks.
func withLeader(t *testing.T, test func(*testing.T, *soloMember)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startLeader(t, nodetest.NewRepository(t), archive.DefaultPolicy())
		advance(time.Second / 2)
		test(t, m)
	})
}

// writeFor writes one revision in each upload interval, and returns the deltas that hold them.
func (m *soloMember) writeFor(intervals int) []format.Delta {
	before := int64(m.store.Revision())
	for i := range intervals {
		m.put(fmt.Sprint(before, i), fmt.Sprint("k", i))
		advance(uploadInterval)
	}
	advance(uploadInterval)

	return slices.DeleteFunc(m.branch().Deltas, func(d format.Delta) bool {
		return d.Start.Revision < before || d.Start == d.End
	})
}

func (m *soloMember) verifiedRequest(name string) backup.Request {
	source := backup.StoreSource{Store: m.store, Cluster: clusterID, SortBytes: 1 << 20, Barrier: m.barrier}
	return backup.Request{Name: name, Source: source, VerifyIn: m.t.TempDir()}
}

// verify takes a verified backup, and checks that its problem contains the text. "" expects no problem.
func (m *soloMember) verify(name, problem string) format.Manifest {
	m.t.Helper()
	created, err := backup.Create(m.t.Context(), m.repository.Repository, m.verifiedRequest(name))
	nodetest.NoError(m.t, err)
	if got := created.Proof.Problem(); !strings.Contains(got, problem) || (got == "") != (problem == "") {
		m.t.Errorf("backup %s: problem = %q, want %q", name, got, problem)
	}
	return created.Manifest
}

// overwrite flips a bit of the object, and returns a function that undoes that.
func (m *soloMember) overwrite(object string) (repair func()) {
	file := filepath.Join(m.repository.Dir, object)
	good, err := os.ReadFile(file)
	nodetest.NoError(m.t, err)

	// The file system's clock is the real one, and may be too coarse to show the change.
	write := func(content []byte) {
		nodetest.WriteFile(m.t, file, content)
		info, err := os.Stat(file)
		nodetest.NoError(m.t, err)
		nodetest.NoError(m.t, os.Chtimes(file, time.Time{}, info.ModTime().Add(time.Second)))
	}
	bad := slices.Clone(good)
	bad[len(bad)-1] ^= 1
	write(bad)
	return func() { write(good) }
}

// wantProven checks the revisions of the periods that a listing shows as proven.
func (m *soloMember) wantProven(want ...[2]int64) {
	m.t.Helper()
	var got [][2]int64
	for _, p := range m.branch().Proof().Proven {
		got = append(got, [2]int64{p.First, p.Last})
	}
	if !slices.Equal(got, want) {
		m.t.Errorf("proven revisions = %v, want %v", got, want)
	}
}

func (m *soloMember) tryRestore(p catalog.Point) (restore.Result, error) {
	into := nodetest.NewMemoryLoader(m.t)
	return restore.Into(m.t.Context(), m.repository.Repository, into, restore.Request{Point: p, KeepRevision: true})
}

// wantEverySecond checks that each second of the period can be restored.
func (m *soloMember) wantEverySecond(from, until time.Time) {
	m.t.Helper()
	if from.IsZero() || !until.After(from) {
		m.t.Fatalf("the period is %v to %v, want several seconds", from, until)
	}
	for at := from; !at.After(until); at = at.Add(time.Second) {
		if _, err := m.tryRestore(catalog.Point{Time: at}); err != nil {
			m.t.Fatalf("the period %v to %v is offered, but the restore to %v fails: %v", from, until, at, err)
		}
	}
}

// statusAfterListing returns the leader's status once the leader has noticed the newest backup.
func (m *soloMember) statusAfterListing() *admin.Archive {
	advance(time.Minute + 2*uploadInterval)
	return m.archiver.Status()
}

// countingStore counts how often each object is read.
type countingStore struct {
	objectstore.Store
	reads *sync.Map
}

func (s countingStore) Get(ctx context.Context, object string) (io.ReadCloser, error) {
	s.reads.Store(object, true)
	return s.Store.Get(ctx, object)
}

// Successive verified backups prove one period, across unverified backups, and do not read the proven part again.
func TestVerifiedBackupsJoinTheirPeriods(t *testing.T) {
	withLeader(t, func(t *testing.T, m *soloMember) {
		if proof := m.archiver.Status().Proof; proof.Describe() != admin.Unchecked || proof.Problem != "" {
			t.Errorf("before any verification: proof = %+v, want it unchecked and without a problem", proof)
		}

		old := m.writeFor(3)
		m.backUp("unverified", "")
		m.writeFor(3)
		m.verify("monday", "")
		m.writeFor(3)
		m.backUp("other", "hourly")
		m.writeFor(3)

		var reads sync.Map
		reader := m.repository
		reader.Store = countingStore{Store: reader.Store, reads: &reads}
		tuesday := reader.MustCreate(m.verifiedRequest("tuesday"))
		if _, wasRead := reads.Load(old[0].Path); wasRead {
			t.Error("the second verification has read a delta that was already proven")
		}
		m.wantProven([2]int64{1, tuesday.Revision})

		status := m.statusAfterListing()
		if !status.Proof.From.Equal(status.EarliestTime) || tuesday.Started.Sub(status.Proof.Until) > time.Minute {
			t.Errorf("proof = %+v, want it from %v to about %v", status.Proof, status.EarliestTime, tuesday.Started)
		}
		m.wantEverySecond(status.Proof.From, status.Proof.Until)

		// The proof begins at the oldest remaining backup.
		oldest := m.branch().Backups[0].Name
		nodetest.Expect(t, nil)(prune.DeleteBackup(t.Context(), m.repository.Repository, clusterID, oldest))
		m.wantProven([2]int64{old[2].End.Revision, tuesday.Revision})
	})
}

// A delta from before the newest backup is overwritten or deleted, before or after it was proven. The next verified
// backup is stored and reports it, and nothing offers the period any more.
func TestVerifiedBackupFindsADamagedDelta(t *testing.T) {
	harms := map[string]func(*soloMember, string){
		"overwritten": func(m *soloMember, object string) { m.overwrite(object) },
		"deleted": func(m *soloMember, object string) {
			nodetest.NoError(m.t, m.repository.Store.Delete(m.t.Context(), object))
		},
	}
	for name, harm := range harms {
		for _, wasProven := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, proven %t", name, wasProven), func(t *testing.T) {
				withLeader(t, func(t *testing.T, m *soloMember) { testDamagedDelta(t, m, harm, wasProven) })
			})
		}
	}
}

func testDamagedDelta(t *testing.T, m *soloMember, harm func(*soloMember, string), wasProven bool) {
	damaged := m.writeFor(4)[1]
	newest := int64(m.store.Revision())
	if wasProven {
		m.verify("newest", "")
	} else {
		m.backUp("newest", "")
	}
	m.writeFor(3)
	harm(m, damaged.Path)

	verified := m.verify("verified", fmt.Sprintf("revisions %d to %[1]d", damaged.End.Revision))
	m.wantProven([2]int64{newest, verified.Revision})
	if ranges := m.branch().Ranges(); len(ranges) != 2 || ranges[0].Last != damaged.Start.Revision {
		t.Errorf("ranges = %v, want one that ends before the damaged delta, and one after it", ranges)
	}

	status := m.statusAfterListing()
	if status.Proof.Problem == "" || status.Problem != "" {
		t.Errorf("status = %+v, want a problem with the proof, and none with the uploads", status)
	}
	m.wantEverySecond(status.EarliestTime, status.RestorableTime)

	_, err := m.tryRestore(catalog.Point{Revision: damaged.End.Revision + 1})
	if want := fmt.Sprintf("can be restored to revision %d:", damaged.Start.Revision); !contains(err, want) {
		t.Errorf("restore after the damaged delta: error = %v, want %q", err, want)
	}

	// The next verified backup finds nothing new, and the damage stays recorded without the backup that found it.
	m.writeFor(1)
	next := m.verify("next", "")
	nodetest.Expect(t, nil)(prune.DeleteBackup(t.Context(), m.repository.Repository, clusterID, "verified"))
	m.wantProven([2]int64{newest, next.Revision})
	later := m.statusAfterListing()
	if later.Proof.Problem != "" || later.Proof.Damage == "" || !later.EarliestTime.Equal(status.EarliestTime) {
		t.Errorf("later status = %+v, want the damage and the earliest time as before, but no problem", later)
	}

	// Pruning ends the report.
	oldest := m.branch().Backups[0].Name
	nodetest.Expect(t, nil)(prune.DeleteBackup(t.Context(), m.repository.Repository, clusterID, oldest))
	if damage := m.branch().Proof().Damage; len(damage) > 0 {
		t.Errorf("without a backup before it: damage = %v, want none", damage)
	}
}

func contains(err error, text string) bool { return err != nil && strings.Contains(err.Error(), text) }

// An idle cluster uploads deltas that hold only marks. No replay reads them, but a restore by time needs them. This
// delta has marks from before the first verified backup, but was uploaded after it.
func TestVerifiedBackupFindsDamagedMarks(t *testing.T) {
	withLeader(t, func(t *testing.T, m *soloMember) {
		m.writeFor(2)
		advance(30 * time.Second)
		first := m.verify("first", "")
		proof := m.branch().Proof().Proven[0]
		m.wantEverySecond(proof.From, proof.Until)
		advance(3 * time.Minute)

		deltas := m.branch().Deltas
		damaged := deltas[slices.IndexFunc(deltas, func(d format.Delta) bool { return d.Until > first.Started.Unix() })]
		m.overwrite(damaged.Path)
		m.verify("second", "the times "+format.Time(format.Second(damaged.From)))

		m.wantProven()
		if got, want := m.statusAfterListing().EarliestTime, format.Second(damaged.Until+1); !got.Equal(want) {
			t.Errorf("EarliestTime = %v, want %v", got, want)
		}
		_, err := m.tryRestore(catalog.Point{Time: format.Second(damaged.From)})
		if !contains(err, "except for the times") {
			t.Errorf("restore to a damaged time: error = %v, want it to exclude the damaged times", err)
		}
	})
}

// Once the original delta is back, the next verified backup proves its period again.
func TestRepairedDeltaIsProvenAgain(t *testing.T) {
	withLeader(t, func(t *testing.T, m *soloMember) {
		repair := m.overwrite(m.writeFor(4)[1].Path)
		m.verify("damaged", "cannot be restored")
		m.wantProven()

		repair()
		m.writeFor(1)
		m.wantProven([2]int64{1, m.verify("repaired", "").Revision})
		if ranges := m.branch().Ranges(); len(ranges) != 1 {
			t.Errorf("ranges = %v, want one", ranges)
		}
	})
}

// If the previous backup is damaged, the verification reports that, and replays the archive from an older backup.
func TestVerifiedBackupFindsADamagedBase(t *testing.T) {
	withLeader(t, func(t *testing.T, m *soloMember) {
		m.writeFor(2)
		m.verify("first", "")
		m.writeFor(2)
		m.overwrite(m.branch().Backups[1].DataPath())
		m.wantProven([2]int64{1, m.verify("second", "backup first cannot be restored").Revision})

		m.writeFor(2)
		m.wantProven([2]int64{1, m.verify("third", "").Revision})
		if m.branch().Backups[1].Intact() {
			t.Error("the listing shows the damaged backup as intact")
		}
	})
}

// The deltas have the right checksums, but lead to other keys than the backup has. Only a comparison reveals that.
func TestVerifiedBackupComparesTheKeys(t *testing.T) {
	withLeader(t, func(t *testing.T, m *soloMember) {
		m.writeFor(3)
		wrong := m.repository.MustCreate(m.verifiedRequest("wrong"))
		nodetest.NoError(t, m.repository.Store.Delete(t.Context(), format.ManifestPath(clusterID, "wrong")))

		wrong.KeysSum = "3:0000000000000000"
		wrong.Proof = restore.ProveArchive(t.Context(), m.repository.Repository, wrong, t.TempDir(), time.Time{})
		text, err := m.repository.Keys.EncodeManifest(wrong)
		nodetest.NoError(t, err)
		nodetest.NoError(t, m.repository.Store.PutIfAbsent(t.Context(), format.ManifestPath(clusterID, "wrong"), text))

		m.wantProven()
		if _, err := m.tryRestore(catalog.Point{Revision: 3}); !contains(err, "the restored keys are wrong") {
			t.Errorf("restore of a doubtful revision: error = %v, want the mismatch", err)
		}
		done, err := m.tryRestore(catalog.Point{Revision: 3, Backup: m.branch().Backups[0].Name})
		if err != nil || !strings.Contains(fmt.Sprint(done.Warnings), "may be wrong") {
			t.Errorf("restore from a specified backup: warnings %q, error %v, want a warning", done.Warnings, err)
		}
	})
}

// What a verification cannot cover stays unchecked, and the next verification covers it.
func TestVerificationContinuesWhatWasUnchecked(t *testing.T) {
	t.Run("the time limit", func(t *testing.T) {
		withLeader(t, func(t *testing.T, m *soloMember) {
			m.writeFor(2)
			m.backUp("between", "")
			m.writeFor(2)
			request := m.verifiedRequest("late")
			request.ProveUntil = time.Now().Add(-time.Second)
			if problem := m.repository.MustCreate(request).Proof.Problem(); !strings.Contains(problem, "time limit") {
				t.Errorf("problem = %q, want the time limit", problem)
			}

			m.wantProven([2]int64{1, 3})
			m.wantProven([2]int64{1, m.verify("next", "").Revision})
		})
	})

	t.Run("the changes are not uploaded yet", func(t *testing.T) {
		withLeader(t, func(t *testing.T, m *soloMember) {
			m.writeFor(2)
			m.unreachable.Store(true)
			m.writeFor(1)
			m.verify("ahead", "")
			m.wantProven()

			m.unreachable.Store(false)
			m.writeFor(1)
			m.wantProven([2]int64{1, m.verify("next", "").Revision})
		})
	})
}

// Without the private key, the archive is unchecked. It is not damaged.
func TestVerificationWithoutTheArchivesKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		keys := nodetest.NewBackupKeys(t)
		cfg := archive.Config{Interval: uploadInterval, Recipients: keys.Recipients}
		m := startSoloWith(t, nodetest.NewRepository(t), cfg)
		m.term.Store(1)
		advance(5 * uploadInterval)
		m.writeFor(2)

		if proof := m.verify("without", "--identity").Proof; len(proof.Damage) > 0 {
			t.Errorf("damage = %v, want none", proof.Damage)
		}
		m.wantProven()

		m.repository.Keys = keys
		m.wantProven([2]int64{1, m.verify("with", "").Revision})
	})
}

// The leader reports new damage within about a minute, although its next listing is far away.
func TestLeaderNoticesDamageBetweenListings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := nodetest.NewRepository(t)
		repository.Store = slowListings{repository.Store}
		m := startLeader(t, repository, archive.DefaultPolicy())
		advance(time.Minute)

		m.overwrite(m.writeFor(4)[1].Path)
		m.verify("verified", "cannot be restored")
		advance(10 * time.Second) // the listing itself
		if proof := m.statusAfterListing().Proof; proof.Problem == "" {
			t.Errorf("proof = %+v, want a problem", proof)
		}
	})
}

// The leader judges the age of the archive by its interval.
func TestLagIsJudgedByTheInterval(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{uploadInterval, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			m := startSoloWithInterval(t, nodetest.NewRepository(t), interval)
			m.term.Store(1)
			advance(interval + 10*time.Second)
			for range 10 {
				m.put("v", "k")
				advance(interval / 4)
				if status := m.archiver.Status(); status.Problem != "" {
					t.Fatalf("interval %v: status = %+v, want no problem", interval, status)
				}
			}

			// Marks are recorded at whole seconds. Without them, uploads and listings succeed, but the time of the
			// archive does not advance.
			m.onBarrier.Store(new(func() error {
				if time.Now().Nanosecond() == 0 {
					return errUnreachable
				}
				return nil
			}))
			advance(2*interval + 3*time.Minute)
			if status := m.archiver.Status(); !strings.Contains(status.Problem, "although the upload interval is") {
				t.Errorf("interval %v: status = %+v, want the lag as its problem", interval, status)
			}
		})
	}
}
