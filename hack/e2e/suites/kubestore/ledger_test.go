package kubestore

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
)

// maxFaults is the maximum number of recorded faults; one is enough to fail the test.
const maxFaults = 20

// ledger records what an informer receives about the objects of one kind, and every incorrect event. The test does not
// modify objects and uses every name only once. Each object must therefore be added once and deleted once.
type ledger struct {
	mu struct {
		sync.Mutex
		objects map[string]*entry
		version uint64 // newest version received
		faults  []string
		streams int // number of watches
		relists int // how often a watch could not continue where the previous one had ended
		changed chan struct{}
	}
}

// entry holds the times at which an object was added and deleted.
type entry struct {
	uid            types.UID
	added, deleted time.Time
}

func newLedger() *ledger {
	l := &ledger{}
	l.mu.objects, l.mu.changed = map[string]*entry{}, make(chan struct{})
	return l
}

func (l *ledger) faultLocked(format string, args ...any) {
	if len(l.mu.faults) < maxFaults {
		l.mu.faults = append(l.mu.faults, fmt.Sprintf(format, args...))
	}
}

// event records an event of a watch.
func (l *ledger) event(kind watch.EventType, name string, uid types.UID, version uint64, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if version <= l.mu.version {
		l.faultLocked("%s of %s at version %d came after %d: repeated or out of order",
			kind, name, version, l.mu.version)
	}

	l.mu.version = max(l.mu.version, version)
	switch kind {
	case watch.Added:
		l.addLocked(name, uid, at)
	case watch.Deleted:
		l.deleteLocked(name, uid, at)
	default:
		l.faultLocked("unexpected event %s of %s", kind, name)
	}

	close(l.mu.changed)
	l.mu.changed = make(chan struct{})
}

// bookmark records that all events up to a version have arrived.
func (l *ledger) bookmark(version uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if version < l.mu.version {
		l.faultLocked("a bookmark at version %d came after %d", version, l.mu.version)
	}
	l.mu.version = max(l.mu.version, version)
}

// list records the objects that exist at a version. An informer lists when it starts and when its watch cannot
// continue.
func (l *ledger) list(there map[string]types.UID, version uint64, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if version < l.mu.version {
		l.faultLocked("a list at version %d came after %d", version, l.mu.version)
	}

	l.mu.version = max(l.mu.version, version)
	for name, uid := range there {
		if e := l.mu.objects[name]; e == nil {
			l.addLocked(name, uid, at)
		} else if !e.deleted.IsZero() || e.uid != uid {
			l.faultLocked("%s (%s) is listed although it was deleted as %s", name, uid, e.uid)
		}
	}

	for name, e := range l.mu.objects {
		if _, ok := there[name]; !ok && e.deleted.IsZero() {
			e.deleted = at
		}
	}

	close(l.mu.changed)
	l.mu.changed = make(chan struct{})
}

func (l *ledger) addLocked(name string, uid types.UID, at time.Time) {
	if e := l.mu.objects[name]; e != nil {
		l.faultLocked("%s is added again, as %s after %s", name, uid, e.uid)
		return
	}
	l.mu.objects[name] = &entry{uid: uid, added: at}
}

func (l *ledger) deleteLocked(name string, uid types.UID, at time.Time) {
	e := l.mu.objects[name]
	switch {
	case e == nil:
		l.faultLocked("%s is deleted and was never added", name)
	case !e.deleted.IsZero():
		l.faultLocked("%s is deleted again", name)
	case e.uid != uid:
		l.faultLocked("%s is deleted as %s and was added as %s", name, uid, e.uid)
	default:
		e.deleted = at
	}
}

// missing returns how many of the names have not been added yet, or not deleted, an example, and a channel that is
// closed at the next change.
func (l *ledger) missing(names []string, deleted bool) (n int, example string, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, name := range names {
		if e := l.mu.objects[name]; e == nil || (deleted && e.deleted.IsZero()) {
			n, example = n+1, name
		}
	}
	return n, example, l.mu.changed
}

// delays returns the times between the acknowledgement of a change and its event. If the event arrived first, the delay
// is 0.
func (l *ledger) delays(acked map[string]time.Time, deleted bool) []time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()

	var all []time.Duration
	for name, at := range acked {
		e := l.mu.objects[name]
		if e == nil {
			continue
		}
		seen := e.added
		if deleted {
			seen = e.deleted
		}
		all = append(all, max(0, seen.Sub(at)))
	}

	slices.Sort(all)
	return all
}

// unexpected returns the number of known objects that the test has not created.
func (l *ledger) unexpected(made map[string]bool) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for name := range l.mu.objects {
		if !made[name] {
			n++
		}
	}
	return n
}

// TestLedger feeds the ledger with correct and incorrect events.
func TestLedger(t *testing.T) {
	now := time.Unix(1000, 0)
	for _, c := range []struct {
		name, says string
		then       func(*ledger)
	}{
		{"nothing", "", func(*ledger) {}},
		{"the end of an object", "", func(l *ledger) { l.event(watch.Deleted, "a", "1", 11, now) }},
		{"a repetition", "repeated or out of order", func(l *ledger) { l.event(watch.Added, "a", "1", 10, now) }},
		{"an older event", "out of order", func(l *ledger) { l.event(watch.Added, "b", "2", 9, now) }},
		{"a second creation", "added again", func(l *ledger) { l.event(watch.Added, "a", "1", 11, now) }},
		{"a deletion of nothing", "never added", func(l *ledger) { l.event(watch.Deleted, "b", "2", 11, now) }},
		{"a deletion of another", "was added as", func(l *ledger) { l.event(watch.Deleted, "a", "2", 11, now) }},
		{"a second deletion", "deleted again", func(l *ledger) {
			l.event(watch.Deleted, "a", "1", 11, now)
			l.event(watch.Deleted, "a", "1", 12, now)
		}},
		{"a change", "unexpected event", func(l *ledger) { l.event(watch.Modified, "a", "1", 11, now) }},
		{"a bookmark", "", func(l *ledger) { l.bookmark(10) }},
		{"an old bookmark", "a bookmark", func(l *ledger) { l.bookmark(9) }},
		{"an event below a bookmark", "out of order", func(l *ledger) {
			l.bookmark(20)
			l.event(watch.Deleted, "a", "1", 20, now)
		}},
		{"an old list", "a list at", func(l *ledger) { l.list(map[string]types.UID{"a": "1"}, 9, now) }},
		{"a list", "", func(l *ledger) { l.list(map[string]types.UID{"a": "1", "b": "2"}, 12, now) }},
		{"a list without it", "", func(l *ledger) { l.list(nil, 12, now) }},
		{"a list with what was deleted", "is listed", func(l *ledger) {
			l.event(watch.Deleted, "a", "1", 11, now)
			l.list(map[string]types.UID{"a": "1"}, 12, now)
		}},
	} {
		l := newLedger()
		l.list(nil, 5, now)
		l.event(watch.Added, "a", "1", 10, now)
		c.then(l)
		if got := strings.Join(l.mu.faults, "; "); (got == "") != (c.says == "") || !strings.Contains(got, c.says) {
			t.Errorf("%s: %q, want %q", c.name, got, c.says)
		}
	}
}

func TestLedgerCounts(t *testing.T) {
	l := newLedger()
	at := time.Unix(1000, 0)
	l.event(watch.Added, "a", "1", 1, at.Add(3*time.Millisecond))
	l.event(watch.Added, "b", "2", 2, at)
	l.event(watch.Deleted, "a", "1", 3, at)
	if n, example, _ := l.missing([]string{"a", "b", "c"}, false); n != 1 || example != "c" {
		t.Errorf("%d are not added, such as %s", n, example)
	}
	if n, _, _ := l.missing([]string{"a", "b", "c"}, true); n != 2 {
		t.Errorf("%d are not deleted, want 2", n)
	}

	d := l.delays(map[string]time.Time{"a": at, "b": at.Add(time.Second)}, false)
	if !slices.Equal(d, []time.Duration{0, 3 * time.Millisecond}) {
		t.Errorf("delays %v", d)
	}
	if n := l.unexpected(map[string]bool{"a": true}); n != 1 {
		t.Errorf("%d unexpected objects, want b alone", n)
	}
}
