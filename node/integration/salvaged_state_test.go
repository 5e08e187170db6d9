package integration

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/storage"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
)

// A salvage reads whatever is still readable in a damaged data directory, and then applies the readable log entries. If
// earlier writes are missing, an entry could have a different outcome than it had in the cluster. These tests check
// that the salvage stops before such an entry, rather than skip it and produce a state that never existed.
//
// The main assertion of most tests is salvageAndVerify (in salvage_test.go). It compares the result with the states
// that the test has recorded: each key must have the value that it really had at the salvaged revision, and each lost
// write must be reported. A report is "lost: ..." for unreadable data, or "uncertain: key ..." for a key that an entry
// would have written if it had been applied.

// bank is a single-member cluster whose client transfers amounts between accounts. Each transfer compares the revisions
// of its two accounts, as the API server and etcd's STM do, so its outcome changes if an earlier write or one of its
// accounts is missing. The embedded crashedMember records the expected keys after each write.
type bank struct {
	*crashedMember
	cluster   *nodetest.Cluster
	rng       *rand.Rand
	revisions map[string]int64 // the revision of the last write to each key
	transfers int              // the number of transfers so far
}

const bankAccounts = 40

func accountKey(i int) string { return fmt.Sprintf("account-%02d", i) }

func newBank(t *testing.T) *bank {
	cluster := nodetest.StartCluster(t, nil, "a")
	b := &bank{
		crashedMember: recordMember(t, cluster),
		cluster:       cluster,
		rng:           rand.New(rand.NewPCG(1, 2)),
		revisions:     map[string]int64{},
	}

	for i := range bankAccounts {
		b.write(nil, map[string]string{accountKey(i): "100"})
	}
	return b
}

// write commits puts in one transaction, on the condition that the keys in compared have not changed since the bank
// last wrote them. It records the new state.
func (b *bank) write(compared []string, puts map[string]string) {
	txn := &pb.TxnRequest{}
	for _, key := range compared {
		txn.Compare = append(txn.Compare, &pb.Compare{
			Key:         []byte(key),
			Target:      pb.Compare_MOD,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: b.revisions[key]},
		})
	}
	for key, value := range puts {
		txn.Success = append(txn.Success, nodetest.OpPut(key, value))
	}

	done, err := b.cluster.KV("a").Txn(nodetest.Context(b.t), txn)
	if err != nil || !done.Succeeded {
		b.t.Fatalf("transaction: got %v and error %v, want success", done, err)
	}

	for key, value := range puts {
		b.want[key] = value
		b.revisions[key] = done.Header.Revision
	}
	b.recordState(b.cluster)
}

// transfer makes count random transfers. Each also puts a key with its number (transfer-000, transfer-001, ...), which
// shows in a salvaged state whether the transfer was applied.
func (b *bank) transfer(count int) {
	for range count {
		pair := b.rng.Perm(bankAccounts)
		from, to := accountKey(pair[0]), accountKey(pair[1])
		plus := func(key string, amount int) string {
			balance, _ := strconv.Atoi(b.want[key])
			return strconv.Itoa(balance + amount)
		}

		b.write([]string{from, to}, map[string]string{
			from: plus(from, -1),
			to:   plus(to, 1),

			fmt.Sprintf("transfer-%03d", b.transfers): "done",
		})
		b.transfers++
	}
}

// writeUnconditionally puts a key without comparing anything. Such a write succeeds on any state, so it exposes a
// salvage that continues after a loss: the result would have this key, but lack earlier writes.
func (b *bank) writeUnconditionally() {
	b.write(nil, map[string]string{"unconditional": "v"})
}

// damageKeyTables damages the first block of each of the store's tables that hold the versions of keys.
func damageKeyTables(t *testing.T, dataDir string) {
	for _, table := range nodetest.Tables(t, dataDir)[mvcc.KindVersion] {
		nodetest.FlipBit(t, table, 0)
	}
}

// zeroLogBlock overwrites with zeros the 4 KiB block of the log that contains text.
func zeroLogBlock(t *testing.T, dataDir, text string) {
	const blockBytes = 4 << 10
	segments, err := filepath.Glob(filepath.Join(dataDir, nodetest.LogFiles))
	nodetest.NoError(t, err)
	log, err := os.ReadFile(segments[0])
	nodetest.NoError(t, err)

	clear(log[bytes.Index(log, []byte(text))/blockBytes*blockBytes:][:blockBytes])
	nodetest.WriteFile(t, segments[0], log)
}

// backUpSalvaged salvages a data directory into the backup "salvaged". It also returns the salvaged state, in the
// format of DescribeStore.
func backUpSalvaged(t *testing.T, r nodetest.Repository, dataDir string) (format.Manifest, string) {
	member, err := newcluster.Salvage(dataDir, t.TempDir(), func(kv.Loss) {})
	nodetest.NoError(t, err)
	defer member.Close()

	m := r.MustCreate(backup.Request{
		Name:    "salvaged",
		Salvage: member.Salvage,
		Source: backup.StoreSource{
			Store:     member.Store,
			Cluster:   member.Identity.Cluster.String(),
			SortBytes: 1 << 20,
			StoppedAt: member.LastWrite,
		},
	})
	return m, nodetest.DescribeStore(t, member.Store)
}

// newBankWithLogGap returns a crashed bank whose log has a zeroed block in the middle of its 120 transfers. After the
// transfers, the log revokes the lease of the key "leased". The bank's last state is in the backup intact, in r.
func newBankWithLogGap(t *testing.T) (b *bank, r nodetest.Repository, intact format.Manifest) {
	const lease = 7
	b = newBank(t)
	b.cluster.PutLeased("a", "leased", lease)
	b.want["leased"] = ""
	b.recordState(b.cluster)
	b.transfer(120)

	leases := pb.NewLeaseClient(b.cluster.Dial("a"))
	nodetest.Expect(t, nil)(leases.LeaseRevoke(nodetest.Context(t), &pb.LeaseRevokeRequest{ID: lease}))
	delete(b.want, "leased")
	b.writeUnconditionally()

	r = nodetest.NewRepository(t)
	intact = r.MustCreate(b.cluster.BackupRequest("intact"))
	b.cluster.Crash("a")
	zeroLogBlock(t, b.dir, "transfer-060")
	return b, r, intact
}

func TestSalvageStopsAtAGapInTheLog(t *testing.T) {
	t.Parallel()
	b, _, _ := newBankWithLogGap(t)

	// Transfer 20 is well before the zeroed block, so it must be in the result.
	result := b.salvageAndVerify("one zeroed block")
	if result.Inconsistent || result.keys["transfer-020"] == "" {
		t.Errorf("got %d keys and %+v, want the state before the block", len(result.keys), result.Salvage)
	}

	// The entries after the gap are readable, so the report lists their keys, even the key of the revoked lease.
	checkContains(t, "the report", fmt.Sprint(result.losses),
		"lost: entries", `uncertain: key "transfer-119"`, `uncertain: key "leased"`)
}

func TestRestoreOfSalvagedBackupReportsTheSalvage(t *testing.T) {
	t.Parallel()
	b, r, intact := newBankWithLogGap(t)
	salvaged, state := backUpSalvaged(t, r, b.dir)

	// The salvaged backup is the newest, but a restore must not silently prefer it to the backup with more writes.
	r.CheckRestoreFails(restore.Request{}, "salvaged with an earlier state that existed")

	// If the user selects it by name, the result says what it lacks, and points to the intact backup.
	done := r.CheckRestore(restore.Request{Point: catalog.Point{Backup: "salvaged"}}, state)
	checkContains(t, "Salvage", done.Salvage, intact.ClusterID, "an earlier state that existed", "log entries")
	checkContains(t, "Unused", fmt.Sprint(done.Unused), intact.BranchID())
	if !done.Time.IsZero() {
		t.Errorf("Time = %v, want none: the state lacks writes from before the salvage", done.Time)
	}

	// The same holds if the user selects its snapshot file.
	if file := r.CheckRestore(restore.Request{File: salvaged.DataPath()}, state); file.Salvage != done.Salvage {
		t.Errorf("restored as a file, Salvage = %q, want %q", file.Salvage, done.Salvage)
	}
}

// The transfers in the log compare accounts that the damaged store has lost, so they must not be applied.
func TestSalvageAppliesNothingToLostKeys(t *testing.T) {
	t.Parallel()
	b := newBank(t)

	// Leave the accounts only in the store's tables. A recovery into a new cluster removes them from the log, because
	// it starts a new log, and a compaction removes them from the history.
	b.cluster.Stop("a")
	survivor := newcluster.Survivor{DataDir: b.dir, PeerAddress: b.cluster.Config("a").ListenPeer}
	nodetest.Expect(t, nil)(newcluster.FromSurvivor(survivor))
	b.cluster.Restart("a")
	compaction := &pb.CompactionRequest{Revision: b.cluster.Status("a").Revision, Physical: true}
	nodetest.Expect(t, nil)(b.cluster.KV("a").Compact(nodetest.Context(t), compaction))
	b.cluster.Restart("a") // flushes

	// These writes are only in the log, because a crash does not flush the store.
	b.transfer(5)
	b.writeUnconditionally()
	b.cluster.Crash("a")
	damageKeyTables(t, b.dir)

	result := b.salvageAndVerify("lost keys")
	checkContains(t, "the report", fmt.Sprint(result.losses), "lost: unknown keys", `uncertain: key "transfer-004"`)

	// A restore of the salvaged state must warn that this state may never have existed.
	r := nodetest.NewRepository(t)
	_, state := backUpSalvaged(t, r, b.dir)
	done := r.CheckRestore(restore.Request{}, state)
	checkContains(t, "Salvage", done.Salvage, "may never have existed", "lost key ranges", "log entries")
}

// The salvage stops at a transaction that compares a lost value, because the outcome of that comparison is unknown.
func TestSalvageStopsAtALostValue(t *testing.T) {
	t.Parallel()
	b := newBank(t)

	// The value is large enough to be stored apart from its key, so that damage can hit the value alone. The recovery
	// into a new cluster starts a new log, which leaves the store with the only copy of the value.
	large := "flipped" + string(nodetest.Incompressible(5000))
	b.write(nil, map[string]string{"secret-name": large})
	b.cluster.Stop("a")
	survivor := newcluster.Survivor{DataDir: b.dir, PeerAddress: b.cluster.Config("a").ListenPeer}
	nodetest.Expect(t, nil)(newcluster.FromSurvivor(survivor))
	b.cluster.Restart("a")

	// Write three entries. The transfer does not need the value and must be applied. The comparison needs it, so
	// neither the comparison nor the entry after it may be applied.
	b.transfer(1)
	sameValue := &pb.Compare{
		Key:         []byte("secret-name"),
		Target:      pb.Compare_VALUE,
		TargetUnion: &pb.Compare_Value{Value: []byte(large)},
	}
	txn := &pb.TxnRequest{Compare: []*pb.Compare{sameValue}, Success: []*pb.RequestOp{nodetest.OpPut("compared", "v")}}
	nodetest.Expect(t, nil)(b.cluster.KV("a").Txn(nodetest.Context(t), txn))
	b.want["compared"] = "v"
	b.writeUnconditionally()
	b.cluster.Crash("a")
	nodetest.FlipText(t, b.dir, nodetest.StoreFiles, "flipped")

	result := b.salvageAndVerify("a lost value")
	if result.keys["transfer-000"] == "" || result.missing != 1 {
		t.Errorf("got the losses %v, want the transfer to be applied, and one lost key", result.losses)
	}
	if record := fmt.Sprint(result.Salvage); strings.Contains(record, "secret-name") {
		t.Errorf("the manifest records %s, want no key name, because it is not encrypted", record)
	}
}

// A salvage rebuilds lost keys from the history of changes if that history is complete. The history of a restored store
// lacks the restored keys, although nothing has been compacted away. The salvage must not take it for complete, and
// must report the lost keys.
func TestSalvageOfARestoredStore(t *testing.T) {
	t.Parallel()
	b := newBank(t)
	r := nodetest.NewRepository(t)
	r.MustCreate(b.cluster.BackupRequest("intact"))

	// Restore into a new directory, and salvage that directory instead of the original.
	b.dir = t.TempDir()
	target := newcluster.Target{DataDir: b.dir, Name: "a", PeerAddress: "localhost:1"}
	nodetest.Expect(t, nil)(restore.Run(t.Context(), r.Repository, restore.Request{Target: target, KeepRevision: true}))
	damageKeyTables(t, b.dir)

	if result := b.salvageAndVerify("restored"); !result.Inconsistent {
		t.Errorf("got %+v, want Inconsistent", result.Salvage)
	}
}

// A member that has found that its state differs from the majority's records that in its directory. Everything in its
// store is readable, but the cluster never had that state, so the salvage must report it as Inconsistent.
func TestSalvageOfADivergedStore(t *testing.T) {
	t.Parallel()
	m := newCrashedMember(t, withFullHistory)
	dir, err := datadir.OpenStopped(vfs.OS(), m.dir)
	nodetest.NoError(t, err)
	nodetest.Expect(t, nil)(storage.RecordDivergence(dir, raft.Divergence{Index: 3, Own: 1, Majority: 2}))
	nodetest.NoError(t, dir.Close())

	result := m.salvageAndVerify("diverged")
	mentionsIt := func(text string) bool { return strings.Contains(text, "diverged") }
	if !result.Inconsistent || !slices.ContainsFunc(result.Lacks, mentionsIt) {
		t.Errorf("got %+v, want Inconsistent because of the divergence", result.Salvage)
	}
}
