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
	"strings"

	"raftsman.dev/node/replication/survey"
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

// publishedName returns the name that a log entry publishes for a member, if it is such an entry of etcd 3.5 or older.
// Later versions keep the names in the database up to date.
func publishedName(data message) (id uint64, name string, ok bool) {
	const v2ValueField = 4
	if string(data.bytes(v2MethodField)) != "PUT" {
		return 0, "", false
	}

	var record memberRecord
	_, err := fmt.Sscanf(string(data.bytes(v2PathField)), "/0/members/%x/attributes", &id)
	ok = err == nil && json.Unmarshal(data.bytes(v2ValueField), &record) == nil
	return id, record.Name, ok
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
// database had only a copy, which is often wrong:
//
//   - A restore or --force-new-cluster did not update it. After etcdctl 3.4 has restored the members a, b and c as a
//     and d, the database still lists b and c, which would never respond.
//   - etcd 3.5.1 to 3.5.19 never change a record in it. A promoted member remains a learner there, and a member that
//     has moved keeps its first peer URL.
//
// The v2 store and the log therefore determine the members, as long as the log continues the v2 store.
func listMembers(inDatabase []string, snapshot v2Snapshot, log *logSummary) ([]survey.EtcdPeer, error) {
	records, err := decodeMembers(inDatabase)
	if err != nil {
		return nil, err
	}

	if snapshot.isCurrent(log) {
		if records, err = followV2Store(records, snapshot, log); err != nil {
			return nil, fmt.Errorf("read a member of the v2 store: %w", err)
		}
	}
	return toPeers(records)
}

// isCurrent reports whether the log continues the snapshot without a gap.
func (s v2Snapshot) isCurrent(log *logSummary) bool { return s.index >= log.omitted }

// mayHaveRejectedMoves reports whether the snapshot is from etcd 3.7 or 3.8. They do not validate the changes that they
// replay at a start. They thereby apply a rejected move to the list in memory, which they write to snapshots.
func (s v2Snapshot) mayHaveRejectedMoves() bool {
	version := s.Root.Children["0"].Children["version"].Value
	return strings.HasPrefix(version, "3.7.") || strings.HasPrefix(version, "3.8.")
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

// followV2Store returns the members in the v2 snapshot, updated with the committed membership changes in the log.
func followV2Store(
	inDatabase map[uint64]memberRecord,
	snapshot v2Snapshot,
	log *logSummary,
) (map[uint64]memberRecord, error) {
	members, err := snapshot.members()
	if err != nil {
		return nil, err
	}
	removed, err := snapshot.removedIDs()
	if err != nil {
		return nil, err
	}
	changes, err := committedChanges(log, snapshot.index)
	if err != nil {
		return nil, err
	}

	if snapshot.mayHaveRejectedMoves() && log.applied >= snapshot.index {
		correctURLs(members, inDatabase, changes)
	}

	for _, c := range changes {
		// Every version of etcd writes a new member to the database, where it stays until it is removed.
		id := c.member.ID
		isRemoval := func(other memberChange) bool { return other.kind == changeRemove && other.member.ID == id }
		_, isRecorded := inDatabase[id]
		c.applyTo(members, removed, isRecorded || slices.ContainsFunc(changes, isRemoval))
	}

	// A member publishes its name at each start, which is not a membership change.
	for id, record := range members {
		record.Name = cmp.Or(log.names[id], inDatabase[id].Name, record.Name)
		members[id] = record
	}
	return members, nil
}

// correctURLs gives the members of a snapshot their peer URLs from a database that is at least as new. It skips a
// member that one of the later changes tries to move, because the database may have the result of that change.
func correctURLs(members, inDatabase map[uint64]memberRecord, later []memberChange) {
	for id, record := range members {
		isMove := func(c memberChange) bool { return c.kind == changeUpdate && c.member.ID == id }
		if stored, exists := inDatabase[id]; exists && !slices.ContainsFunc(later, isMove) {
			record.PeerURLs = stored.PeerURLs
			members[id] = record
		}
	}
}

// members returns the members by ID. The v2 store has a directory /0/members/ID for each of them, with two JSON values.
// The value "attributes" is missing until the member has started.
func (s v2Snapshot) members() (map[uint64]memberRecord, error) {
	members := map[uint64]memberRecord{}
	for name, dir := range s.Root.Children["0"].Children["members"].Children {
		id, err := strconv.ParseUint(name, 16, 64)
		if err != nil {
			return nil, err
		}

		record := memberRecord{ID: id}
		for _, text := range []string{dir.Children["raftAttributes"].Value, dir.Children["attributes"].Value} {
			if err := json.Unmarshal([]byte(cmp.Or(text, "{}")), &record); err != nil {
				return nil, err
			}
		}
		members[id] = record
	}
	return members, nil
}

// removedIDs returns the IDs of the removed members, for which etcd rejects every change.
func (s v2Snapshot) removedIDs() (map[uint64]bool, error) {
	removed := map[uint64]bool{}
	for name := range s.Root.Children["0"].Children["removed_members"].Children {
		id, err := strconv.ParseUint(name, 16, 64)
		if err != nil {
			return nil, err
		}
		removed[id] = true
	}
	return removed, nil
}

// These are the types of raftpb.ConfChange. The other two types add a voter or a learner, and the first of them also
// promotes a learner.
const (
	changeRemove = 1
	changeUpdate = 2
)

// memberChange is a membership change in etcd's log.
type memberChange struct {
	kind        uint64
	member      memberRecord
	isPromotion bool
}

// committedChanges returns the committed membership changes that follow the given index.
func committedChanges(log *logSummary, after uint64) (changes []memberChange, err error) {
	// These are fields of raftpb.ConfChange.
	const (
		typeField    = 2
		memberField  = 3
		contextField = 4
	)

	for _, r := range log.requests {
		if r.change == nil || r.index <= after || r.index > max(log.commit, log.applied) {
			continue
		}

		// The context is the member's JSON record. A removal has none.
		encoded := message(r.change)
		var context struct {
			memberRecord
			IsPromote bool
		}
		if text := encoded.bytes(contextField); len(text) > 0 {
			if err := json.Unmarshal(text, &context); err != nil {
				return nil, fmt.Errorf("log entry %d: %w", r.index, err)
			}
		}

		context.ID = encoded.number(memberField)
		changes = append(changes, memberChange{
			kind:        encoded.number(typeField),
			member:      context.memberRecord,
			isPromotion: context.IsPromote,
		})
	}
	return changes, nil
}

// applyTo changes members and the removed IDs as etcd did. etcd validates a change only after it is committed, so the
// log also has the changes that it rejected. Whether it accepted a further learner depends on its version and its
// flags, which only wasMember reveals.
func (c memberChange) applyTo(members map[uint64]memberRecord, removed map[uint64]bool, wasMember bool) {
	id := c.member.ID
	record, exists := members[id]

	var isURLTaken, hasLearner bool
	for _, other := range members {
		isWanted := func(u string) bool { return slices.Contains(c.member.PeerURLs, u) }
		isURLTaken = isURLTaken || (other.ID != id && slices.ContainsFunc(other.PeerURLs, isWanted))
		hasLearner = hasLearner || other.IsLearner
	}
	isAddition := c.kind != changeRemove && c.kind != changeUpdate && !c.isPromotion
	isOverLimit := c.member.IsLearner && hasLearner && !wasMember

	switch {
	case c.kind == changeRemove && exists:
		delete(members, id)
		removed[id] = true
	case c.isPromotion && exists:
		record.IsLearner = false
		members[id] = record
	case c.kind == changeUpdate && exists && !isURLTaken:
		record.PeerURLs = c.member.PeerURLs
		members[id] = record
	case isAddition && !exists && !removed[id] && !isURLTaken && !isOverLimit:
		members[id] = c.member
	}
}

// toPeers converts the records, and sorts them by ID.
func toPeers(records map[uint64]memberRecord) (peers []survey.EtcdPeer, err error) {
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

		// The rejected move of mayHaveRejectedMoves reaches the database too, once the member publishes its name.
		if i := slices.IndexFunc(peers, func(p survey.EtcdPeer) bool { return p.Address == u.Host }); i >= 0 {
			return nil, fmt.Errorf("etcd lists the members %x and %x at the same address %s: while etcd runs, "+
				"set the peer URL of each with `etcdctl member update ID --peer-urls URL`", peers[i].ID, id, u.Host)
		}

		peers = append(peers, survey.EtcdPeer{
			ID:      id,
			Name:    cmp.Or(record.Name, strconv.FormatUint(id, 16)), // a member has no name before its first start
			Address: u.Host,
			Learner: record.IsLearner,
		})
	}
	return peers, nil
}
