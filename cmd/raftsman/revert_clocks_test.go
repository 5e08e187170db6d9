package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"

	"raftsman.dev/node"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/nodetest"
)

// These tests revert by time while a member's clock is wrong.

// skewedCluster is a cluster in which the test sets the clock of member a.
type skewedCluster struct {
	*nodetest.Cluster
	offset atomic.Int64
	// wrong is connected to member a, and right to the last member.
	wrong, right revertStore
}

// startSkewed starts a cluster with right clocks, and writes a first key with a time.
func startSkewed(t *testing.T, change func(*node.Config), names ...string) *skewedCluster {
	t.Parallel()
	c := &skewedCluster{}
	c.Cluster = nodetest.StartCluster(t, func(cfg *node.Config) {
		if cfg.Name == "a" {
			cfg.WallClock = func() time.Time { return time.Now().Add(time.Duration(c.offset.Load())) }
		}
		if change != nil {
			change(cfg)
		}
	}, names...)

	c.wrong = revertStore{T: t, conn: c.Dial("a")}
	c.right = revertStore{T: t, conn: c.Dial(names[len(names)-1])}
	c.right.write(nodetest.OpPut("p/first", "secret"))
	c.right.nextSecond()
	return c
}

func (c *skewedCluster) setClock(offset time.Duration) { c.offset.Store(int64(offset)) }

// requireRevertTo reverts to a time, which must give the wanted contents.
func (s revertStore) requireRevertTo(second string, want map[string]keyContent) {
	s.Helper()
	s.requireRevert("--prefix p/ -y --to-time "+second, exitOK)
	s.requireContents(want)
}

func TestRevertByTimeWithAClockThatIsBehind(t *testing.T) {
	c := startSkewed(t, nil, "a", "b", "c")
	c.setClock(-time.Minute)

	c.right.write(nodetest.OpPut("p/a", "good"))
	want := c.right.contents()
	noted := c.right.nextSecond()
	c.right.nextSecond() // a corrected time may be early by a round trip
	c.wrong.write(nodetest.OpPut("p/a", "mistake"))
	c.right.write(nodetest.OpPut("p/later", ""))

	c.right.requireRevertTo(noted, want)
}

func TestRevertByTimeWithAClockThatIsAhead(t *testing.T) {
	c := startSkewed(t, nil, "a", "b", "c")
	c.setClock(time.Minute)

	c.wrong.write(nodetest.OpPut("p/a", "good"))
	c.wrong.write(nodetest.OpPut("p/b", "good"))
	want := c.right.contents()
	c.right.nextSecond() // a corrected time may be late by a round trip
	noted := c.right.nextSecond()
	c.wrong.write(nodetest.OpPut("p/a", "mistake"))

	c.right.requireRevertTo(noted, want)
}

func TestNoSecondIsRefusedWhileAClockStaysAhead(t *testing.T) {
	c := startSkewed(t, nil, "a", "b", "c")
	c.setClock(15 * time.Second)

	revisions := map[string]int64{}
	for range 4 {
		c.wrong.write(nodetest.OpPut("p/a", ""))
		revision := c.right.write(nodetest.OpPut("p/b", ""))
		c.right.nextSecond()
		revisions[c.right.nextSecond()] = revision
	}

	for second, revision := range revisions {
		c.right.requireRevert("--prefix p/ --dry-run --to-time "+second, exitOK,
			fmt.Sprint("was at revision ", revision, ".\n"))
	}
}

// A single member cannot correct its clock, but only the seconds around its wrong time are refused.
func TestRevertByTimeAfterAWriteDatedNextYear(t *testing.T) {
	c := startSkewed(t, nil, "a")
	s := c.right
	doubtful := s.nextSecond()
	c.setClock(365 * 24 * time.Hour)
	s.write(nodetest.OpPut("other", ""))
	c.setClock(0)

	s.write(nodetest.OpPut("p/a", "good"))
	want := s.contents()
	noted := s.nextSecond()
	s.write(nodetest.OpPut("p/a", "mistake"))

	s.requireRevertTo(noted, want)
	s.requireRevert("--all-keys", exitOK, "(in the future)")
	s.requireRevert("--prefix p/ -y --to-time "+doubtful, exitError, "is ambiguous", "use --to-revision")
}

// Two members cannot tell whose clock is wrong, so they record no times, for writes or for the archive.
func TestRevertByTimeWithoutAMajorityOfClocks(t *testing.T) {
	archive := t.TempDir()
	c := startSkewed(t, func(cfg *node.Config) {
		cfg.Archive.Location = archive
		cfg.Archive.Interval = time.Second
	}, "a", "b")
	c.setClock(-time.Minute)

	noted := c.right.nextSecond()
	c.right.nextSecond()
	mistake := c.wrong.write(nodetest.OpPut("p/a", "mistake"))
	c.right.requireRevert("--prefix p/", exitOK, "unknown time")
	c.right.requireRevert("--prefix p/ -y --to-time "+noted, exitError, "is ambiguous", "has no time")

	// The write is archived all the same, but no mark dates it a minute early.
	nodetest.Eventually(t, "the write is archived", func() error {
		if a := c.Status("a").Archive; a == nil || a.Revision < mistake {
			return fmt.Errorf("the archive's status is %+v", a)
		}
		return nil
	})
	deltas, err := filepath.Glob(filepath.Join(archive, "*", format.ArchiveDir, "*"))
	nodetest.NoError(t, err)
	for _, path := range deltas {
		d, err := format.ParseDeltaName("", filepath.Base(path))
		if err == nil && d.Until != 0 && time.Since(format.Second(d.Until)) >= time.Minute {
			t.Errorf("%s ends with a mark at %v, want no mark by the wrong clock", path, format.Second(d.Until))
		}
	}
}

// A user may have read the time from either clock.
func TestRevertByTimeIfTheClustersClockDiffersFromOurs(t *testing.T) {
	c := startSkewed(t, nil, "a")
	c.setClock(time.Minute)

	c.right.write(nodetest.OpPut("p/a", "good"))
	noted := c.right.nextSecond()
	c.right.write(nodetest.OpPut("p/a", "mistake"))
	c.right.requireRevert("--prefix p/ -y --to-time "+noted, exitError, "is ambiguous", "differ by 1m0s")
}

// The leader's clock is a minute ahead. That is reported everywhere, and does not affect the archive's times.
func TestWrongClockIsReported(t *testing.T) {
	var isLogged atomic.Bool
	archive := t.TempDir()
	c := startSkewed(t, func(cfg *node.Config) {
		cfg.Archive.Location = archive
		cfg.Archive.Interval = time.Second
		cfg.Log = funcr.New(func(_, line string) {
			if strings.Contains(line, "its clock is 1m0s ahead") {
				isLogged.Store(true)
			}
		}, funcr.Options{})
	}, "a", "b", "c")
	if leader := c.Leader(); leader != "a" {
		t.Fatalf("the leader is %s, want the founder a", leader)
	}

	status := "raftsman status --endpoints " + c.Member("a").ClientAddress()
	c.setClock(time.Minute)

	nodetest.Eventually(t, "the wrong clock is reported", func() error {
		out, _ := execute(t.Context(), status)
		offset := c.Metric("a", "raftsman_clock_offset_seconds")
		if !strings.Contains(out, "a: its clock is 1m0s ahead") || offset < 59 || offset > 61 || !isLogged.Load() {
			return fmt.Errorf("offset = %v, logged = %t, status:\n%s", offset, isLogged.Load(), out)
		}
		return nil
	})
	if problem := c.Status("b").Clock.Problem; problem != "" {
		t.Errorf("a member with a right clock reports %q", problem)
	}

	stepped := time.Now()
	nodetest.Eventually(t, "the archive has marked a later second", func() error {
		c.right.write(nodetest.OpPut("p/a", ""))
		if a := c.Status("a").Archive; a == nil || !a.Until.After(stepped) || a.Until.After(time.Now()) {
			return fmt.Errorf("the archive's status is %+v", a)
		}
		return nil
	})
}
