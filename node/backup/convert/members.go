package convert

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"net/url"
	"os"
	"slices"
	"strconv"

	"raftsman.dev/node/replication/membership"
)

// This file reads the member list from an etcd data directory that is being converted. etcd keeps the list in up to
// three places: its bbolt database, the snapshot files of its old v2 store, and the membership changes in its
// write-ahead log, which logSummary describes. message(b) reads protobuf fields from b by their numbers.

// v2Snapshot is a snapshot of etcd's v2 store, which holds the member list up to etcd 3.5. The zero value means that
// there is no snapshot.
type v2Snapshot struct {
	index uint64
	Root  v2Node
}

// v2Node is a key or a directory in the v2 store.
type v2Node struct {
	Value    string
	Children map[string]v2Node
}

// readV2Snapshot reads the newest intact file named TERM-INDEX.snap in dir. It also returns any newer files that are
// damaged.
//
// Each file is a protobuf message with a checksum (field 1) and data (field 2). The data is a Raft snapshot, whose
// field 1 contains the store as JSON.
func readV2Snapshot(dir string) (_ v2Snapshot, damaged []numberedFile, err error) {
	files, err := listNumbered(dir, ".snap")
	if err != nil {
		return v2Snapshot{}, nil, err
	}

	for _, file := range slices.Backward(files) {
		content, err := os.ReadFile(file.path)
		if err != nil {
			return v2Snapshot{}, nil, err
		}

		s := v2Snapshot{index: file.index}
		data := message(content).bytes(2)
		isIntact := crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)) == uint32(message(content).number(1))
		if isIntact && json.Unmarshal(message(data).bytes(1), &s) == nil {
			return s, damaged, nil
		}
		damaged = append(damaged, file)
	}
	return v2Snapshot{}, damaged, nil
}

// hasV2Keys reports whether clients may have stored keys through the v2 API.
func hasV2Keys(snapshot v2Snapshot, log *logSummary) bool {
	isLaterWrite := func(r request) bool { return r.isV2 && r.index > snapshot.index }
	return len(snapshot.Root.Children[v2KeysDir].Children) > 0 || slices.ContainsFunc(log.requests, isLaterWrite)
}

// memberRecord is etcd's JSON record of a member.
type memberRecord struct {
	ID        uint64
	Name      string
	PeerURLs  []string
	IsLearner bool
}

// listMembers returns the cluster's members as etcd would see them at its next start, sorted by ID.
//
// Since etcd 3.6, the database holds the member list. In earlier versions, the v2 store was authoritative, and the
// database had only a copy, which a restore or --force-new-cluster did not update. For example, after etcdctl 3.4 has
// restored a cluster with the members a, b and c as a cluster with the members a and d:
//
//	database  a b c    b and c would never respond
//	v2 store  a d
//
// The v2 store and the log therefore determine the members, as long as etcd still writes the v2 store.
func listMembers(inDatabase []string, snapshot v2Snapshot, log *logSummary) ([]membership.EtcdPeer, error) {
	records, err := decodeMembers(inDatabase)
	if err != nil {
		return nil, err
	}

	// etcd still writes the v2 store if its snapshot is as new as the last snapshot in the log, and if the log
	// continues it without a gap.
	v2StoreIsCurrent := snapshot.index >= log.snapshot && snapshot.index+1 >= log.firstIndex
	if v2StoreIsCurrent {
		if records, err = followV2Store(records, snapshot, log); err != nil {
			return nil, fmt.Errorf("read a member of the v2 store: %w", err)
		}
	}
	return toPeers(records)
}

// decodeMembers decodes the member records from the database, and returns them by ID.
func decodeMembers(inDatabase []string) (map[uint64]memberRecord, error) {
	records := map[uint64]memberRecord{}
	for _, text := range inDatabase {
		var record memberRecord
		if err := json.Unmarshal([]byte(text), &record); err != nil {
			return nil, fmt.Errorf("read a member of the database: %w", err)
		}
		records[record.ID] = record
	}
	return records, nil
}

// followV2Store returns the members in the v2 snapshot, updated with the committed membership changes in the log. For
// each member's attributes, it prefers the database's record, which is newer.
func followV2Store(
	inDatabase map[uint64]memberRecord,
	snapshot v2Snapshot,
	log *logSummary,
) (map[uint64]memberRecord, error) {
	members := map[uint64]memberRecord{}
	// The v2 store has a directory /0/members/ID for each member.
	for name, node := range snapshot.Root.Children["0"].Children["members"].Children {
		id, err := strconv.ParseUint(name, 16, 64)
		if err != nil {
			return nil, err
		}

		record, found := inDatabase[id]
		if !found {
			record.ID = id
			if err := json.Unmarshal([]byte(node.Children["raftAttributes"].Value), &record); err != nil {
				return nil, err
			}
		}
		members[id] = record
	}

	// Apply the committed membership changes that follow the snapshot. Each is a ConfChange, with a type (field 2) and
	// a member ID (field 3). If etcd rejected an addition, the member is not in the database, and is skipped.
	const removal = 1
	for _, r := range log.requests {
		if r.change == nil || r.index <= snapshot.index || r.index > max(log.commit, log.applied) {
			continue
		}

		id := message(r.change).number(3)
		if message(r.change).number(2) == removal {
			delete(members, id)
		} else if record, found := inDatabase[id]; found {
			members[id] = record
		}
	}
	return members, nil
}

// toPeers converts the records, and sorts them by ID.
func toPeers(records map[uint64]memberRecord) (peers []membership.EtcdPeer, err error) {
	for _, id := range slices.Sorted(maps.Keys(records)) {
		record := records[id]
		if len(record.PeerURLs) == 0 {
			return nil, fmt.Errorf("member %x has no peer URL", id)
		}
		if len(record.PeerURLs) > 1 && len(records) > 1 {
			return nil, fmt.Errorf("member %s has several peer URLs, but Raftsman uses only one: "+
				"while etcd runs, choose it with `etcdctl member update %x --peer-urls URL`", record.Name, id)
		}
		u, err := url.Parse(record.PeerURLs[0])
		if err != nil {
			return nil, fmt.Errorf("member %x: %w", id, err)
		}

		peers = append(peers, membership.EtcdPeer{
			ID:      id,
			Name:    cmp.Or(record.Name, strconv.FormatUint(id, 16)), // a member has no name before its first start
			Address: u.Host,
			Learner: record.IsLearner,
		})
	}
	return peers, nil
}
