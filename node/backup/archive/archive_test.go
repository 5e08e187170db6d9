package archive_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-logr/logr/testr"
	"github.com/klauspost/compress/zstd"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/kv/memory"
)

// The tests in this file run an Archiver on a store without Raft, and on the simulated clock of package synctest. That
// clock starts at a whole second.

const (
	clusterID      = "00000000000000c1"
	uploadInterval = 2 * time.Second
)

// soloMember is what an Archiver needs of a member. The test decides when it leads, and what its barrier does.
type soloMember struct {
	t          *testing.T
	store      *kv.Store
	repository nodetest.Repository
	archiver   *archive.Archiver

	term atomic.Uint64 // 0 while it follows
	// onBarrier replaces the barrier, which otherwise succeeds at once.
	onBarrier atomic.Pointer[func() error]
}

// startSolo starts the archiver of a follower with an empty store.
func startSolo(t *testing.T, repository nodetest.Repository) *soloMember {
	store, err := kv.Open("store", kv.Options{Engine: memory.New(), CacheSlots: 16})
	nodetest.NoError(t, err)
	m := &soloMember{t: t, store: store, repository: repository}
	m.apply(kv.Command{Open: true})

	m.archiver = archive.New(archive.Config{Location: repository.Dir, Interval: uploadInterval}, archive.Member{
		Store:      store,
		Barrier:    m.barrier,
		LeaderTerm: m.term.Load,
		Cluster:    func() string { return clusterID },
		Log:        testr.New(t),
	})

	var running sync.WaitGroup
	running.Go(func() { m.archiver.Run(t.Context()) })
	t.Cleanup(func() {
		running.Wait()
		nodetest.NoError(t, store.Close())
	})
	return m
}

func (m *soloMember) barrier(context.Context) error {
	if f := m.onBarrier.Load(); f != nil {
		return (*f)()
	}
	return nil
}

func (m *soloMember) apply(c kv.Command) {
	index := m.store.Applied().Index + 1
	c.ID = kv.CommandID{Origin: 1, Boot: 1, Seq: index}
	c.Floor = index

	results, err := m.store.Apply([]kv.Entry{{Index: index, Term: 1, Command: c.AppendTo(nil)}}, 0, nil)
	if err != nil || results[0].Err != nil {
		m.t.Errorf("apply entry %d: %+v, %v", index, results, err)
	}
}

// put writes the keys in one transaction, which takes one revision.
func (m *soloMember) put(value string, keys ...string) {
	var txn kv.Txn
	for _, key := range keys {
		txn.Success = append(txn.Success, kv.Op{Put: &kv.PutRequest{Key: []byte(key), Value: []byte(value)}})
	}
	m.apply(kv.Command{Txn: txn})
}

// advance moves the simulated clock, and waits until the archiver has done all that was due.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// storedSegment is the content of a segment.
type storedSegment struct {
	backup.Segment
	marks []backup.Mark
	// revisions has the revision of each event.
	revisions []int64
}

// segments reads the archive by the format in the documentation of package backup.
func (m *soloMember) segments() []storedSegment {
	m.t.Helper()
	listed, err := m.repository.Segments(m.t.Context(), clusterID)
	nodetest.NoError(m.t, err)

	var all []storedSegment
	for _, s := range listed {
		prefix := fmt.Sprintf("%020d-%020d-%d-%d-", s.First, s.Last, s.From, s.Until)
		for _, path := range m.repository.Files("archive") {
			if strings.HasPrefix(filepath.Base(path), prefix) {
				all = append(all, readSegment(m.t, s, path))
			}
		}
	}
	return all
}

func readSegment(t *testing.T, s backup.Segment, path string) storedSegment {
	t.Helper()
	file, err := os.Open(path)
	nodetest.NoError(t, err)
	defer file.Close()
	content, err := zstd.NewReader(file, zstd.WithDecoderConcurrency(1))
	nodetest.NoError(t, err)
	defer content.Close()

	in := bufio.NewReader(content)
	nodetest.Expect(t, nil)(in.ReadString('\n')) // the version
	line, err := in.ReadBytes('\n')
	nodetest.NoError(t, err)
	var header backup.SegmentHeader
	nodetest.NoError(t, json.Unmarshal(line, &header))

	stored := storedSegment{Segment: s, marks: header.Marks}
	for event, err := range etcdfile.ReadEvents(in) {
		nodetest.NoError(t, err)
		stored.revisions = append(stored.revisions, int64(event.ModRevision))
	}
	return stored
}

// wantEvents checks the revisions of all archived events, in their order.
func (m *soloMember) wantEvents(want ...int64) {
	m.t.Helper()
	var got []int64
	for _, s := range m.segments() {
		got = append(got, s.revisions...)
	}
	if !slices.Equal(got, want) {
		m.t.Errorf("the archive has events of the revisions %v, want %v", got, want)
	}
}

// marks returns the archived revisions by the number of seconds after start.
func (m *soloMember) marks(start time.Time) map[int64]int64 {
	m.t.Helper()
	revisions := map[int64]int64{}
	for _, s := range m.segments() {
		for _, mark := range s.marks {
			revisions[mark.Time-start.Unix()] = mark.Revision
		}
	}
	return revisions
}

// TestSegmentsEndBetweenTransactions: a backlog is split into segments. None ends within a transaction, and none has a
// mark of a later revision.
func TestSegmentsEndBetweenTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(uploadInterval / 4)

		keys := []string{"a", "b", "c", "d", "e"}
		var want []int64
		for range 7 {
			m.put(strings.Repeat("v", 250<<10), keys...)
			want = append(want, slices.Repeat([]int64{int64(m.store.Revision())}, len(keys))...)
		}
		advance(uploadInterval)
		m.wantEvents(want...)

		withEvents := 0
		for _, s := range m.segments() {
			if int64(len(s.revisions)) != (s.Last-s.First+1)*int64(len(keys)) {
				t.Errorf("the segment from %d to %d has events of the revisions %v", s.First, s.Last, s.revisions)
			}
			if slices.ContainsFunc(s.marks, func(mark backup.Mark) bool { return mark.Revision > s.Last }) {
				t.Errorf("the segment up to %d has the marks %+v", s.Last, s.marks)
			}
			if len(s.revisions) > 0 {
				withEvents++
			}
		}
		if withEvents < 2 {
			t.Errorf("the backlog is in %d segments", withEvents)
		}
	})
}

// TestMarksFollowABarrier: a mark has the writes that the member applies only during the barrier. A second gets no mark
// if the barrier fails, or takes so long that later writes could be included.
func TestMarksFollowABarrier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(time.Second / 2)

		barriers := []func() error{
			func() error { return nil },
			func() error {
				m.put("committed before second 2", "k")
				return nil
			},
			func() error { return errors.New("no leader") },
			func() error {
				<-time.After(backup.MarkTolerance + time.Millisecond)
				return nil
			},
			func() error { return nil },
		}
		for _, barrier := range barriers {
			m.onBarrier.Store(&barrier)
			advance(time.Second)
		}
		m.put("makes the next upload due", "k")
		advance(time.Second)

		want := map[int64]int64{1: 1, 2: 2, 5: 2, 6: 3}
		if got := m.marks(start); !maps.Equal(got, want) {
			t.Errorf("the revisions by second are %v, want %v", got, want)
		}
	})
}

// TestChangeOfLeader: a follower uploads nothing. A leader that steps down uploads its last changes. The next leader
// continues after them, and adds the marks that it has recorded as a follower.
func TestChangeOfLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		repository := nodetest.NewRepository(t)
		first := startSolo(t, repository)
		second := startSolo(t, repository)
		put := func() {
			first.put("v", "k")
			second.put("v", "k")
		}

		advance(2*uploadInterval + time.Second/2)
		if files := repository.Files("archive"); len(files) > 0 {
			t.Fatalf("followers have uploaded %v", files)
		}

		first.term.Store(1)
		advance(time.Second)
		put()
		first.term.Store(0)
		if status := first.archiver.Status(); status != nil {
			t.Errorf("a former leader reports %+v", status)
		}
		advance(2 * uploadInterval)
		first.wantEvents(2)

		put()
		advance(2 * uploadInterval)
		first.wantEvents(2)

		second.term.Store(2)
		advance(uploadInterval)
		second.wantEvents(2, 3)
		if status := second.archiver.Status(); status == nil || status.Revision != 3 {
			t.Errorf("the new leader reports %+v", status)
		}

		marks := second.marks(start)
		if marks[9] != 2 || marks[10] != 3 {
			t.Errorf("the revisions by second are %v, but revision 3 was written between 9 and 10", marks)
		}
	})
}

// TestIdleCluster: without writes the leader uploads one segment a minute. It has the marks of all those seconds.
func TestIdleCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		m := startSolo(t, nodetest.NewRepository(t))
		m.term.Store(1)
		advance(2*time.Minute + 30*time.Second)

		if segments := m.segments(); len(segments) != 3 {
			t.Errorf("%d segments, want the first one and one for each minute", len(segments))
		}
		if marks := m.marks(start); len(marks) != 120 {
			t.Errorf("%d seconds of two minutes have a mark", len(marks))
		}
	})
}

// TestDisabledArchive: a member calls the methods of its Archiver whether or not it has a location.
func TestDisabledArchive(t *testing.T) {
	t.Parallel()
	archiver := archive.New(archive.Config{}, archive.Member{})

	ctx := nodetest.Context(t)
	archiver.Run(ctx)
	if ctx.Err() != nil {
		t.Error("Run has not returned at once")
	}
	if status := archiver.Status(); status != nil {
		t.Errorf("the status is %+v", status)
	}
}
