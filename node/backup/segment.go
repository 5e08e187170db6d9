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

// valid reports whether the header has users and roles for its end and for each mark.
func (h SegmentHeader) valid() bool {
	lacksAuth := func(m Mark) bool { return m.Auth < 0 || m.Auth >= len(h.Auth) }
	return len(h.Auth) > 0 && !slices.ContainsFunc(h.Marks, lacksAuth)
}

// lastAuth returns the users and roles at the end of the segment.
func (h SegmentHeader) lastAuth() []byte { return h.Auth[len(h.Auth)-1] }

// Mark is the state at the beginning of a second. It has all writes that were acknowledged before that moment, and none
// that began more than MarkTolerance after it.
type Mark struct {
	// Time is in seconds since 1970, by the clock of a member.
	Time     int64 `json:"time"`
	Revision int64 `json:"revision"`
	// Auth is an index into SegmentHeader.Auth.
	Auth int `json:"auth"`
}

// MarkTolerance is the longest time that the linearizable read for a Mark may take. It usually takes a millisecond.
const MarkTolerance = 250 * time.Millisecond

// EncodeAuth encodes users and roles for a segment, without the key for tokens. Errors are those of auth.Restore.
func EncodeAuth(s *auth.State) ([]byte, error) {
	s, err := withTokenKey(s, s.Revision()-1, "none") // auth.Restore adds 1
	if err != nil {
		return nil, err
	}
	return s.AppendTo(nil), nil
}

// withTokenKey returns the same users and roles with another key for tokens, if authentication is enabled.
func withTokenKey(s *auth.State, revision uint64, key string) (*auth.State, error) {
	if !s.Enabled() {
		key = ""
	}
	return auth.Restore(revision, key, s.Users(), s.Roles())
}

// PutSegment stores a segment with the events of the revisions first to last, which etcdfile.WriteEvent has encoded.
// It returns an error if a recipient is invalid or the store fails. Storing the same segment twice is not an error.
func (r Repository) PutSegment(
	ctx context.Context, cluster string, first, last int64, h SegmentHeader, events []byte,
) (Segment, error) {
	var object bytes.Buffer
	err := r.Keys.encode(&object, func(out io.Writer) error { return writeSegment(out, h, events) })
	if err != nil {
		return Segment{}, err
	}

	s := Segment{
		First:      first,
		Last:       last,
		recipients: recipientsSum(r.Keys.Recipients),
		sum:        shortSum(object.Bytes()),
	}
	if n := len(h.Marks); n > 0 {
		s.From = h.Marks[0].Time
		s.Until = h.Marks[n-1].Time
	}
	name := fmt.Sprintf(segmentName, s.First, s.Last, s.From, s.Until, s.recipients, s.sum)
	s.path = path.Join(cluster, archiveDir, name+r.Keys.suffix())

	// The name contains the checksum, so an existing object has the same content.
	err = r.Store.PutIfAbsent(ctx, s.path, object.Bytes())
	if err != nil && !errors.Is(err, objectstore.ErrExists) {
		return Segment{}, err
	}
	return s, nil
}

// writeSegment writes the content of a segment, before compression.
func writeSegment(out io.Writer, h SegmentHeader, events []byte) error {
	if _, err := io.WriteString(out, segmentMagic); err != nil {
		return err
	}
	if err := json.NewEncoder(out).Encode(h); err != nil {
		return err
	}
	_, err := out.Write(events)
	return err
}

func shortSum(object []byte) uint64 {
	sum := sha256.Sum256(object)
	return binary.BigEndian.Uint64(sum[:])
}

// Segments returns the archive of a cluster, sorted by last revision and then by time. It skips objects that are not
// named like a segment. Errors are those of the store.
func (r Repository) Segments(ctx context.Context, cluster string) ([]Segment, error) {
	dir := path.Join(cluster, archiveDir)
	objects, err := r.Store.List(ctx, dir)
	if err != nil {
		return nil, err
	}

	var all []Segment
	for _, o := range objects {
		s, ok := parseSegmentName(o.Name)
		if !ok {
			continue
		}
		s.path = path.Join(dir, o.Name)
		s.stored = o.Modified
		all = append(all, s)
	}

	slices.SortStableFunc(all, func(a, b Segment) int {
		return cmp.Or(cmp.Compare(a.Last, b.Last), cmp.Compare(a.Until, b.Until), a.stored.Compare(b.stored))
	})
	return all, nil
}

// parseSegmentName returns the fields in the name of an object. ok is false for any other object, such as the
// temporary file of an upload.
func parseSegmentName(name string) (s Segment, ok bool) {
	name = strings.TrimSuffix(name, encryptedSuffix)
	name, ok = strings.CutSuffix(name, compressedSuffix)
	if !ok {
		return Segment{}, false
	}
	_, err := fmt.Sscanf(name, segmentName, &s.First, &s.Last, &s.From, &s.Until, &s.recipients, &s.sum)
	return s, err == nil
}

// HasSegment reports whether a segment is still stored. Errors are those of the store, except objectstore.ErrNotFound.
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

// NewestRun returns the run at the end of sorted segments, as far as they are encrypted to the repository's recipients.
// ok is false if the last segment is not, or if there is none.
func (r Repository) NewestRun(segments []Segment) (run Run, ok bool) {
	recipients := recipientsSum(r.Keys.Recipients)
	n := len(segments)
	if n == 0 || segments[n-1].recipients != recipients {
		return Run{}, false
	}

	run = Run{First: segments[n-1].First, Last: segments[n-1].Last}
	for _, s := range slices.Backward(segments[:n-1]) {
		gap := s.Last+1 < run.First
		if gap || s.recipients != recipients {
			break
		}
		run.First = min(run.First, s.First)
	}
	return run, true
}

// Continues reports whether a run can be replayed on one of the backups, with the private key of any of the
// repository's recipients.
func (r Repository) Continues(backups []Manifest, run Run) bool {
	return slices.ContainsFunc(backups, func(m Manifest) bool {
		return m.Revision+1 >= run.First && m.readableBy(r.Keys.Recipients)
	})
}

// readableBy reports whether each of the recipients can read the backup. Without recipients it must not be encrypted.
func (m Manifest) readableBy(recipients []string) bool {
	if len(m.Recipients) == 0 {
		return true
	}
	for _, key := range recipients {
		if !slices.Contains(m.Recipients, key) {
			return false
		}
	}
	return len(recipients) > 0
}

// segmentVisitor receives the content of a segment. The events can be read only during the call.
type segmentVisitor func(h SegmentHeader, events iter.Seq2[kv.KeyValue, error]) error

// readSegment verifies a segment and passes its content to visit.
func (r Repository) readSegment(ctx context.Context, s Segment, visit segmentVisitor) error {
	stored, err := r.Store.Get(ctx, s.path)
	if err != nil {
		return err
	}
	defer stored.Close()

	if err := r.decodeSegment(s, stored, visit); err != nil {
		return fmt.Errorf("segment %s/%s: %w", r.Store, s.path, err)
	}
	return nil
}

// decodeSegment reads the whole object first, so that nothing of a damaged one is used.
func (r Repository) decodeSegment(s Segment, stored io.Reader, visit segmentVisitor) error {
	object, err := io.ReadAll(stored)
	if err != nil {
		return err
	}
	if shortSum(object) != s.sum {
		return fmt.Errorf("the object is damaged: restore to revision %d or earlier, or from a later backup", s.First-1)
	}

	return r.Keys.decode(s.path, bytes.NewReader(object), func(content io.Reader) error {
		in := bufio.NewReader(content)
		h, err := readSegmentHeader(in)
		if err != nil {
			return err
		}
		return visit(h, etcdfile.ReadEvents(in))
	})
}

// readSegmentHeader reads the two lines that precede the events.
func readSegmentHeader(in *bufio.Reader) (SegmentHeader, error) {
	magic, err := in.ReadString('\n')
	if err != nil {
		return SegmentHeader{}, err
	}
	line, err := in.ReadBytes('\n')
	if err != nil {
		return SegmentHeader{}, err
	}

	var h SegmentHeader
	err = json.Unmarshal(line, &h)
	if magic != segmentMagic || err != nil || !h.valid() {
		return SegmentHeader{}, errors.New("its format is unknown: use the version of Raftsman that wrote it")
	}
	return h, nil
}
