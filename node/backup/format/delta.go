package format

import (
	"bufio"
	"bytes"
	"cmp"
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
	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
	"raftsman.dev/node/store/kv"
	"raftsman.dev/node/store/mvcc"
	"raftsman.dev/node/version"
)

// This file writes and reads the content of a delta, and delta_name.go handles its name. The content has three parts:
//
//	magic    "raftsman-archive 2\n"
//	digests  8 bytes for each revision, which identify the history up to that revision (see Digest)
//	body     DeltaHeader as one line of JSON, then the events; compressed, and optionally encrypted
//
// The store's history sum is the sum of the hashes of all events so far. A digest is a one-way hash of that sum, and a
// Position is a revision together with its digest.
//
// To write a delta, fill a Draft and pass it to Keys.EncodeDelta. To read a delta, verify its checksum with SplitDelta,
// and then decode the body with Keys.OpenDelta.

const (
	deltaMagic  = "raftsman-archive 2\n"
	digestBytes = 8
	// MaxDeltaBytes is the largest delta that a reader accepts. A delta is normally a few MiB, unless a single revision
	// is larger.
	MaxDeltaBytes = 1 << 30
	// maxHeaderBytes is the largest uncompressed header that a reader accepts.
	maxHeaderBytes = 32 << 20
)

// DeltaHeader holds the data that a restore needs in addition to the events: timestamps, users and roles, and lease
// TTLs.
type DeltaHeader struct {
	// Cut is the time at which the delta was created. It changes the checksum, so a delta that replaces a damaged delta
	// gets a different name.
	Cut time.Time `json:"cut"`
	// HistorySum is the store's history sum (the sum of the hashes of all earlier events) before the first event.
	HistorySum uint64 `json:"historySum,string"`
	// Marks are in the order in which they were recorded. No mark refers to a revision after the end of the delta.
	Marks []Mark `json:"marks"`
	// Auth holds successive versions of the users and roles, each encoded by encodeAuth. The last element is the
	// version at the end of the delta.
	Auth [][]byte `json:"auth"`
	// LeaseTTLs maps the ID of each lease that the events use to its granted TTL in seconds. It omits leases that had
	// already ended when the delta was created.
	LeaseTTLs map[int64]int64 `json:"leaseTTLs,omitempty"`

	// The remaining fields are for standbys, and are written from version.Standbys on.

	// Compacted is the revision at which the history was compacted, or the delta's last revision if that is lower.
	Compacted int64 `json:"compacted,omitempty"`
	// IntervalMillis is the writer's archive interval, from which a reader knows when the next delta is overdue.
	IntervalMillis int64 `json:"intervalMillis,omitempty"`
	// FinalLeases is set in the last delta of a cluster that has stopped serving for a switchover. It lists all leases,
	// as a sequence of the lists that command.AppendLeases writes.
	FinalLeases []byte `json:"finalLeases,omitempty"`
}

// valid reports whether Auth is not empty, and every mark refers to an element of Auth.
func (h DeltaHeader) valid() bool {
	lacksAuth := func(m Mark) bool { return m.Auth < 0 || m.Auth >= len(h.Auth) }
	return len(h.Auth) > 0 && !slices.ContainsFunc(h.Marks, lacksAuth)
}

// LastAuth returns the encoded users and roles at the end of the delta.
func (h DeltaHeader) LastAuth() []byte { return h.Auth[len(h.Auth)-1] }

// Interval returns IntervalMillis as a duration.
func (h DeltaHeader) Interval() time.Duration {
	return time.Duration(h.IntervalMillis) * time.Millisecond
}

// EndsWith reports whether the delta ends with the users and roles in s, and with their version.
func (h DeltaHeader) EndsWith(s *auth.State) bool {
	encoded, err := encodeAuth(s)
	return err == nil && bytes.Equal(encoded, h.LastAuth())
}

// DecodeFinalLeases decodes FinalLeases. The error wraps ErrDamaged, also if the header has no such list.
func (h DeltaHeader) DecodeFinalLeases() ([]kv.Lease, error) {
	d := codec.NewDecoder(h.FinalLeases)
	leases := command.DecodeLeases(&d)
	for d.Len() > 0 && !d.Failed() {
		leases = append(leases, command.DecodeLeases(&d)...)
	}

	if d.Failed() {
		return nil, fmt.Errorf("%w: the last delta lacks the list of leases", ErrDamaged)
	}
	return leases, nil
}

// HistorySumAt reads all of the delta's events, and returns the history sum at a revision that the delta covers.
func (h DeltaHeader) HistorySumAt(revision kv.Revision, events iter.Seq2[kv.KeyValue, error]) (uint64, error) {
	sum := h.HistorySum
	for event, err := range events {
		if err != nil {
			return 0, err
		}
		if event.ModRevision <= revision {
			sum += mvcc.EventSum(&event)
		}
	}
	return sum, nil
}

// TimeOf returns the Unix time of the second in which a revision of the delta was written, or 0 if the marks do not
// show it. A mark includes the revisions of the second before it, but an earlier mark must exclude them too.
func (h DeltaHeader) TimeOf(revision kv.Revision) int64 {
	i, _ := slices.BinarySearchFunc(h.Marks, int64(revision), func(m Mark, r int64) int {
		return cmp.Compare(m.Revision, r)
	})
	switch {
	case len(h.Marks) == 0:
		return 0
	case i == len(h.Marks) && h.Cut.Unix() == h.Marks[i-1].Time:
		return h.Marks[i-1].Time
	case i == len(h.Marks), i > 0 && h.Marks[i-1].Time != h.Marks[i].Time-1:
		return 0
	}
	return h.Marks[i].Time - 1
}

// Mark records which revision was current at the start of a given second, so that a restore can convert a time to a
// revision. The revision includes all writes that were acknowledged before that moment. It includes no write that
// started more than MarkTolerance after that moment.
type Mark struct {
	// Time is a Unix time in seconds, according to the clock of the member that recorded the mark.
	Time     int64 `json:"time"`
	Revision int64 `json:"revision"`
	// Auth is the index in DeltaHeader.Auth of the users and roles at that time.
	Auth int `json:"auth"`
	// Repeated is set if the member had already marked this second or a later second, because its clock was set back.
	Repeated bool `json:"repeated,omitempty"`
}

// MarkTolerance is the time limit for the linearizable read that determines a mark's revision. The read usually takes a
// millisecond.
const MarkTolerance = 250 * time.Millisecond

// encodeAuth encodes users and roles for a delta. It replaces the secret key that signs tokens with a placeholder.
func encodeAuth(s *auth.State) ([]byte, error) {
	s, err := WithTokenKey(s, s.Revision()-1, "none") // auth.Restore adds 1 to the revision
	if err != nil {
		return nil, err
	}
	return s.AppendTo(nil), nil
}

// DecodeAuth decodes an element of DeltaHeader.Auth.
func DecodeAuth(encoded []byte) (*auth.State, error) {
	s, ok := auth.DecodeState(encoded)
	if !ok {
		return nil, errors.New("the users and roles in the archive cannot be decoded")
	}
	return s, nil
}

// WithTokenKey returns a copy of the users and roles in s that signs tokens with key. The key is ignored if
// authentication is disabled. revision is passed to auth.Restore.
func WithTokenKey(s *auth.State, revision uint64, key string) (*auth.State, error) {
	if !s.Enabled() {
		key = ""
	}
	return auth.Restore(revision, key, s.Users(), s.Roles())
}

// digestChain computes the digest at each revision from a sequence of events. The writer stores these digests in the
// delta, and the reader computes them again to verify the events.
//
// A revision can have several events, so its digest is final only when the next revision begins. For example, after the
// events a@5, b@5 and c@6, completed holds the digest at revision 5, while revision and sum describe revision 6.
type digestChain struct {
	// revision and sum are the revision and the history sum after the last event.
	revision kv.Revision
	sum      uint64
	// completed holds the encoded digests of the earlier revisions.
	completed []byte
	hasEvents bool
}

// add adds the next event. The error wraps kv.ErrMalformed unless the event belongs to the current revision or to the
// next revision.
func (c *digestChain) add(event *kv.KeyValue) error {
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

// position returns the position after the last event.
func (c *digestChain) position() Position { return PositionAt(c.revision, c.sum) }

// digests returns the encoded digests of all revisions that were added, including the current revision.
func (c *digestChain) digests() []byte {
	if !c.hasEvents {
		return nil
	}
	return binary.BigEndian.AppendUint64(c.completed, uint64(c.position().Digest))
}

// Draft is a delta under construction.
//
// A draft normally buffers its events uncompressed until it is encoded. However, a revision is never split between
// deltas, so a draft can grow very large. To limit its memory, the draft compresses the buffer into a zstd frame
// whenever the buffer reaches frameBytes.
type Draft struct {
	version version.Version
	start   Position
	header  DeltaHeader
	chain   digestChain
	// frames holds the events that are already compressed, and events buffers the events that follow them. eventBytes
	// is the uncompressed size of all events.
	frames     [][]byte
	events     bytes.Buffer
	eventBytes int
	// authVersion is the version of the last element of header.Auth, and authBytes is the total size of header.Auth.
	authVersion uint64
	authBytes   int
}

// NewDraft returns an empty draft whose first event will follow the revision after. historySum is the store's history
// sum at that revision, and v is the cluster version.
func NewDraft(v version.Version, after kv.Revision, historySum uint64, now time.Time) *Draft {
	return &Draft{
		version: v,
		start:   PositionAt(after, historySum),
		header:  DeltaHeader{Cut: now.UTC(), HistorySum: historySum, LeaseTTLs: map[int64]int64{}},
		chain:   digestChain{revision: after, sum: historySum},
	}
}

// AddEvent appends the next event. The error wraps kv.ErrMalformed if the event skips a revision or is out of order.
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

// frameBytes is the buffer size at which a draft compresses its events. Only a very large revision reaches this size.
const frameBytes = 5 << 20

// compressEvents compresses the buffered events into a new frame, and empties the buffer.
func (d *Draft) compressEvents() error {
	var frame bytes.Buffer
	err := compress(&frame, func(out io.Writer) error {
		_, err := d.events.WriteTo(out)
		return err
	})
	d.frames = append(d.frames, bytes.Clone(frame.Bytes()))
	return err
}

// CompressedBytes returns the total size of the compressed frames. It excludes the last few MiB of events, which are
// still buffered.
func (d *Draft) CompressedBytes() (n int) {
	for _, frame := range d.frames {
		n += len(frame)
	}
	return n
}

// AddLease records the TTL of a lease that one of the events uses.
func (d *Draft) AddLease(l kv.Lease) { d.header.LeaseTTLs[l.ID] = l.TTL }

// SetCompacted records the revision at which the history is compacted. Call it after the last event.
func (d *Draft) SetCompacted(revision kv.Revision) {
	if d.version >= version.Standbys {
		d.header.Compacted = int64(max(min(revision, d.chain.revision), 0))
	}
}

// SetInterval records the writer's archive interval.
func (d *Draft) SetInterval(interval time.Duration) {
	if d.version >= version.Standbys {
		d.header.IntervalMillis = interval.Milliseconds()
	}
}

// SetFinalLeases makes the delta the last one before a switchover.
func (d *Draft) SetFinalLeases(leases []kv.Lease) {
	const listLeases = 1 << 16
	d.header.FinalLeases = command.AppendLeases(nil, nil) // so that the field is present without leases
	for part := range slices.Chunk(leases, listLeases) {
		d.header.FinalLeases = command.AppendLeases(d.header.FinalLeases, part)
	}
}

// AddMark appends a mark, together with the users and roles at the time of the mark.
//
// Every version of the users and roles is stored in the header, which must stay small enough to be read. Once these
// versions exceed a quarter of maxHeaderBytes, a mark that would add another version is therefore dropped without an
// error.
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

// SetAuth records the users and roles at the end of the delta, unless this version is already the last element of the
// header.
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

// End returns the revision and the history sum after the last event.
func (d *Draft) End() (kv.Revision, uint64) { return d.chain.revision, d.chain.sum }

// EventBytes returns the uncompressed size of the events.
func (d *Draft) EventBytes() int { return d.eventBytes }

// AuthVersion returns the version of the users and roles at the end of the delta.
func (d *Draft) AuthVersion() uint64 { return d.authVersion }

// EncodeDelta encodes the draft for the given cluster and branch, and returns the delta's metadata and content.
// previous is the delta that the draft continues, or nil. EncodeDelta returns an error if a recipient is invalid.
func (k Keys) EncodeDelta(cluster string, branch int, previous *Delta, draft *Draft) (Delta, []byte, error) {
	object, err := k.encodeDraft(draft)
	if err != nil {
		return Delta{}, nil, err
	}

	delta := Delta{
		Version:       draft.version,
		Branch:        branch,
		Start:         draft.start,
		End:           draft.chain.position(),
		AuthVersion:   draft.authVersion,
		RecipientsSum: RecipientsSum(k.Recipients),
		EventBytes:    uint32(min(int64(draft.eventBytes), math.MaxUint32)),
		Bytes:         uint32(len(object)),
		sum:           deltaSum(object),
	}
	delta.From, delta.Until = markTimeRange(draft.header.Marks)
	if previous != nil {
		delta.Previous = previous.ID()
	}
	if delta.Path, err = k.deltaPath(cluster, delta); err != nil {
		return Delta{}, nil, err
	}

	return delta, object, nil
}

// markTimeRange returns the earliest and the latest time of the marks. The marks are not sorted by time if the clock
// was set back.
func markTimeRange(marks []Mark) (from, until int64) {
	for i, m := range marks {
		if i == 0 || m.Time < from {
			from = m.Time
		}
		until = max(until, m.Time)
	}
	return from, until
}

// encodeDraft returns the content of a delta: the magic string, the digests and the body.
func (k Keys) encodeDraft(draft *Draft) ([]byte, error) {
	object := bytes.NewBufferString(deltaMagic)
	object.Write(draft.chain.digests())
	compressed := draft.CompressedBytes()
	object.Grow(compressed + compressed/8) // the extra eighth is for the header and the buffer

	writeHeader := func(out io.Writer) error { return json.NewEncoder(out).Encode(draft.header) }
	writeEvents := func(out io.Writer) error {
		_, err := out.Write(draft.events.Bytes())
		return err
	}

	err := k.encrypt(object, func(out io.Writer) error {
		if len(draft.frames) == 0 {
			return compress(out, func(out io.Writer) error { return errors.Join(writeHeader(out), writeEvents(out)) })
		}

		// Concatenated zstd frames form one valid stream, so the existing frames are copied unchanged.
		if err := compress(out, writeHeader); err != nil {
			return err
		}
		for _, frame := range draft.frames {
			if _, err := out.Write(frame); err != nil {
				return err
			}
		}
		return compress(out, writeEvents)
	})
	return object.Bytes(), err
}

// deltaSum returns the checksum that is stored in a delta's name: the first 16 bytes of the object's SHA-256.
func deltaSum(object []byte) [16]byte {
	sum := sha256.Sum256(object)
	return [16]byte(sum[:])
}

// FetchedDelta is a downloaded delta whose checksum has been verified.
type FetchedDelta struct {
	Delta
	// digests holds the digest at each revision after Start, up to and including End.
	digests []byte
	// body is still compressed, and possibly encrypted.
	body []byte
}

// SplitDelta verifies a downloaded object against the checksum in the delta's name, and splits it into the digests and
// the body. The error is ErrDamaged or ErrUnknownFormat.
func SplitDelta(delta Delta, object []byte) (FetchedDelta, error) {
	if deltaSum(object) != delta.sum {
		return FetchedDelta{}, ErrDamaged
	}
	rest, hasMagic := bytes.CutPrefix(object, []byte(deltaMagic))
	if !hasMagic {
		return FetchedDelta{}, ErrUnknownFormat
	}

	revisions := delta.End.Revision - delta.Start.Revision
	if revisions > int64(len(rest)/digestBytes) {
		return FetchedDelta{}, ErrDamaged
	}
	return FetchedDelta{Delta: delta, digests: rest[:revisions*digestBytes], body: rest[revisions*digestBytes:]}, nil
}

// PositionAt returns the position at the given revision, which the delta must cover.
func (f FetchedDelta) PositionAt(revision int64) Position {
	if revision == f.Start.Revision {
		return f.Start
	}
	offset := (revision - f.Start.Revision - 1) * digestBytes
	return Position{Revision: revision, Digest: Digest(binary.BigEndian.Uint64(f.digests[offset:]))}
}

// DeltaVisitor receives the header and the events of a delta. The events are only valid during the call. The sequence
// ends with an error unless the events lead exactly from the delta's start position to its end position.
type DeltaVisitor func(h DeltaHeader, events iter.Seq2[kv.KeyValue, error]) error

// OpenDelta decrypts and decompresses the delta, and passes its content to visit.
func (k Keys) OpenDelta(f FetchedDelta, visit DeltaVisitor) error {
	form := encoding{encrypted: strings.HasSuffix(f.Path, encryptedSuffix), compressed: true}
	return k.decode(form, bytes.NewReader(f.body), func(content io.Reader) error {
		in := bufio.NewReader(content)
		h, err := readDeltaHeader(in)
		if err != nil {
			return err
		}
		return visit(h, f.verifiedEvents(h, etcdfile.ReadEvents(in)))
	})
}

// verifiedEvents wraps events in an iterator that recomputes the digests. After the last event, the iterator yields an
// error if the result differs from the positions in the delta's name, or from the stored digests.
func (f FetchedDelta) verifiedEvents(
	h DeltaHeader, events iter.Seq2[kv.KeyValue, error],
) iter.Seq2[kv.KeyValue, error] {
	return func(yield func(kv.KeyValue, error) bool) {
		chain := digestChain{revision: kv.Revision(f.Start.Revision), sum: h.HistorySum}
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

// readDeltaHeader reads and decodes the line of JSON that precedes the events.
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

// readLine reads one line. The error wraps ErrDamaged if the line does not end within maxBytes.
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
