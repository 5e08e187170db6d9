//go:build linux

package torture

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
)

const blockBytes = 4096

// writeFails makes the disk of a cluster's only member fail one write, for each kind of file that the member syncs.
// Linux then keeps the data in the page cache, and reports the error only once. The member must exit. Everything that
// it serves after its restart must survive a later power cut.
func writeFails(t *testing.T) {
	text := func(s string) func(*member) []byte {
		return func(*member) []byte { return []byte(s) }
	}

	for _, file := range []struct {
		name    string
		content func(*member) []byte // identifies a write to the file
		atStart bool                 // the file is written only during a start
	}{
		// The log stops writing zeros ahead after some large entries, and ext4 treats unwritten blocks differently.
		{name: "log entry over zeros", content: text(numberedKey("churn", 1))},
		{name: "log entry in unwritten blocks", content: text(numberedKey("churn", 25))},
		{name: "segment header", content: text("RAFTWAL\x03\x02")},
		{name: "table", content: text("\xf0\x9f\xaa\xb3\xf0\x9f\xaa\xb3")}, // the magic number in Pebble's footer
		{name: "manifest record", content: (*member).endOfManifest},
		{name: "new manifest", content: text("leveldb.BytewiseComparator"), atStart: true},
		{name: "options", content: text("pebble_version"), atStart: true},
		{name: "identity", content: text("RAFTIDN"), atStart: true},
	} {
		t.Run(file.name, func(t *testing.T) {
			g := newVolumeGroup(t, seeded(t), 1)
			m := g.members[0]
			g.startAll()
			g.putKeys("before", 10, 10_000)
			before := g.keys()

			g.must(g.volumes[0].FailWrite(file.content(m)))
			if file.atStart {
				g.kill(m)
				g.start(m)
			}
			g.writeUntilExit(m)

			g.startAll()
			g.putKeys("after", 10, 10_000)
			want := g.keys()
			maps.Copy(want, before)

			g.cyclePower()
			g.startAll()
			if got := g.keys(); !maps.Equal(got, want) {
				t.Errorf("the %d keys after the power cut differ from the %d keys before it", len(got), len(want))
			}
			g.requireNoRepairs()
		})
	}
}

// endOfManifest returns the last block of Pebble's manifest, which is written again with the next record.
func (m *member) endOfManifest() []byte {
	_, content := m.newestFile("member/store/gen-*/MANIFEST-*")
	return content[len(content)/blockBytes*blockBytes:]
}

// writeUntilExit writes until a failed write has made the member exit.
func (g *volumeGroup) writeUntilExit(m *member) {
	g.t.Helper()
	stop := g.churn()
	defer stop()

	g.until("a write fails and the member exits", func(context.Context) error {
		if g.faults().FailedWrites == 0 {
			return errors.New("no write has failed")
		}
		if _, gone := m.Crashed(); !gone {
			return errors.New("the member still runs")
		}
		return nil
	})
	m.ExpectExit()
}

// blockDamaged damages 4 KiB in the log of a cluster's only member, whose store has not flushed these writes. A backup
// with --salvage must have exactly the writes before that block, and report the others.
func blockDamaged(t *testing.T) {
	const puts, damagedPut = 300, 250

	for _, damage := range []string{"zeroed", "unreadable"} {
		t.Run(damage, func(t *testing.T) {
			g := newVolumeGroup(t, seeded(t), 1)
			m := g.members[0]
			g.startAll()
			g.putKeys("key", puts, 10)
			want := g.keys()
			g.kill(m)

			path, log := m.newestFile("member/log/*.log")
			offset := bytes.Index(log, []byte(numberedKey("key", damagedPut))) / blockBytes * blockBytes
			g.must(g.volumes[0].DamageBlock(path, int64(offset), damage == "unreadable"))

			location := t.TempDir()
			out := g.commandWithExitCode(2, "backup", "create", "--salvage", "--data-dir="+m.Dir, "--to="+location)
			got := restoredKeys(t, location)
			for key, value := range got {
				if value != want[key] {
					t.Errorf("%s is %q, want %q", key, value, want[key])
				}
			}

			// The last write that begins before the block may reach into it.
			before := bytes.Count(log[:offset], []byte("key/"))
			if len(got) < before-1 || len(got) > before {
				t.Fatalf("the backup has %d of %d keys, want %d or one less:\n%s", len(got), puts, before, out)
			}

			var first, last int
			_, report, _ := strings.Cut(out, "lost: entries ")
			_, err := fmt.Sscanf(report, "%d to %d", &first, &last)
			reported := last - first + 1 + strings.Count(out, "uncertain: key ")
			if missing := puts - len(got); err != nil || reported < missing {
				t.Errorf("the output reports %d writes, want the %d missing ones:\n%s", reported, missing, out)
			}
			if list := g.command("backup", "list", "--from="+location); !strings.Contains(list, "an earlier state") {
				t.Errorf("got the list:\n%s\nwant a salvaged backup with an earlier state", list)
			}
			say("torture: block %s: salvaged %d of %d keys; entries %d to %d reported as lost",
				damage, len(got), puts, first, last)
		})
	}
}
