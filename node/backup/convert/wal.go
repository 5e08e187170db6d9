package convert

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// etcd's log consists of files with the names SEQUENCE-INDEX.wal, where INDEX is that of the first entry. Each file is
// a series of frames, followed by the zeros that etcd has preallocated:
//
//	offset size
//	0      7    n, the length of the record, little-endian
//	7      1    p, the length of the padding, in the lowest three bits
//	8      n    the record, a protobuf message with the fields 1 type, 2 checksum and 3 data
//	8+n    p    padding
//
// The checksum is the CRC-32C of the data of all records so far. Each file begins with a record that has only the
// checksum of the earlier files.
const (
	recordMetadata = 1 // fields 1 member ID, 2 cluster ID
	recordEntry    = 2 // fields 1 type, 2 term, 3 index, 4 data
	recordState    = 3 // fields 1 term, 2 vote, 3 commit index
	recordChecksum = 4
	recordSnapshot = 5 // fields 1 index, 2 term

	frameHeaderBytes = 8
	sectorBytes      = 512
)

// errDamagedLog matches the errors for a log that etcd would also reject.
var errDamagedLog = errors.New("the log is damaged")

// logSummary is what the conversion needs to know about a log.
type logSummary struct {
	member, cluster uint64
	// firstIndex is where the files that were read begin.
	firstIndex uint64
	// lastIndex is the index of the last entry, and lastTerm the term of the last entry or snapshot.
	lastIndex, lastTerm uint64
	// commit is an index that is known to be committed, and snapshot the index of the last snapshot.
	commit, snapshot uint64
	// requests are the entries that change data or the membership. Of the writes to the database, it has only those
	// after applied.
	requests []request
	applied  uint64
}

// request is a log entry whose loss a client could notice.
type request struct {
	index uint64
	// isV2 says that the entry writes a key of the v2 API.
	isV2 bool
	// change is the encoded change of the membership, or nil.
	change []byte
}

// readLog reads a log, beginning with the file that has an index. applied is the index in the member's database.
func readLog(dir string, from, applied uint64) (*logSummary, error) {
	files, err := listLog(dir, from)
	if err != nil {
		return nil, err
	}

	s := &logSummary{firstIndex: files[0].index, applied: applied}
	var checksum uint32
	for i, file := range files {
		if err := s.readFile(file.path, &checksum, i == len(files)-1); err != nil {
			return nil, fmt.Errorf("%s: %w", file.path, err)
		}
	}

	if s.member == 0 {
		return nil, fmt.Errorf("%s: %w: it has no member ID", dir, errDamagedLog)
	}
	return s, nil
}

// numberedFile is a file with the name NUMBER-INDEX.EXTENSION. Both numbers are hexadecimal.
type numberedFile struct {
	path          string
	number, index uint64
}

// listNumbered returns the numbered files with an extension, in the order of their names.
func listNumbered(dir, extension string) ([]numberedFile, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}

	var files []numberedFile
	for _, entry := range entries {
		file := numberedFile{path: filepath.Join(dir, entry.Name())}
		_, err := fmt.Sscanf(entry.Name(), "%16x-%16x", &file.number, &file.index)
		if err == nil && filepath.Ext(entry.Name()) == extension {
			files = append(files, file)
		}
	}
	return files, nil
}

// listLog returns the files of a log, beginning with the one that has an index, or else with the first.
func listLog(dir string, from uint64) ([]numberedFile, error) {
	files, err := listNumbered(dir, ".wal")
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("etcd's log is missing from %s: if etcd ran with --wal-dir, move that directory there "+
			"and remove the flag; if you have only a database, restore it with `etcdutl snapshot restore`", dir)
	}

	for len(files) > 1 && files[1].index <= from {
		files = files[1:]
	}
	for i, file := range files {
		if file.number != files[0].number+uint64(i) {
			return nil, fmt.Errorf("%w: a file is missing before %s", errDamagedLog, file.path)
		}
	}
	return files, nil
}

// readFile reads the records of one file, and continues the checksum. Like etcd, it accepts an incomplete write at the
// end of the last file: etcd cannot have acknowledged an entry that it had not synced.
func (s *logSummary) readFile(path string, checksum *uint32, isLast bool) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}

	in := bufio.NewReaderSize(file, 1<<20)
	var frame []byte
	for offset := int64(0); offset+frameHeaderBytes <= info.Size(); offset += int64(len(frame)) {
		var header uint64
		if err := binary.Read(in, binary.LittleEndian, &header); err != nil || header == 0 {
			return err
		}
		offset += frameHeaderBytes

		size, padding := int64(header&(1<<56-1)), int64(header>>56&7)
		isCut := offset+size+padding > info.Size()
		if isCut && isLast {
			return nil
		}
		if isCut {
			return fmt.Errorf("%w: it ends within a record", errDamagedLog)
		}

		frame = slices.Grow(frame[:0], int(size+padding))[:size+padding]
		if _, err := io.ReadFull(in, frame); err != nil {
			return err
		}

		switch {
		case s.addRecord(frame[:size], checksum):
		case isLast && hasZeroSector(frame, offset):
			return nil
		default:
			return fmt.Errorf("%w at offset %d", errDamagedLog, offset)
		}
	}
	return nil
}

// hasZeroSector reports whether the bytes at an offset of a file are all zero within some sector. That is how etcd
// recognizes a write that a power loss has interrupted.
func hasZeroSector(data []byte, offset int64) bool {
	for len(data) > 0 {
		n := min(len(data), int(sectorBytes-offset%sectorBytes))
		if len(bytes.TrimLeft(data[:n], "\x00")) == 0 {
			return true
		}
		data = data[n:]
		offset += int64(n)
	}
	return false
}

// addRecord adds a record to the summary. It returns false if the record is damaged.
func (s *logSummary) addRecord(encoded []byte, checksum *uint32) bool {
	record := message(encoded)
	if !record.isValid() {
		return false
	}
	kind := record.number(1)
	want := uint32(record.number(2))
	data := message(record.bytes(3))

	if kind == recordChecksum && *checksum == 0 { // the first file that is read
		*checksum = want
	}
	*checksum = crc32.Update(*checksum, crc32.MakeTable(crc32.Castagnoli), data)
	if *checksum != want || !data.isValid() {
		return false
	}

	switch kind {
	case recordMetadata:
		s.member, s.cluster = data.number(1), data.number(2)
	case recordEntry:
		s.addEntry(data)
	case recordState:
		s.commit = data.number(3)
	case recordSnapshot:
		s.snapshot = max(s.snapshot, data.number(1))
		s.lastTerm = max(s.lastTerm, data.number(2))
	}
	return recordMetadata <= kind && kind <= recordSnapshot
}

func (s *logSummary) addEntry(entry message) {
	const normalEntry = 0
	kind := entry.number(1)
	s.lastTerm = entry.number(2)
	index := entry.number(3)
	data := message(entry.bytes(4))
	s.lastIndex = index

	// etcd never truncates a file. An entry replaces the earlier ones with its index or a higher one.
	for len(s.requests) > 0 && s.requests[len(s.requests)-1].index >= index {
		s.requests = s.requests[:len(s.requests)-1]
	}

	switch {
	case kind != normalEntry:
		s.requests = append(s.requests, request{index: index, change: bytes.Clone(data)})
	case writesV2Key(data):
		s.requests = append(s.requests, request{index: index, isV2: true})
	case index > s.applied && changesDatabase(data):
		s.requests = append(s.requests, request{index: index})
	}
}

// Up to etcd 3.5, an entry may be a request of the v2 API. No other request has the field of its method.
const (
	v2MethodField = 2
	v2PathField   = 3
	// v2KeysDir is the directory of the clients' keys in the v2 store. etcd keeps its own data in other directories.
	v2KeysDir = "1"
)

func writesV2Key(data message) bool {
	method := string(data.bytes(v2MethodField))
	isWrite := method == "PUT" || method == "POST"
	return isWrite && strings.HasPrefix(string(data.bytes(v2PathField)), "/"+v2KeysDir+"/")
}

// harmlessRequests are the fields of etcdserverpb.InternalRaftRequest whose requests change no key, lease, user or
// role. etcd 3.4 does not record in its database that it has applied them, and members propose some of them by
// themselves.
var harmlessRequests = []protowire.Number{
	v2MethodField,
	3,    // a read
	7,    // a compaction
	10,   // an alarm
	11,   // a checkpoint of the remaining time of leases
	1012, // a login
	1013, // a read of the status of authentication
	1102, // a read of a user
	1106, // a list of users
	1107, // a list of roles
	1202, // a read of a role
	1300, // the cluster version
	1301, // the name and the client URLs of a member
	1302, // a downgrade
}

// changesDatabase reports whether the data of an entry may change a key, a lease, a user or a role. The first entry of
// each leader has no data.
func changesDatabase(data message) bool {
	isHarmless := func(field protowire.Number) bool {
		_, found := data.field(field)
		return found
	}
	return len(data) > 0 && !slices.ContainsFunc(harmlessRequests, isHarmless)
}

// lastRequest returns the highest index at which this member may have stored a request.
func (s *logSummary) lastRequest() uint64 {
	last := max(s.applied, s.snapshot)
	if n := len(s.requests); n > 0 {
		last = max(last, s.requests[n-1].index)
	}
	return last
}
