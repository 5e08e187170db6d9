package format

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/etcdfile"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/version"
)

const (
	deltaMagic  = "raftsman-archive 2\n"
	digestBytes = 8
	// MaxDeltaBytes bounds the size of a delta that is read. One is a few MiB, unless a single revision is larger.
	MaxDeltaBytes = 1 << 30
	// maxHeaderBytes bounds the size of its header after decompression.
	maxHeaderBytes = 32 << 20
)

// DeltaHeader is what a delta holds besides its events.
type DeltaHeader struct {
	// Cut is when the delta was put together. It gives the replacement of a damaged delta another name.
	Cut time.Time `json:"cut"`
	// HistorySum is the store's history sum before the first event.
	HistorySum uint64 `json:"historySum,string"`
	// Marks are in the order in which they were recorded. None has a revision after the delta's last one.
	Marks []Mark `json:"marks"`
	// Auth are users and roles, encoded by encodeAuth. The last ones apply at the end of the delta.
	Auth [][]byte `json:"auth"`
	// LeaseTTLs are the granted TTLs, in seconds, of the leases that the events name, unless they had already ended.
	LeaseTTLs map[int64]int64 `json:"leaseTTLs,omitempty"`
}

// valid reports whether the header has users and roles for its end and for each mark.
func (h DeltaHeader) valid() bool {
	lacksAuth := func(m Mark) bool { return m.Auth < 0 || m.Auth >= len(h.Auth) }
	return len(h.Auth) > 0 && !slices.ContainsFunc(h.Marks, lacksAuth)
}

// LastAuth returns the users and roles at the end of the delta.
func (h DeltaHeader) LastAuth() []byte { return h.Auth[len(h.Auth)-1] }

// Mark is the state at the beginning of a second. It has all writes that were acknowledged before that moment, and none
// that began more than MarkTolerance after it.
type Mark struct {
	// Time is in seconds since 1970, by the clock of a member.
	Time     int64 `json:"time"`
	Revision int64 `json:"revision"`
	// Auth is an index into DeltaHeader.Auth.
	Auth int `json:"auth"`
	// Repeated says that the member's clock was set back to before its earlier marks.
	Repeated bool `json:"repeated,omitempty"`
}

// MarkTolerance is the longest time that the linearizable read for a Mark may take. It usually takes a millisecond.
const MarkTolerance = 250 * time.Millisecond

// encodeAuth encodes users and roles for a delta, without the key for tokens. Errors come from auth.Restore.
func encodeAuth(s *auth.State) ([]byte, error) {
	s, err := WithTokenKey(s, s.Revision()-1, "none") // auth.Restore adds 1
	if err != nil {
		return nil, err
	}
	return s.AppendTo(nil), nil
}

// DecodeAuth is the reverse of encodeAuth.
func DecodeAuth(encoded []byte) (*auth.State, error) {
	s, ok := auth.DecodeState(encoded)
	if !ok {
		return nil, errors.New("the users and roles in the archive cannot be decoded")
	}
	return s, nil
}

// WithTokenKey returns the same users and roles with another key for tokens, if authentication is enabled.
func WithTokenKey(s *auth.State, revision uint64, key string) (*auth.State, error) {
	if !s.Enabled() {
		key = ""
	}
	return auth.Restore(revision, key, s.Users(), s.Roles())
}

// chainer computes the digests of consecutive revisions from their events.
type chainer struct {
	revision kv.Revision
	sum      uint64
	// completed has the digests of the revisions before the current one, in their stored form.
	completed []byte
	hasEvents bool
}

// add returns an error that matches kv.ErrMalformed unless the event has the current revision or the next one.
func (c *chainer) add(event *kv.KeyValue) error {
	sameRevision := c.hasEvents && event.ModRevision == c.revision
	if !sameRevision && event.ModRevision != c.revision+1 {
		return fmt.Errorf("an event of revision %d follows revision %d: %w",
			event.ModRevision, c.revision, kv.ErrMalformed)
	}

	if !sameRevision {
		c.completed = c.digests()
	}
	c.revision = event.ModRevision
	c.sum += mvcc.EventSum(event)
	c.hasEvents = true
	return nil
}

func (c *chainer) position() Position { return PositionAt(c.revision, c.sum) }

// digests returns the digests of all revisions with events.
func (c *chainer) digests() []byte {
	if !c.hasEvents {
		return nil
	}
	return binary.BigEndian.AppendUint64(c.completed, uint64(c.position().Digest))
}

// Draft is a delta that is not stored yet.
type Draft struct {
	version version.Version
	start   Position
	header  DeltaHeader
	chain   chainer
	// frames are the first events, compressed. events are the others.
	frames     [][]byte
	events     bytes.Buffer
	eventBytes int
	// authVersion is the version of the last users and roles in the header, and authBytes the size of all.
	authVersion uint64
	authBytes   int
}

// NewDraft returns an empty delta that begins after a revision, at which the store had a history sum. v is the
// cluster version.
func NewDraft(v version.Version, after kv.Revision, historySum uint64, now time.Time) *Draft {
	return &Draft{
		version: v,
		start:   PositionAt(after, historySum),
		header:  DeltaHeader{Cut: now.UTC(), HistorySum: historySum, LeaseTTLs: map[int64]int64{}},
		chain:   chainer{revision: after, sum: historySum},
	}
}

// AddEvent adds the next event. The error matches kv.ErrMalformed if a revision is missing before it.
func (d *Draft) AddEvent(event kv.KeyValue) error {
	if err := d.chain.add(&event); err != nil {
		return err
	}
	if d.events.Len() >= frameBytes {
		if err := d.compressEvents(); err != nil {
			return err
		}
	}

	before := d.events.Len()
	err := etcdfile.WriteEvent(&d.events, event)
	d.eventBytes += d.events.Len() - before
	return err
}

// frameBytes is the size from which a draft compresses its events. Only a large revision reaches it.
const frameBytes = 5 << 20

// compressEvents moves the events into a frame.
func (d *Draft) compressEvents() error {
	var frame bytes.Buffer
	err := compress(&frame, func(out io.Writer) error {
		_, err := d.events.WriteTo(out)
		return err
	})
	d.frames = append(d.frames, bytes.Clone(frame.Bytes()))
	return err
}

// CompressedBytes returns the size of the events that are already compressed: all but the last few MiB.
func (d *Draft) CompressedBytes() (n int) {
	for _, frame := range d.frames {
		n += len(frame)
	}
	return n
}

// AddLease records the TTL of a lease that an event names.
func (d *Draft) AddLease(l kv.Lease) { d.header.LeaseTTLs[l.ID] = l.TTL }

// AddMark adds a mark with its users and roles. It leaves the mark out if the header has no room for further ones.
// Errors come from SetAuth.
func (d *Draft) AddMark(m Mark, users *auth.State) error {
	if users.Version() != d.authVersion && d.authBytes > maxHeaderBytes/4 {
		return nil
	}
	if err := d.SetAuth(users); err != nil {
		return err
	}

	m.Auth = len(d.header.Auth) - 1
	d.header.Marks = append(d.header.Marks, m)
	return nil
}

// SetAuth sets the users and roles at the end of the delta. Errors come from auth.Restore.
func (d *Draft) SetAuth(users *auth.State) error {
	if users.Version() == d.authVersion {
		return nil
	}
	encoded, err := encodeAuth(users)
	if err != nil {
		return err
	}

	d.header.Auth = append(d.header.Auth, encoded)
	d.authVersion = users.Version()
	d.authBytes += len(encoded)
	return nil
}

// End returns the revision after the last event, and the history sum there.
func (d *Draft) End() (kv.Revision, uint64) { return d.chain.revision, d.chain.sum }

// EventBytes returns the size of the events without compression.
func (d *Draft) EventBytes() int { return d.eventBytes }

// AuthVersion returns the version of the users and roles at the end of the delta.
func (d *Draft) AuthVersion() uint64 { return d.authVersion }

// EncodeDelta returns the description and the stored form of a draft in a branch of a cluster. previous is the
// delta that it continues, or nil. It returns an error if a recipient is invalid.
func (k Keys) EncodeDelta(cluster string, branch int, previous *Delta, d *Draft) (Delta, []byte, error) {
	object, err := k.encodeDraft(d)
	if err != nil {
		return Delta{}, nil, err
	}

	s := Delta{
		Version:       d.version,
		Branch:        branch,
		Start:         d.start,
		End:           d.chain.position(),
		AuthVersion:   d.authVersion,
		RecipientsSum: RecipientsSum(k.Recipients),
		EventBytes:    uint32(min(int64(d.eventBytes), math.MaxUint32)),
		Bytes:         uint32(len(object)),
		sum:           deltaSum(object),
	}
	s.From, s.Until = timesOf(d.header.Marks)
	if previous != nil {
		s.Previous = previous.ID()
	}
	if s.Path, err = k.deltaPath(cluster, s); err != nil {
		return Delta{}, nil, err
	}

	return s, object, nil
}

// timesOf returns the earliest and the latest time of marks. They are not sorted if the clock was set back.
func timesOf(marks []Mark) (from, until int64) {
	for i, m := range marks {
		if i == 0 || m.Time < from {
			from = m.Time
		}
		until = max(until, m.Time)
	}
	return from, until
}

func (k Keys) encodeDraft(d *Draft) ([]byte, error) {
	object := bytes.NewBufferString(deltaMagic)
	object.Write(d.chain.digests())
	object.Grow(d.CompressedBytes() + d.CompressedBytes()/8) // the rest usually fits too

	writeHeader := func(out io.Writer) error { return json.NewEncoder(out).Encode(d.header) }
	writeEvents := func(out io.Writer) error {
		_, err := out.Write(d.events.Bytes())
		return err
	}

	err := k.encrypt(object, func(out io.Writer) error {
		if len(d.frames) == 0 {
			return compress(out, func(out io.Writer) error { return errors.Join(writeHeader(out), writeEvents(out)) })
		}

		// Consecutive frames are one stream of zstd.
		if err := compress(out, writeHeader); err != nil {
			return err
		}
		for _, frame := range d.frames {
			if _, err := out.Write(frame); err != nil {
				return err
			}
		}
		return compress(out, writeEvents)
	})
	return object.Bytes(), err
}

func deltaSum(object []byte) [16]byte {
	sum := sha256.Sum256(object)
	return [16]byte(sum[:])
}

// FetchedDelta is a delta in memory whose checksum is right.
type FetchedDelta struct {
	Delta
	digests []byte
	// body is compressed, and perhaps encrypted.
	body []byte
}

// SplitDelta checks the object of a delta, and finds its parts. The error is ErrDamaged.
func SplitDelta(s Delta, object []byte) (FetchedDelta, error) {
	rest, hasMagic := bytes.CutPrefix(object, []byte(deltaMagic))
	revisions := s.End.Revision - s.Start.Revision
	if deltaSum(object) != s.sum || !hasMagic || revisions > int64(len(rest)/digestBytes) {
		return FetchedDelta{}, ErrDamaged
	}
	return FetchedDelta{Delta: s, digests: rest[:revisions*digestBytes], body: rest[revisions*digestBytes:]}, nil
}

// PositionAt returns the position at a revision that the delta covers.
func (f FetchedDelta) PositionAt(revision int64) Position {
	if revision == f.Start.Revision {
		return f.Start
	}
	offset := (revision - f.Start.Revision - 1) * digestBytes
	return Position{Revision: revision, Digest: Digest(binary.BigEndian.Uint64(f.digests[offset:]))}
}

// DeltaVisitor receives the content of a delta. The events can be read only during the call. They end with an error
// unless they lead exactly from the delta's start to its end.
type DeltaVisitor func(h DeltaHeader, events iter.Seq2[kv.KeyValue, error]) error

// OpenDelta decrypts and decompresses a delta, and passes its content to visit.
func (k Keys) OpenDelta(f FetchedDelta, visit DeltaVisitor) error {
	form := encoding{encrypted: strings.HasSuffix(f.Path, encryptedSuffix), compressed: true}
	return k.decode(form, bytes.NewReader(f.body), func(content io.Reader) error {
		in := bufio.NewReader(content)
		h, err := readDeltaHeader(in)
		if err != nil {
			return err
		}
		return visit(h, f.checked(h, etcdfile.ReadEvents(in)))
	})
}

// checked passes on the events of the delta, and compares them with the positions that the delta names.
func (f FetchedDelta) checked(h DeltaHeader, events iter.Seq2[kv.KeyValue, error]) iter.Seq2[kv.KeyValue, error] {
	return func(yield func(kv.KeyValue, error) bool) {
		chain := chainer{revision: kv.Revision(f.Start.Revision), sum: h.HistorySum}
		startsRight := chain.position() == f.Start

		for event, err := range events {
			if err == nil {
				err = chain.add(&event)
			}
			if !yield(event, err) || err != nil {
				return
			}
		}

		complete := startsRight && chain.position() == f.End && bytes.Equal(chain.digests(), f.digests)
		if !complete {
			yield(kv.KeyValue{}, fmt.Errorf("its events do not lead from revision %d to the state of revision %d: %w",
				f.Start.Revision, f.End.Revision, kv.ErrMalformed))
		}
	}
}

// readDeltaHeader reads the line that precedes the events.
func readDeltaHeader(in *bufio.Reader) (DeltaHeader, error) {
	line, err := readLine(in, maxHeaderBytes)
	if err != nil {
		return DeltaHeader{}, err
	}

	var h DeltaHeader
	if err := json.Unmarshal(line, &h); err != nil || !h.valid() {
		return DeltaHeader{}, errors.New("its header cannot be decoded")
	}
	return h, nil
}

// readLine reads a line. The error matches ErrDamaged if that is longer than a limit.
func readLine(in *bufio.Reader, maxBytes int) (line []byte, _ error) {
	for len(line) <= maxBytes {
		part, err := in.ReadSlice('\n')
		line = append(line, part...)
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
	return nil, fmt.Errorf("%w: its header is too long", ErrDamaged)
}
