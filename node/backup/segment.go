package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"path"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
)

const (
	segmentMagic = "raftsman-archive 1\n"
	segmentName  = "%020d-%020d-%d-%d-%08x-%016x"
)

// Segment is an object of the archive. All its fields are in its name; see the package documentation.
type Segment struct {
	First, Last int64
	From, Until int64

	recipients uint32
	sum        uint64
	path       string
	stored     time.Time
}

// SegmentHeader is what a segment holds besides its events.
type SegmentHeader struct {
	// Marks are sorted by time. None has a revision after the segment's last one.
	Marks []Mark `json:"marks"`
	// Auth are users and roles, encoded by EncodeAuth. The last ones are those at the end of the segment.
	Auth [][]byte `json:"auth"`
	// LeaseTTLs are the granted TTLs, in seconds, of the leases that the events name, unless they had already ended.
	LeaseTTLs map[int64]int64 `json:"leaseTTLs,omitempty"`
}

// Mark is the state at the beginning of a second. It has all writes that were acknowledged before that moment, and none that
// began more than MarkTolerance after it.
type Mark struct {
	// Time is in seconds since 1970, by the clock of a member.
	Time     int64 `json:"time"`
	Revision int64 `json:"revision"`
	// Auth is an index into SegmentHeader.Auth.
	Auth int `json:"auth"`
}

// MarkTolerance is the longest time that the linearizable read for a Mark may take. It usually takes a millisecond.
const MarkTolerance = 250 * time.Millisecond

// EncodeAuth encodes users and roles for a segment, without the key for tokens.
func EncodeAuth(s *auth.State) ([]byte, error) {
	s, err := withTokenKey(s, s.Revision()-1, "none") // auth.Restore adds 1
	if err != nil {
		return nil, err
	}
	return s.AppendTo(nil), nil
}

func withTokenKey(s *auth.State, revision uint64, key string) (*auth.State, error) {
	if !s.Enabled() {
		key = ""
	}
	return auth.Restore(revision, key, s.Users(), s.Roles())
}

// PutSegment stores a segment with the events of the revisions first to last, which etcdfile.WriteEvent has encoded.
func (r Repository) PutSegment(ctx context.Context, cluster string, first, last int64, h SegmentHeader, events []byte) (Segment, error) {
	var object bytes.Buffer
	err := r.Keys.encode(&object, func(out io.Writer) error {
		_, magicErr := io.WriteString(out, segmentMagic)
		headerErr := json.NewEncoder(out).Encode(h)
		_, err := out.Write(events)
		return errors.Join(magicErr, headerErr, err)
	})
	if err != nil {
		return Segment{}, err
	}
	s := Segment{First: first, Last: last, recipients: recipientsSum(r.Keys.Recipients), sum: shortSum(object.Bytes())}
	if n := len(h.Marks); n > 0 {
		s.From, s.Until = h.Marks[0].Time, h.Marks[n-1].Time
	}
	s.path = path.Join(cluster, archiveDir, fmt.Sprintf(segmentName, s.First, s.Last, s.From, s.Until, s.recipients, s.sum)+r.Keys.suffix())
	if err := r.Store.PutIfAbsent(ctx, s.path, object.Bytes()); err != nil && !errors.Is(err, objectstore.ErrExists) { // with the same content
		return Segment{}, err
	}
	return s, nil
}

func shortSum(object []byte) uint64 {
	sum := sha256.Sum256(object)
	return binary.BigEndian.Uint64(sum[:])
}

// Segments returns the archive of a cluster, sorted by last revision and then by time.
func (r Repository) Segments(ctx context.Context, cluster string) (all []Segment, err error) {
	objects, err := r.Store.List(ctx, path.Join(cluster, archiveDir))
	for _, o := range objects {
		s := Segment{path: path.Join(cluster, archiveDir, o.Name), stored: o.Modified}
		name, complete := strings.CutSuffix(strings.TrimSuffix(o.Name, encryptedSuffix), compressedSuffix)
		if _, err := fmt.Sscanf(name, segmentName, &s.First, &s.Last, &s.From, &s.Until, &s.recipients, &s.sum); err == nil && complete {
			all = append(all, s)
		}
	}
	slices.SortStableFunc(all, func(a, b Segment) int {
		return cmp.Or(cmp.Compare(a.Last, b.Last), cmp.Compare(a.Until, b.Until), a.stored.Compare(b.stored))
	})
	return all, err
}

// HasSegment reports whether a segment is still stored.
func (r Repository) HasSegment(ctx context.Context, s Segment) (bool, error) {
	stored, err := r.Store.Get(ctx, s.path)
	if errors.Is(err, objectstore.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, stored.Close()
}

// Run is a range of revisions that the archive has without a gap.
type Run struct{ First, Last int64 }

// NewestRun returns the run at the end of sorted segments, as far as they are encrypted to the repository's recipients. ok is false
// if the last segment is not, or if there is none.
func (r Repository) NewestRun(segments []Segment) (run Run, ok bool) {
	recipients := recipientsSum(r.Keys.Recipients)
	for _, s := range slices.Backward(segments) {
		switch {
		case s.recipients != recipients || ok && s.Last+1 < run.First:
			return run, ok
		case ok:
			run.First = min(run.First, s.First)
		default:
			run, ok = Run{s.First, s.Last}, true
		}
	}
	return run, ok
}

// Continues reports whether a run can be replayed on one of the backups, with the private key of any of the repository's recipients.
func (r Repository) Continues(backups []Manifest, run Run) bool {
	return slices.ContainsFunc(backups, func(m Manifest) bool {
		unreadable := slices.ContainsFunc(r.Keys.Recipients, func(key string) bool { return !slices.Contains(m.Recipients, key) })
		return m.Revision+1 >= run.First && (len(m.Recipients) == 0 || len(r.Keys.Recipients) > 0 && !unreadable)
	})
}

// readSegment verifies a segment and passes its content to read.
func (r Repository) readSegment(ctx context.Context, s Segment, read func(SegmentHeader, iter.Seq2[kv.KeyValue, error]) error) error {
	stored, err := r.Store.Get(ctx, s.path)
	if err != nil {
		return err
	}
	defer stored.Close()
	object, err := io.ReadAll(stored)
	if err == nil && shortSum(object) != s.sum {
		err = fmt.Errorf("the object is damaged: restore to revision %d or earlier, or from a later backup", s.First-1)
	}
	if err == nil {
		err = r.Keys.decode(s.path, bytes.NewReader(object), func(content io.Reader) error {
			in := bufio.NewReader(content)
			h, err := readSegmentHeader(in)
			if err != nil {
				return err
			}
			return read(h, etcdfile.ReadEvents(in))
		})
	}
	if err != nil {
		return fmt.Errorf("segment %s/%s: %w", r.Store, s.path, err)
	}
	return nil
}

func readSegmentHeader(in *bufio.Reader) (h SegmentHeader, err error) {
	magic, magicErr := in.ReadString('\n')
	line, err := in.ReadBytes('\n')
	if err := cmp.Or(magicErr, err); err != nil {
		return h, err
	}
	if magic != segmentMagic || json.Unmarshal(line, &h) != nil || len(h.Auth) == 0 ||
		slices.ContainsFunc(h.Marks, func(m Mark) bool { return m.Auth < 0 || m.Auth >= len(h.Auth) }) {
		return h, errors.New("its format is unknown: use the version of Raftsman that wrote it")
	}
	return h, nil
}
