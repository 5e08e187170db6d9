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

// v2Snapshot is a snapshot of etcd's v2 store. The zero value stands for none.
type v2Snapshot struct {
	index uint64
	Root  v2Node
}

// v2Node is a key or a directory of the v2 store.
type v2Node struct {
	Value    string
	Children map[string]v2Node
}

// readV2Snapshot reads the newest intact file with the name TERM-INDEX.snap. It also returns the damaged files that are
// newer.
//
// Such a file is a protobuf message with the fields 1 checksum and 2 data. The data is a snapshot of Raft, whose field
// 1 has the store as JSON.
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

// hasV2Keys reports whether clients may have keys in the v2 store.
func hasV2Keys(snapshot v2Snapshot, log *logSummary) bool {
	isLaterWrite := func(r request) bool { return r.isV2 && r.index > snapshot.index }
	return len(snapshot.Root.Children[v2KeysDir].Children) > 0 || slices.ContainsFunc(log.requests, isLaterWrite)
}

// memberRecord is how etcd stores a member, in JSON.
type memberRecord struct {
	ID        uint64
	Name      string
	PeerURLs  []string
	IsLearner bool
}

// listMembers returns the members of the cluster as etcd would see them at its next start, in the order of their IDs.
//
// Since etcd 3.6 the database has the list. Before, the v2 store had it, and the database only had a copy, which a
// restore or --force-new-cluster did not update. For example, after etcdctl 3.4 has restored the cluster a, b, c as a,
// d:
//
//	database  a b c    b and c would never answer
//	v2 store  a d
//
// So the v2 store and the log decide who is a member, as long as etcd still writes the v2 store.
func listMembers(inDatabase []string, snapshot v2Snapshot, log *logSummary) ([]membership.EtcdPeer, error) {
	records, err := decodeMembers(inDatabase)
	if err != nil {
		return nil, err
	}

	v2StoreIsCurrent := snapshot.index >= log.snapshot && snapshot.index+1 >= log.firstIndex
	if v2StoreIsCurrent {
		if records, err = followV2Store(records, snapshot, log); err != nil {
			return nil, fmt.Errorf("read a member of the v2 store: %w", err)
		}
	}
	return toPeers(records)
}

// decodeMembers returns the records of a database by their IDs.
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

// followV2Store returns the members in the snapshot of the v2 store, after the committed changes in the log. It prefers
// the database's record of a member, because that is newer.
func followV2Store(
	inDatabase map[uint64]memberRecord,
	snapshot v2Snapshot,
	log *logSummary,
) (map[uint64]memberRecord, error) {
	members := map[uint64]memberRecord{}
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

	// A change has the fields 2 type and 3 member ID. The database lacks a member whose addition etcd has rejected.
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

// toPeers sorts and converts records.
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
