package convert

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/node/disk/datadir"
)

// etcd writes a snapshot file before it records the snapshot in its log, so a kill can leave an incomplete file that
// does no harm. The conversion then uses the newest intact snapshot. It fails only if the log records a snapshot that
// is damaged and newer than all intact snapshots.
func TestDamagedSnapshotIsIgnoredUnlessTheLogRecordsIt(t *testing.T) {
	// A snapshot file consists of a checksum and the data. encode (wal_test.go) builds such protobuf messages.
	data := encode(`{"Root":{}}`)
	intact := encode(int(crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))), data)
	half := intact[:len(intact)/2]

	for _, test := range []struct {
		name      string
		snapshots map[int][]byte // by index
		recorded  int            // the index of the last snapshot in the log
		wantIndex uint64
		wantError string
	}{
		{
			name:      "an empty file that the log does not record is ignored",
			snapshots: map[int][]byte{10: intact, 20: nil},
			recorded:  10,
			wantIndex: 10,
		},
		{
			name:      "a truncated file that the log does not record is ignored",
			snapshots: map[int][]byte{10: intact, 20: half},
			recorded:  10,
			wantIndex: 10,
		},
		{
			name:      "an incomplete first snapshot means that there is no snapshot",
			snapshots: map[int][]byte{10: nil},
			recorded:  0,
			wantIndex: 0,
		},
		{
			name:      "damage before the newest intact snapshot is ignored",
			snapshots: map[int][]byte{10: half, 20: intact},
			recorded:  20,
			wantIndex: 20,
		},
		{
			name:      "a truncated file that the log records is an error",
			snapshots: map[int][]byte{10: intact, 20: half},
			recorded:  20,
			wantError: "14.snap is damaged", // 0x14 is 20
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			files := datadir.EtcdFiles{
				Snapshots: t.TempDir(),
				Log:       newLogWriter().snapshot(test.recorded).write(t),
			}
			for index, content := range test.snapshots {
				path := filepath.Join(files.Snapshots, fmt.Sprintf("%016x-%016x.snap", logTerm, index))
				if err := os.WriteFile(path, content, 0o600); err != nil {
					t.Fatal(err)
				}
			}

			const appliedIndex = 20
			snapshot, _, err := readSnapshotAndLog(files, appliedIndex)
			if (err == nil) != (test.wantError == "") || !strings.Contains(fmt.Sprint(err), test.wantError) {
				t.Fatalf("readSnapshotAndLog: error = %v, want %q", err, test.wantError)
			}
			if snapshot.index != test.wantIndex {
				t.Errorf("snapshot index = %d, want %d", snapshot.index, test.wantIndex)
			}
		})
	}
}
