package archive_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/nodetest"
)

// slowListings is a location whose listings take as long as those of a large archive, and are therefore rare.
type slowListings struct{ objectstore.Store }

func (s slowListings) Each(ctx context.Context, dir string, visit func(objectstore.Object)) error {
	<-time.After(3 * time.Second)
	return s.Store.Each(ctx, dir, visit)
}

// wantEarliest checks that the leader reports an earliest time near want, and that a restore accepts that time.
func (m *soloMember) wantEarliest(want time.Time) {
	m.t.Helper()
	earliest := m.archiver.Status().EarliestTime
	if earliest.Sub(want).Abs() > 2*uploadInterval {
		m.t.Errorf("EarliestTime = %v, want about %v", earliest, want)
	}
	if _, err := m.repository.FindRoute(m.t.Context(), catalog.Point{Time: earliest}); err != nil {
		m.t.Errorf("restore to the earliest time: %v", err)
	}
}

// A new cluster reports its earliest time together with its latest time, and keeps it after later listings.
func TestEarliestTimeOfANewArchive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		m := startLeader(t, nodetest.NewRepository(t), archive.DefaultPolicy())
		m.wantEarliest(began)

		m.archiveKiB(1)
		advance(3 * time.Minute)
		m.wantEarliest(began)
	})
}

// The times before the archive was enabled cannot be restored, even if the archive continues an older backup.
func TestEarliestTimeAfterAnOlderBackup(t *testing.T) {
	t.Parallel()
	for _, hasGap := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cfg := archive.Config{Interval: uploadInterval, Policy: archive.DefaultPolicy()}
			m := startSoloWith(t, nodetest.NewRepository(t), cfg)
			m.backUp("manual", "")
			if hasGap {
				m.retainBytes.Store(0)
				m.put("v", "k")
				m.put("v", "k")
				m.compact()
			}
			advance(time.Hour)

			began := time.Now()
			if !hasGap { // restart the member, because it would upload the marks of the last hour
				m = startSoloWith(t, m.repository, cfg)
			}
			m.term.Store(1)
			advance(3 * time.Minute)
			m.wantEarliest(began)
		})
	}
}

// The second after the oldest backup cannot be restored if that backup was taken while nothing was archived.
func TestEarliestTimeAfterAPauseOfTheArchive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startLeader(t, nodetest.NewRepository(t), archive.DefaultPolicy())
		first := m.branch().Backups[0]

		m.term.Store(0)
		m.onBarrier.Store(new(func() error { return errUnreachable })) // no marks are recorded
		advance(time.Minute)
		m.put("v", "k")
		m.onBarrier.Store(nil)
		m.backUp("offline", "")
		m.onBarrier.Store(new(func() error { return errUnreachable }))
		advance(time.Minute)
		m.put("v", "k")

		resumed := time.Now()
		m.onBarrier.Store(nil)
		m.term.Store(2)
		advance(5 * uploadInterval)
		if periods := m.branch().Unmarked(m.branch().Ranges()[0]); len(periods) != 1 {
			t.Errorf("unmarked periods = %v, want the pause", periods)
		}

		nodetest.Expect(t, nil)(prune.DeleteBackup(t.Context(), m.repository.Repository, clusterID, first.Name))
		advance(2 * time.Minute)
		m.wantEarliest(resumed)
		if listed := m.branch().Ranges()[0].FirstMark; !listed.Equal(m.archiver.Status().EarliestTime) {
			t.Errorf("the listed range begins at %v, want the reported time", listed)
		}
	})
}

// The leader must not report a time that someone else has deleted, although its next listing is far away.
func TestEarliestTimeAfterADeletion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := nodetest.NewRepository(t)
		repository.Store = slowListings{repository.Store}
		m := startLeader(t, repository, archive.DefaultPolicy())
		advance(time.Minute)

		m.archiveKiB(1)
		m.backUp("second", "")
		m.archiveKiB(1)
		backups := m.branch().Backups
		nodetest.Expect(t, nil)(prune.DeleteBackup(t.Context(), repository.Repository, clusterID, backups[0].Name))

		advance(time.Minute + uploadInterval)
		if earliest := m.archiver.Status().EarliestTime; !earliest.IsZero() && earliest.Before(backups[1].Started) {
			t.Errorf("EarliestTime = %v, want none before the remaining backup of %v", earliest, backups[1].Started)
		}
		advance(5 * time.Minute)
		m.wantEarliest(backups[1].Started)
	})
}
