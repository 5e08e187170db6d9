//go:build linux

package torture

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

// repairedMetric counts the log entries that a member has repaired from its peers since it started.
const repairedMetric = "raftsman_repaired_entries_total"

// serveWithin is the maximum time without an acknowledged write while one member is down: the election timeout plus up
// to twice that.
const serveWithin = 5 * time.Second

// logDamaged flips a bit in the logs of stopped members, in entries that their stores do not contain durably. It does
// so on one member after the other while the group serves requests, and then on two at once, in different entries. The
// members must repair the entries from their peers, and all states must be equal in the end.
func logDamaged(t *testing.T) {
	rng := seeded(t)
	g := newGroup(t)
	g.start(g.members...)
	g.ready(g.members...)
	all := g.shuffled(rng)
	r := g.load()
	repaired := 0.0
	for _, m := range all {
		r.more(150)
		g.kill(m)
		m.flipInLog(rng)
		g.start(m)
		g.ready(m)
		repaired += m.repaired()
	}
	one := r.stop()
	r.steady(one, serveWithin)
	g.equal()

	r = g.load()
	r.more(150)
	two := all[:2]
	g.kill(two...)
	first := two[0].flipInLog(rng)
	two[1].flipInLog(rng, first)
	g.start(two...)
	r.more(50)
	for _, m := range two {
		g.ready(m)
		repaired += m.repaired()
	}
	both := r.stop()
	g.equal()
	say("torture: log damaged on each in turn and on two at once: "+
		"%.0f entries repaired; %d writes acknowledged, largest gap %v in turn and %v at once",
		repaired, one.Writes+both.Writes, one.Gap, both.Gap)
}

func (g *group) shuffled(rng *rand.Rand) []*member {
	all := append([]*member(nil), g.members...)
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// repaired waits until a member has repaired entries, and returns their number.
func (m *member) repaired() float64 {
	m.g.t.Helper()
	n := 0.0

	m.g.until(m.Name+" has repaired entries", func(ctx context.Context) error {
		values, err := members.Metrics(ctx, m.Metrics, repairedMetric)
		if err != nil {
			return err
		}
		if n = values[0]; n < 1 {
			return errors.New("none yet")
		}
		return nil
	})

	return n
}

// record is the part of a line of `raftsman inspect log` that is used here.
type record struct {
	Segment        string
	Offset, Bytes  int64
	Kind           string
	Write, Durable uint64
	First, Last    uint64
}

// inspect runs `raftsman inspect` on a part of a stopped member's data and calls line for every JSON value.
func (m *member) inspect(part string, line func(*json.Decoder) error) {
	m.g.t.Helper()
	cmd := exec.CommandContext(m.g.t.Context(), os.Getenv(envBinary), "inspect", part, m.Dir)
	var complaint bytes.Buffer
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		m.g.t.Fatalf("inspect the %s of %s: %v: %s", part, m.Name, err, complaint.String())
	}

	for in := json.NewDecoder(bytes.NewReader(out)); in.More(); {
		if err := line(in); err != nil {
			m.g.t.Fatalf("inspect the %s of %s: %v", part, m.Name, err)
		}
	}
}

// flipInLog flips a bit in the log of a stopped member. It selects a record of entries that was proven durable, that is
// newer than the durable state of the store, and that does not overlap the records in avoid.
func (m *member) flipInLog(rng *rand.Rand, avoid ...record) record {
	m.g.t.Helper()
	store := struct{ Durable uint64 }{}
	m.inspect("store", func(in *json.Decoder) error { return in.Decode(&store) })
	var found []record
	proven := uint64(0)

	m.inspect("log", func(in *json.Decoder) error {
		var r record
		err := in.Decode(&r)
		proven = max(proven, r.Durable)
		if r.Kind == "entries" && r.First > store.Durable {
			found = append(found, r)
		}
		return err
	})

	var open []record
	for _, r := range found {
		clear := r.Write <= proven
		for _, a := range avoid {
			clear = clear && (r.First > a.Last || r.Last < a.First)
		}
		if clear {
			open = append(open, r)
		}
	}

	if len(open) == 0 {
		m.g.t.Fatalf("%s has no record of durable entries after index %d, among %d records",
			m.Name, store.Durable, len(found))
	}

	r := open[rng.IntN(len(open))]
	at := r.Offset + rng.Int64N(r.Bytes-8) // no checksum covers the padding of at most 7 bytes
	if err := flip(filepath.Join(m.Dir, "member", "log", r.Segment), at, byte(1)<<rng.IntN(8)); err != nil {
		m.g.t.Fatal(err)
	}

	say("torture:   %s: flipped a bit at offset %d of segment %s, in entries %d to %d; its store is durable up to %d",
		m.Name, at, r.Segment, r.First, r.Last, store.Durable)
	return r
}

// flip inverts the given bits of one byte of a file.
func flip(name string, at int64, bits byte) error {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	b := make([]byte, 1)
	_, err = f.ReadAt(b, at)
	if err == nil {
		b[0] ^= bits
		_, err = f.WriteAt(b, at)
	}
	return errors.Join(err, f.Close())
}

// storeDamages are the kinds of damage to a store.
var storeDamages = []struct {
	name string
	do   func(store string, rng *rand.Rand) error
}{
	{"tables flipped", func(store string, rng *rand.Rand) error { return flipIn(store, "gen-*/*.sst", rng) }},
	{"manifest flipped", func(store string, rng *rand.Rand) error { return flipIn(store, "gen-*/MANIFEST-*", rng) }},
	{"current flipped", func(store string, rng *rand.Rand) error { return flipIn(store, "current", rng) }},
	{"tables removed", func(store string, _ *rand.Rand) error { return removeAll(store, "gen-*/*.sst") }},
	{"values flipped", func(store string, rng *rand.Rand) error { return flipIn(store, "gen-*/*.val", rng) }},
	{"values removed", func(store string, _ *rand.Rand) error { return removeAll(store, "gen-*/*.val") }},
	{"directory emptied", func(store string, _ *rand.Rand) error {
		return errors.Join(os.RemoveAll(store), os.Mkdir(store, 0o700))
	}},
}

// removeAll removes all matching files, because the store may no longer need one of them.
func removeAll(store, pattern string) error {
	files, err := matches(store, pattern)
	for _, name := range files {
		err = errors.Join(err, os.Remove(name))
	}
	return err
}

// flipIn flips a bit in the first half of every matching file, which is where tables and value files have their data.
func flipIn(store, pattern string, rng *rand.Rand) error {
	files, err := matches(store, pattern)
	for _, name := range files {
		info, serr := os.Stat(name)
		if serr != nil {
			return serr
		}
		err = errors.Join(err, flip(name, rng.Int64N((info.Size()+1)/2), byte(1)<<rng.IntN(8)))
	}
	return err
}

// matches returns the matching files that have content: a killed member may leave a table that it had just created.
func matches(store, pattern string) ([]string, error) {
	files, err := filepath.Glob(filepath.Join(store, pattern))
	files = slices.DeleteFunc(files, func(name string) bool {
		info, err := os.Stat(name)
		return err == nil && info.Size() == 0
	})
	if err == nil && len(files) == 0 {
		err = fmt.Errorf("no %s in %s to damage", pattern, store)
	}
	return files, err
}
