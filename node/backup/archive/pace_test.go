package archive_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"raftsman.dev/node/nodetest"
)

// The writer of these tests puts 4 MiB in a second, unless it is throttled, and compacts after every write. The member
// retains 24 MiB.
const (
	loadValueBytes  = 512 << 10
	loadPause       = time.Second / 8
	loadRetainBytes = 24 << 20
)

// startLoaded starts a leader whose uploads take some time, and whose archive has its first backup.
func startLoaded(t *testing.T, uploadTime time.Duration) *soloMember {
	m := startSolo(t, nodetest.NewRepository(t))
	m.retainBytes.Store(loadRetainBytes)
	m.term.Store(1)
	advance(3 * uploadInterval)
	m.uploadTime.Store(int64(uploadTime))
	return m
}

// writeFor runs the writer, and returns how long it has been throttled.
func (m *soloMember) writeFor(d time.Duration) (throttled time.Duration) {
	value := strings.Repeat("v", loadValueBytes)
	for range d / loadPause {
		if m.throttled.Load() {
			throttled += loadPause
		} else {
			m.put(value, "k")
			m.compact()
		}
		advance(loadPause)
	}
	return throttled
}

// TestWritesSlowDownForTheArchive: the location takes 1.6 MiB in a second, which is less than half of the writes.
func TestWritesSlowDownForTheArchive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startLoaded(t, 2500*time.Millisecond)
		const duration = 30 * time.Second
		if throttled := m.writeFor(duration); throttled < duration/2 || throttled > duration*9/10 {
			t.Errorf("the writes have waited for %v of %v", throttled, duration)
		}

		advance(time.Minute)
		status := m.archiver.Status()
		if status.Notice != "" || status.Revision != int64(m.store.Revision()) || m.throttled.Load() {
			t.Errorf("at revision %d the status is %+v; throttled: %v", m.store.Revision(), status, m.throttled.Load())
		}
	})
}

// TestWritesSlowDownForAStarvedUploader: an upload was slow while the writes ran freely. They may have been the cause,
// so they wait for the next one.
func TestWritesSlowDownForAStarvedUploader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startLoaded(t, 8*time.Second)
		m.put("v", "k")
		advance(uploadInterval + 8*time.Second)

		if throttled := m.writeFor(3 * time.Second); throttled == 0 {
			t.Error("the writes have not waited")
		}
	})
}

// TestLowVolumeKeepsTheHistoryForAnUpload: without room for history, the leader keeps it for a slow upload, but
// not for one that hangs.
func TestLowVolumeKeepsTheHistoryForAnUpload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startLoaded(t, 20*time.Second)
		m.retainBytes.Store(0)
		writeTwiceAndCompact := func() {
			for range 2 {
				m.put("v", "k")
				m.put("v", "k")
				advance(uploadInterval)
			}
			m.compact()
			advance(time.Minute)
		}

		writeTwiceAndCompact()
		m.wantEvents(2, 3, 4, 5)

		m.hangs.Store(true)
		writeTwiceAndCompact()
		if purged := m.retainedAfter(); purged != 8 {
			t.Errorf("the history is purged up to revision %d", purged)
		}
	})
}

// TestWritesDoNotWaitForAFastLocation: the writes of one interval exceed the allowance, so the uploads begin earlier.
func TestWritesDoNotWaitForAFastLocation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startLoaded(t, 200*time.Millisecond)
		if throttled := m.writeFor(3 * uploadInterval); throttled > 0 {
			t.Errorf("the writes have waited for %v", throttled)
		}
	})
}

// TestWritesDoNotWaitForAFailingLocation: a failure costs them one pause of five seconds at most.
func TestWritesDoNotWaitForAFailingLocation(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		fail    func(*soloMember)
		longest time.Duration
	}{
		"unreachable":  {func(m *soloMember) { m.unreachable.Store(true) }, 0},
		"hanging":      {func(m *soloMember) { m.hangs.Store(true) }, 5 * time.Second},
		"very slow":    {func(m *soloMember) { m.uploadTime.Store(int64(7 * time.Second)) }, 5 * time.Second},
		"not a leader": {func(m *soloMember) { m.term.Store(0) }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := startLoaded(t, 0)
			test.fail(m)
			if throttled := m.writeFor(16 * time.Second); throttled > test.longest {
				t.Errorf("%s: the writes have waited for %v", name, throttled)
			}
		})
	}
}
