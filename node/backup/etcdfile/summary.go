package etcdfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/store/kv"
)

// These names exist only in the database of an etcd member, and not in the files that Raftsman writes.
const (
	bucketAlarms  = "alarm"
	bucketMembers = "members"
	keyApplied    = "consistent_index"
)

// Summary is the metadata that an etcd member's database holds about the member and its cluster.
type Summary struct {
	// Applied is the index of the last log entry that was applied to the database. etcd calls it the consistent index.
	Applied uint64
	// Revision is the newest revision.
	Revision kv.Revision
	// Members holds the JSON record of each member. etcd 3.4 and 3.5 may leave records of removed members.
	Members []string
	// HasStorageVersion is set if the database is from etcd 3.6 or later.
	HasStorageVersion bool
	// Checksum is the CRC-32 of all lease, user and role records, and of the authentication settings.
	Checksum uint32
	// CorruptAlarm is set if the CORRUPT alarm is active.
	CorruptAlarm bool
}

// ReadSummary reads the metadata from the database at path, without reading the keys or modifying the file. It returns
// the same errors as OpenWithoutChecksum.
func ReadSummary(path string) (s Summary, err error) {
	var f File
	err = catchDamage(func() error {
		if err := f.openDatabase(path); err != nil {
			return err
		}
		return f.db.View(func(tx *bbolt.Tx) error { return s.read(&f, tx) })
	})
	if err := errors.Join(err, f.Close()); err != nil {
		return Summary{}, fmt.Errorf("database %s: %w", path, err)
	}
	return s, nil
}

func (s *Summary) read(f *File, tx *bbolt.Tx) error {
	keys, meta := tx.Bucket([]byte(bucketKeys)), tx.Bucket([]byte(bucketMeta))
	if keys == nil || meta == nil {
		return fmt.Errorf("the file is not an etcd database: %w", ErrInvalid)
	}
	if applied := meta.Get([]byte(keyApplied)); len(applied) == 8 {
		s.Applied = binary.BigEndian.Uint64(applied)
	}
	s.HasStorageVersion = meta.Get([]byte(keyStorageVersion)) != nil

	records := func(name string, visit func(key, value []byte) error) error {
		if b := tx.Bucket([]byte(name)); b != nil {
			return b.ForEach(visit)
		}
		return nil
	}
	if err := f.readMeta(records); err != nil {
		return err
	}

	// Consider the compacted revision too, which readMeta has stored in f.Contents.Revision. A compaction removes the
	// newest record if it is a deletion.
	lastKey, _ := keys.Cursor().Last()
	newest, _, _ := decodeRevision(lastKey)
	s.Revision = max(1, newest, f.Contents.Revision)

	addMember := func(_, value []byte) error {
		s.Members = append(s.Members, string(value))
		return nil
	}
	addAlarm := func(key, _ []byte) error {
		var alarm pb.AlarmMember
		if proto.Unmarshal(key, &alarm) != nil {
			return invalidRecord(bucketAlarms, key)
		}
		s.CorruptAlarm = s.CorruptAlarm || alarm.GetAlarm() == pb.AlarmType_CORRUPT
		return nil
	}
	addToChecksum := func(_, value []byte) error {
		s.Checksum = crc32.Update(s.Checksum, crc32.IEEETable, value)
		return nil
	}

	errs := []error{records(bucketMembers, addMember), records(bucketAlarms, addAlarm)}
	for _, name := range []string{bucketLeases, bucketAuth, bucketUsers, bucketRoles} {
		errs = append(errs, records(name, addToChecksum))
	}
	return errors.Join(errs...)
}
