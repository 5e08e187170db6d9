package convert

import (
	"fmt"
	"slices"
	"testing"
)

// recordOf returns etcd's JSON record of a member.
func recordOf(id int) string {
	return fmt.Sprintf(`{"id":%d,"peerURLs":["http://host-%d:2380"]}`, id, id)
}

// snapshotOf returns a v2 store snapshot at the given index with the given member IDs.
func snapshotOf(index uint64, ids ...int) v2Snapshot {
	members := map[string]v2Node{}
	for _, id := range ids {
		members[fmt.Sprintf("%x", id)] = v2Node{Children: map[string]v2Node{"raftAttributes": {Value: recordOf(id)}}}
	}

	cluster := v2Node{Children: map[string]v2Node{"members": {Children: members}}}
	return v2Snapshot{index: index, Root: v2Node{Children: map[string]v2Node{"0": cluster}}}
}

// etcd records its members in three places: the database, the snapshot of its v2 store, and the membership changes in
// its log. As long as etcd writes v2 snapshots, listMembers starts from the snapshot, and applies the committed changes
// that follow it. The database may then be outdated.
//
// snapshotOf takes the snapshot's index, followed by the member IDs. change(index, kind, id) appends a committed
// membership change to the log.
func TestListMembers(t *testing.T) {
	for name, test := range map[string]struct {
		inDatabase []int
		snapshot   v2Snapshot
		log        *logWriter
		want       []uint64
	}{
		"a young cluster": {
			inDatabase: []int{1, 2},
			log:        newLogWriter().change(1, addNode, 1).change(2, addNode, 2),
			want:       []uint64{1, 2},
		},
		// This restore does not update the members in the database.
		"a restore by etcdctl 3.4": {
			inDatabase: []int{1, 2, 3},
			snapshot:   snapshotOf(2, 1, 4),
			log:        newLogWriter().change(1, addNode, 1).change(2, addNode, 4),
			want:       []uint64{1, 4},
		},
		// The addition of member 4 is in the log, but not in the database, which shows that etcd has rejected it.
		"changes after the snapshot, of which etcd has rejected one": {
			inDatabase: []int{1, 2, 3},
			snapshot:   snapshotOf(2, 1, 2),
			log:        newLogWriter().change(3, addNode, 3).change(4, removeNode, 2).change(5, addNode, 4),
			want:       []uint64{1, 3},
		},
		// The last hard state has the commit index 2, which precedes the removal.
		"a removal that is not committed": {
			inDatabase: []int{1, 2},
			snapshot:   snapshotOf(2, 1, 2),
			log:        newLogWriter().change(3, removeNode, 2).commit(2),
			want:       []uint64{1, 2},
		},
		// The log records a snapshot at index 90, so the v2 snapshot at index 1 is outdated, and the database decides.
		"a snapshot from before etcd stopped writing them": {
			inDatabase: []int{1, 2},
			snapshot:   snapshotOf(1, 1),
			log:        newLogWriter().snapshot(90),
			want:       []uint64{1, 2},
		},
	} {
		log, err := test.log.read(t, test.snapshot.index, 0)
		if err != nil {
			t.Fatalf("%s: read the log: %v", name, err)
		}
		var records []string
		for _, id := range test.inDatabase {
			records = append(records, recordOf(id))
		}

		members, err := listMembers(records, test.snapshot, log)
		var got []uint64
		for _, x := range members {
			got = append(got, x.ID)
		}
		if err != nil || !slices.Equal(got, test.want) {
			t.Errorf("%s: listMembers = %v, %v, want %v", name, got, err, test.want)
		}
	}
}

// hasV2Keys finds client keys, which are below /1 in etcd's v2 store, both in the snapshot and in later log entries. In
// each case, the log has a v2 PUT of path at index 3. If a snapshot at index 3 lacks that key, it has been deleted.
func TestV2KeysAreDetected(t *testing.T) {
	withKey := snapshotOf(2)
	withKey.Root.Children[v2KeysDir] = v2Node{Children: map[string]v2Node{"k": {}}}

	for name, test := range map[string]struct {
		snapshot v2Snapshot
		path     string
		want     bool
	}{
		"a key in the snapshot":     {withKey, "/0/version", true},
		"a key in the log":          {snapshotOf(2), "/1/k", true},
		"a key that is deleted":     {snapshotOf(3), "/1/k", false},
		"only etcd's internal data": {snapshotOf(2), "/0/version", false},
	} {
		log, err := newLogWriter().entry(3, v2Put(test.path)).read(t, 0, 3)
		if err != nil {
			t.Fatalf("%s: read the log: %v", name, err)
		}
		if got := hasV2Keys(test.snapshot, log); got != test.want {
			t.Errorf("%s: hasV2Keys() = %v, want %v", name, got, test.want)
		}
	}
}
