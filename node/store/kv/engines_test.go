package kv

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"raftsman.dev/node/store/engine/memory"
)

// testEngine creates stores on one storage engine. The tests of the engine interface run on every engine.
type testEngine interface {
	// options returns the options for opening or reopening the store in dir. Their sizes are so small that a little
	// data rotates the memtables and overflows the cache.
	options(dir string) Options
	// generations returns the number of databases that the store in dir has on disk.
	generations(dir string) int
}

// onEachEngine runs a test on every engine.
func onEachEngine(t *testing.T, f func(t *testing.T, g testEngine)) {
	t.Helper()
	t.Run("pebble", func(t *testing.T) { f(t, pebbleEngine{vfs.NewMem()}) })
	t.Run("memory", func(t *testing.T) { f(t, memoryEngine{}) })
}

type pebbleEngine struct{ fs vfs.FS }

func (p pebbleEngine) options(string) Options { return smallOptions(p.fs) }

func (p pebbleEngine) generations(dir string) int {
	names, err := p.fs.List(dir)
	if err != nil {
		return 0
	}
	n := 0
	for _, name := range names {
		if strings.HasPrefix(name, "gen-") {
			n++
		}
	}
	return n
}

type memoryEngine map[string]*memory.Disk

func (m memoryEngine) disk(dir string) *memory.Disk {
	if m[dir] == nil {
		m[dir] = memory.New()
	}
	return m[dir]
}

func (m memoryEngine) options(dir string) Options {
	o := smallOptions(nil)
	o.Engine = m.disk(dir)
	return o
}

func (m memoryEngine) generations(dir string) int { return len(m.disk(dir).Generations()) }

// A store cannot be opened twice at the same time, and the second attempt does not report corruption.
func TestOpenOnce(t *testing.T) {
	onEachEngine(t, func(t *testing.T, g testEngine) {
		s := mustOpen(t, "s", g.options("s"))
		mustApply(t, s, puts(1, 3, letter, "v"))
		if err := s.Flush(); err != nil {
			t.Fatal(err)
		}
		if _, err := Open("s", g.options("s")); err == nil || isDamage(err) {
			t.Fatalf("second Open: error = %v, want an error other than ErrCorrupt", err)
		}

		mustClose(t, s)
		s = mustOpen(t, "s", g.options("s"))
		if s.Applied().Index != 3 {
			t.Fatalf("applied index after reopening = %d, want 3", s.Applied().Index)
		}

		mustClose(t, s)
	})
}

func isDamage(err error) bool { return errors.Is(err, ErrCorrupt) }
