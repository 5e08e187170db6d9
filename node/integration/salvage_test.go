package integration

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/store/engine/valuefile"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
)

// A salvage reads whatever is still readable in a damaged data directory, as a last resort. It must return a state that
// the cluster really had or report the result as Inconsistent, and it must report every loss.
//
// Each test writes to a member, records its keys in a model (crashedMember), damages its files, and calls
// salvageAndVerify, which compares the result with the model.
//
// The files are the log segments and the store's tables (Pebble's sstables). A table holds rows of one kind: the
// versions of keys (mvcc.KindVersion), large values (mvcc.KindValue), the history of changes, or metadata.

// salvageKeys is the number of keys that newCrashedMember writes.
const salvageKeys = 600

// The values for the purge argument of newCrashedMember.
const (
	withCompactedHistory = true
	withFullHistory      = false
)

// crashedMember is the data directory of a single-member cluster, together with a model of its keys.
type crashedMember struct {
	t   *testing.T
	dir string
	// want holds the keys and values after the last write.
	want map[string]string
	// states holds the keys and values at each revision at which a salvage may stop.
	states map[kv.Revision]map[string]string
}

// recordMember returns the model of a single-member cluster whose member is called a and has no keys yet.
func recordMember(t *testing.T, cluster *nodetest.Cluster) *crashedMember {
	m := &crashedMember{
		t:      t,
		dir:    cluster.Config("a").DataDir,
		want:   map[string]string{},
		states: map[kv.Revision]map[string]string{},
	}
	m.recordState(cluster)
	return m
}

// recordState notes that the member has the keys m.want at its current revision.
func (m *crashedMember) recordState(cluster *nodetest.Cluster) {
	m.states[cluster.Member("a").Disk.Store.Revision()] = maps.Clone(m.want)
}

// newCrashedMember creates a data directory in which lost data could easily go unnoticed: newer tables replace or
// delete keys of older tables, and the last writes are only in the log. If purge is set, the first writes are compacted
// out of the history, so that their table is their only copy.
func newCrashedMember(t *testing.T, purge bool) *crashedMember {
	cluster := nodetest.StartCluster(t, nil, "a")
	m := recordMember(t, cluster)

	// Recover into a new cluster, which starts a new log, so that the store cannot be rebuilt from the log alone.
	cluster.Stop("a")
	survivor := newcluster.Survivor{DataDir: m.dir, PeerAddress: cluster.Config("a").ListenPeer}
	nodetest.Expect(t, nil)(newcluster.FromSurvivor(survivor))
	cluster.Restart("a")

	// write puts every n-th key, or deletes it if value is empty. Every tenth key gets a large value.
	write := func(n int, value string) {
		var ops []*pb.RequestOp
		for i := 0; i < salvageKeys; i += n {
			key := fmt.Sprintf("key-%03d", i)
			m.want[key] = value + strings.Repeat(".", 60)
			if i%10 == 0 {
				m.want[key] += string(nodetest.Incompressible(1000))
			}

			op := nodetest.OpPut(key, m.want[key])
			if value == "" {
				delete(m.want, key)
				op = nodetest.OpDelete(key, "")
			}
			ops = append(ops, op)
		}

		client := cluster.KV("a")
		for part := range slices.Chunk(ops, 100) {
			nodetest.Expect(t, nil)(client.Txn(nodetest.Context(t), &pb.TxnRequest{Success: part}))
		}
		m.recordState(cluster)
	}

	// The first table has the first version of all keys.
	write(1, "first")
	cluster.PutLeased("a", "leased", 7)
	m.want["leased"] = nodetest.Get(t, cluster.KV("a"), "leased")
	if purge {
		compaction := &pb.CompactionRequest{Revision: cluster.Status("a").Revision, Physical: true}
		nodetest.Expect(t, nil)(cluster.KV("a").Compact(nodetest.Context(t), compaction))
	}
	nodetest.NoError(t, cluster.Member("a").Disk.Store.Flush())

	// The second table replaces or deletes some of them.
	write(3, "second")
	write(7, "")
	client := cluster.KV("a")
	for i := range 30 { // the versions of this key fill several blocks
		m.want["key-302"] = fmt.Sprint(i, strings.Repeat(".", 400))
		nodetest.Put(t, client, "key-302", m.want["key-302"])
	}
	m.recordState(cluster)
	cluster.Restart("a") // flushes

	// The last writes stay in the log, because a crash does not flush the store.
	write(101, "unflushed")
	write(203, "")
	cluster.Crash("a")
	return m
}

// salvageResult is what a salvage has returned and reported.
type salvageResult struct {
	format.Salvage
	losses []kv.Loss
	keys   map[string]string
	// missing is the number of keys that the cluster had at the salvaged revision, but the result lacks.
	missing int
}

// salvageAndVerify salvages the directory, and fails the test unless the result satisfies the five rules below. It
// holds the main assertions of the salvage tests. what describes the damage, for failure messages.
func (m *crashedMember) salvageAndVerify(what string) (r salvageResult) {
	m.t.Helper()
	scratch := m.t.TempDir()
	stopped, err := newcluster.Salvage(m.dir, scratch, func(l kv.Loss) { r.losses = append(r.losses, l) })
	if err != nil {
		m.t.Fatalf("%s: salvage: %v", what, err)
	}

	r.Salvage = *stopped.Salvage
	r.keys = map[string]string{}
	view := stopped.Store.View()
	revision := view.Revision()
	err = view.CurrentFrom(nil, func(k kv.KeyValue) bool {
		r.keys[string(k.Key)] = string(k.Value)
		return true
	})
	nodetest.NoError(m.t, errors.Join(err, view.Close(), stopped.Close()))
	checkDirEmpty(m.t, scratch)

	// Rule 1: the result is at a revision that the cluster had.
	state, existed := m.states[revision]
	if !existed {
		m.t.Fatalf("%s: got revision %d, want one of %v", what, revision, slices.Sorted(maps.Keys(m.states)))
	}

	// Rule 2: every key in the result has the value that it had at that revision.
	for key, value := range r.keys {
		if value != state[key] {
			m.t.Fatalf("%s: %s is %.10q, want %.10q as at revision %d", what, key, value, state[key], revision)
		}
	}

	// Rule 3: if keys of that revision are missing, the result is reported as Inconsistent.
	r.missing = len(state) - len(r.keys)
	if r.missing > 0 && !r.Inconsistent {
		m.t.Fatalf("%s: %d keys are missing, and got %+v, want Inconsistent", what, r.missing, r.Salvage)
	}

	// Rule 4: if the result is not the last state, Lacks says so.
	if !maps.Equal(r.keys, m.want) && len(r.Lacks) == 0 {
		m.t.Fatalf("%s: revision %d is not the last state, and got %+v, want Lacks", what, revision, r.Salvage)
	}

	// Rule 5: for every key that differs from the last state, some reported loss explains the difference.
	for _, key := range slices.Concat(slices.Collect(maps.Keys(r.keys)), slices.Collect(maps.Keys(m.want))) {
		value, present := r.keys[key]
		explains := func(l kv.Loss) bool { return explainsLoss(l, []byte(key), present) }
		if value != m.want[key] && !slices.ContainsFunc(r.losses, explains) {
			m.t.Fatalf("%s: %s is %.10q, want %.10q or a report among %v", what, key, value, m.want[key], r.losses)
		}
	}
	return r
}

// explainsLoss reports whether the reported loss l accounts for key being absent or, if present is true, outdated.
func explainsLoss(l kv.Loss, key []byte, present bool) bool {
	switch l.Kind {
	case kv.LostValue:
		return !present && bytes.Equal(key, l.Key)
	case kv.LostKeys:
		return !present && bytes.Compare(l.Key, key) < 0 && (l.End == nil || bytes.Compare(key, l.End) < 0)
	case kv.UncertainKeys:
		return bytes.Equal(key, l.Key)
	}

	// An unreadable log entry may have written any key.
	return l.Kind == kv.LostEntries
}

// whileMissing calls f while a file or directory is missing.
func whileMissing(t *testing.T, path string, f func()) {
	t.Helper()
	moved := filepath.Join(t.TempDir(), "moved")
	nodetest.NoError(t, os.Rename(path, moved))
	f()
	nodetest.NoError(t, os.Rename(moved, path))
}

// This test damages each table in three ways: in a data block, in its footer, and by removing it. One damaged block may
// cost only a part of the keys, and only the tables with versions or values may cost any keys at all.
func TestSalvageOfEveryTable(t *testing.T) {
	nodetest.SkipUnderRace(t)
	t.Parallel()
	m := newCrashedMember(t, withCompactedHistory)
	tables := nodetest.Tables(t, m.dir)
	before := nodetest.DescribeDir(t, m.dir)

	for kind, paths := range tables {
		for _, path := range paths {
			check := func(damage string, mayMiss int) {
				what := fmt.Sprintf("table %s of kind %c, %s", filepath.Base(path), kind, damage)
				if kind != mvcc.KindVersion && kind != mvcc.KindValue {
					mayMiss = 0
				}
				if r := m.salvageAndVerify(what); r.missing > mayMiss {
					t.Errorf("%s: %d keys are missing, want at most %d: %v", what, r.missing, mayMiss, r.losses)
				}
			}
			checkWithFlippedBit := func(offset, mayMiss int) {
				nodetest.FlipBit(t, path, offset)
				check(fmt.Sprint("offset ", offset), mayMiss)
				nodetest.FlipBit(t, path, offset)
			}

			const firstDataBlock, footer = 0, -1 // a negative offset counts from the end
			checkWithFlippedBit(firstDataBlock, salvageKeys/3)
			checkWithFlippedBit(footer, salvageKeys)
			if filepath.Ext(path) == valuefile.Suffix {
				const firstRecord = 8
				checkWithFlippedBit(firstRecord, 1)
			}
			whileMissing(t, path, func() { check("missing", salvageKeys) })
		}
	}

	// With a single table of versions, no old version could have replaced a lost one, and the test would be too easy.
	if len(tables[mvcc.KindVersion]) < 2 {
		t.Errorf("key tables = %v, want at least 2", tables[mvcc.KindVersion])
	}
	if nodetest.DescribeDir(t, m.dir) != before {
		t.Error("the data directory has changed, want a salvage to leave it unchanged")
	}
}

// Whichever block of keys is damaged, no older version of a key may take the place of a version in that block.
func TestSalvageOfEveryBlock(t *testing.T) {
	nodetest.SkipUnderRace(t)
	t.Parallel()
	m := newCrashedMember(t, withCompactedHistory)
	reported := 0
	for _, path := range nodetest.Tables(t, m.dir)[mvcc.KindVersion] {
		info, err := os.Stat(path)
		nodetest.NoError(t, err)

		// Flip one bit in every block, from the end of the table to its start.
		const blockBytes = 4 << 10
		for offset := int(info.Size()) - 1000; offset > 0; offset -= blockBytes {
			nodetest.FlipBit(t, path, offset)
			reported += len(m.salvageAndVerify(fmt.Sprint(path, " at ", offset)).losses)
			nodetest.FlipBit(t, path, offset)
		}
	}
	if reported == 0 {
		t.Error("no salvage reported a loss, want the damage to hit some keys")
	}
}

// Nothing is lost if other parts of the directory contain the same information as the damaged part. For example, the
// versions in a lost table can be rebuilt from the history, as long as it has not been compacted.
func TestSalvageLosesNothingNeedlessly(t *testing.T) {
	nodetest.SkipUnderRace(t)
	t.Parallel()
	m := newCrashedMember(t, withFullHistory)
	checkNoLoss := func(what string) {
		if r := m.salvageAndVerify(what); len(r.losses) > 0 || len(r.Lacks) > 0 || r.Inconsistent {
			t.Errorf("%s: got %+v and %v, want no loss", what, r.Salvage, r.losses)
		}
	}

	checkNoLoss("intact")
	table := nodetest.Tables(t, m.dir)[mvcc.KindVersion][0]
	for _, path := range []string{table, m.dir + "/member/identity", m.dir + "/member/store/current"} {
		nodetest.FlipBit(t, path, -1)
		checkNoLoss(path)
		nodetest.FlipBit(t, path, -1)
		whileMissing(t, path, func() { checkNoLoss("no " + path) })
	}

	// Damage the last record of Pebble's manifest, the file that lists the tables. Pebble would take that for a torn
	// write, and delete the tables of the last flush.
	manifests, err := filepath.Glob(filepath.Join(m.dir, "member", "store", "*", "MANIFEST-*"))
	nodetest.NoError(t, err)
	nodetest.FlipBit(t, slices.Max(manifests), -1)
	if _, err := kv.Open(filepath.Join(m.dir, "member", "store"), kv.Options{}); !errors.Is(err, kv.ErrCorrupt) {
		t.Fatalf("Open with a damaged manifest: error = %v, want ErrCorrupt", err)
	}
	checkNoLoss("manifest")

	// In addition, remove the marker file that tells Pebble which manifest is current.
	markers, err := filepath.Glob(filepath.Join(m.dir, "member", "store", "*", "marker.manifest.*"))
	nodetest.NoError(t, err)
	nodetest.NoError(t, os.Remove(markers[0]))
	checkNoLoss("no marker of the manifest")

	// When a member starts, it leaves the earlier manifest next to a new manifest with the same contents.
	newer := slices.Max(manifests) + "0"
	nodetest.WriteFile(t, newer, nil)
	checkNoLoss("an empty manifest after a readable one")

	// A member moves a damaged store aside before it rebuilds it. The salvage must find the store there too.
	nodetest.NoError(t, os.Rename(m.dir+"/member/store", m.dir+"/member/aside-store"))
	checkNoLoss("quarantined")
}

// If the log is missing or damaged, the salvage returns the earlier state in the store, and reports the lost writes.
func TestSalvageOfTheLog(t *testing.T) {
	t.Parallel()
	m := newCrashedMember(t, withCompactedHistory)
	checkReport := func(what, text string) {
		if r := m.salvageAndVerify(what); !strings.Contains(fmt.Sprint(r.losses), text) || r.Inconsistent {
			t.Errorf("%s: got %+v and %v, want a state that existed and %q", what, r.Salvage, r.losses, text)
		}
	}

	whileMissing(t, filepath.Join(m.dir, "member", "log"), func() { checkReport("no log", "lost: the log") })
	whileMissing(t, filepath.Join(m.dir, "member", "identity"), func() {
		// The identity file holds the cluster ID and the salt of the log's checksums. The salt can be recovered from
		// the log, so only the cluster ID is lost.
		if r := m.salvageAndVerify("no identity"); len(r.losses) > 0 || r.Cluster != "" {
			t.Errorf("no identity: got %+v and %v, want no loss and no cluster ID", r.Salvage, r.losses)
		}
		whileMissing(t, m.dir+"/member/log", func() { checkReport("no identity and no log", "lost: the log") })
	})
	nodetest.FlipText(t, m.dir, nodetest.LogFiles, "unflushed")
	checkReport("a lost entry", "lost: entries")
}

// The writes before a damaged log block are kept, even if the store has never been flushed.
func TestSalvageOfEveryLogBlock(t *testing.T) {
	nodetest.SkipUnderRace(t)
	t.Parallel()
	const puts, blockBytes = 80, 4 << 10

	cluster := nodetest.StartCluster(t, nil, "a")
	m := recordMember(t, cluster)
	client := cluster.KV("a")
	for i := range puts {
		key := fmt.Sprintf("key-%03d", i)
		m.want[key] = "value"
		nodetest.Put(t, client, key, "value")
		m.recordState(cluster)
	}
	cluster.Crash("a")

	segments, err := filepath.Glob(filepath.Join(m.dir, nodetest.LogFiles))
	nodetest.NoError(t, err)
	intact, err := os.ReadFile(segments[0])
	nodetest.NoError(t, err)

	// check salvages a log with the given content, which is damaged from the offset damagedFrom on. All writes before
	// that offset must be kept, and the losses must mention report.
	check := func(what string, content []byte, damagedFrom int, report string) {
		nodetest.WriteFile(t, segments[0], content)
		r := m.salvageAndVerify(what)

		before := bytes.Count(intact[:damagedFrom], []byte("key-")) - 1 // the last write may reach into the damage
		if len(r.keys) < before || r.Inconsistent {
			t.Errorf("%s: got %d keys and %+v, want a state with at least %d", what, len(r.keys), r.Salvage, before)
		}
		if !strings.Contains(fmt.Sprint(r.losses), report) {
			t.Errorf("%s: got the losses %v, want %q", what, r.losses, report)
		}
	}

	// The last write stays intact. Without it, the damage would look like the end of the log.
	end := bytes.Index(intact, fmt.Appendf(nil, "key-%03d", puts-2))
	for at := 0; at+blockBytes < end; at += blockBytes {
		zeroed := bytes.Clone(intact)
		clear(zeroed[at:][:blockBytes])
		check(fmt.Sprint("zeros at ", at), zeroed, at, "lost: entries")
	}
	check("truncated", intact[:end/2], end/2, "lost: any entries after")

	// Garbage over the last writes is indistinguishable from an interrupted write, so it only causes a warning. The
	// warning must appear whether or not the log also has a gap in its second block.
	for _, zeroedBytes := range []int{0, blockBytes} {
		garbled := bytes.Clone(intact)
		copy(garbled[end:], bytes.Repeat([]byte{0xff}, blockBytes))
		clear(garbled[blockBytes:][:zeroedBytes])
		nodetest.WriteFile(t, segments[0], garbled)

		stopped, err := newcluster.Salvage(m.dir, t.TempDir(), func(kv.Loss) {})
		nodetest.NoError(t, err)
		if !strings.Contains(fmt.Sprint(stopped.Warnings), "unreadable bytes") {
			t.Errorf("with %d zeroed bytes, Warnings = %q, want \"unreadable bytes\"", zeroedBytes, stopped.Warnings)
		}
		if lacks := stopped.Salvage.Lacks; !strings.Contains(fmt.Sprint(lacks), "unreadable bytes") {
			t.Errorf("with %d zeroed bytes, Lacks = %q, want the end of the log", zeroedBytes, lacks)
		}
		nodetest.NoError(t, stopped.Close())
	}
}

// If the log is missing, both a backup and a new cluster use the state of the store, with a warning.
func TestStoreWithoutLogIsUsableWithWarning(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	cluster.PutLeased("a", "k", 7)
	want := cluster.LeaderState()
	cluster.Stop("a")
	cfg := cluster.Config("a")
	nodetest.NoError(t, os.RemoveAll(filepath.Join(cfg.DataDir, "member", "log")))
	cluster.CheckReportsCorrupt("a", "new-cluster")

	stopped, state := readStopped(t, cfg.DataDir)
	checkEqual(t, "state of the stopped member", state, want)
	checkEqual(t, "number of warnings", len(stopped.Warnings), 1)
	if stopped.LastWrite.IsZero() {
		t.Error("LastWrite is zero, want the time of the last write")
	}

	var warning string
	survivor := newcluster.Survivor{DataDir: cfg.DataDir, PeerAddress: cfg.ListenPeer}
	survivor.Warn = func(text string) { warning = text }
	nodetest.Expect(t, nil)(newcluster.FromSurvivor(survivor))
	cluster.Restart("a")
	checkEqual(t, "state of the new cluster", cluster.LeaderState(), want)
	checkContains(t, "warning", warning, "after a crash")
}

// A cluster with a damaged store could never send a snapshot, and thus never add a member.
func TestNewClusterRefusesADamagedStore(t *testing.T) {
	t.Parallel()
	m := newCrashedMember(t, withCompactedHistory)
	nodetest.FlipBit(t, nodetest.Tables(t, m.dir)[mvcc.KindValue][0], 0)

	_, err := newcluster.FromSurvivor(newcluster.Survivor{DataDir: m.dir, PeerAddress: "h:1"})
	if !errors.Is(err, kv.ErrCorrupt) || !strings.Contains(err.Error(), "--salvage") {
		t.Errorf("FromSurvivor: error = %v, want ErrCorrupt with the advice to use --salvage", err)
	}
}

// This test zeroes the end of a log that starts at the first entry. The log then looks complete, but the store has
// later writes, so the salvage must use the store.
func TestSalvagePrefersANewerStore(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nil, "a")
	m := recordMember(t, cluster)
	for i := range 100 {
		key := fmt.Sprintf("key-%03d", i)
		m.want[key] = strings.Repeat(".", 200)
		nodetest.Put(t, cluster.KV("a"), key, m.want[key])
		m.recordState(cluster)
	}
	cluster.Stop("a") // flushes

	segments, err := filepath.Glob(filepath.Join(m.dir, "member", "log", "*.log"))
	nodetest.NoError(t, err)
	log, err := os.ReadFile(segments[0])
	nodetest.NoError(t, err)
	clear(log[bytes.Index(log, []byte("key-050")):])
	nodetest.NoError(t, os.WriteFile(segments[0], log, 0o600))

	got := m.salvageAndVerify("a zeroed end")
	if len(got.keys) != len(m.want) {
		t.Errorf("got %d keys, want %d", len(got.keys), len(m.want))
	}
	if !slices.ContainsFunc(got.Lacks, func(text string) bool { return strings.HasPrefix(text, "any later writes") }) {
		t.Errorf("Lacks = %q, want any later writes, because the end of the log is lost", got.Lacks)
	}
}
