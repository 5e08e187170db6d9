package kv

import (
	"encoding/binary"
	"fmt"

	"raftsman.dev/node/raft/codec"
	"raftsman.dev/node/store/engine"
	"raftsman.dev/node/version"
)

// The store records the second in which each revision was written, so that a user can undo a mistake by its time. The
// time is part of the command (command.Command.Time), so all members record the same times, even when they replay the
// log, and a time costs no log entry of its own.
//
// Consecutive revisions with the same time form a span. The newest span is still growing, and its time is in the
// applied row. Each earlier span has a row, whose key is the span's last revision, so one seek finds any revision's
// time:
//
//	revision   1   2    3    4    5    6
//	time       0   100  100  100  107  107     0 means unknown
//	row        t1            t4        applied row
//
// Garbage collection drops a span together with the events of its last revision.

// LateSeconds is how far a command's time may be behind the newest time and still count as that time. Commands reach
// the log slightly out of order, and one may wait for a leader until its request times out after 7 s. A larger step
// back is recorded as it is. Otherwise a clock that was once a year ahead would stop the store's time for a year.
const LateSeconds = 10

// timeSpanWork is the work of reading a span, in the units of command.KeyWork.
const timeSpanWork = 1

// timeSpan is a sequence of revisions with the same time. It begins after the previous span.
type timeSpan struct {
	last Revision
	time int64
}

func rowTime(last Revision) []byte {
	return binary.BigEndian.AppendUint64([]byte{prefixTime}, uint64(last))
}

func (s timeSpan) row() (key, value []byte) {
	return rowTime(s.last), binary.AppendVarint(nil, s.time)
}

func decodeTimeSpan(key, value []byte) (timeSpan, error) {
	d := codec.NewDecoder(value)
	time := d.Varint()
	if len(key) != 9 || !d.Done() {
		return timeSpan{}, fmt.Errorf("time row %x: %w", key, ErrCorrupt)
	}
	return timeSpan{last: Revision(binary.BigEndian.Uint64(key[1:])), time: time}, nil
}

// recordTime records the time of the revisions after before, which a command has just written. Before
// version.ConfirmedTimes, the revisions of a command without a time extend the newest span.
func (b *batch) recordTime(before Revision, time int64) {
	isLate := b.meta.time-LateSeconds <= time && time <= b.meta.time
	isIgnored := b.meta.version < version.RevisionTimes || (time == 0 && b.meta.version < version.ConfirmedTimes)
	if isLate || isIgnored {
		return
	}

	ended := timeSpan{last: before, time: b.meta.time}
	b.timeSpans = append(b.timeSpans, ended)
	b.meta.time = time

	key, value := ended.row()
	b.meta.hashRow(&b.buf, key, value)
}

// dropTimeSpans deletes the rows of the spans whose last revision is at least from, and below to.
func dropTimeSpans(r engine.Reader, rows *engine.Writer, from, to Revision) error {
	if from >= to {
		return nil
	}
	return engine.EachRow(r.NewIter, "the times of revisions", rowTime(from), rowTime(to), func(key, _ []byte) error {
		rows.Delete(key)
		return nil
	})
}

// eachTimeSpan calls f for the span that contains the revision from and for all later spans, until f returns false.
func (v *View) eachTimeSpan(from Revision, f func(timeSpan) bool) error {
	visit := func(key, value []byte) error {
		span, err := decodeTimeSpan(key, value)
		switch {
		case err != nil:
			return err
		case !f(span):
			return engine.ErrStop
		}
		return v.AddWork(timeSpanWork)
	}

	err := engine.EachRow(v.Rows().NewIter, "the times of revisions", rowTime(from), []byte{prefixTime + 1}, visit)
	if err == nil {
		f(timeSpan{last: v.meta.Revision, time: v.meta.time})
	}
	return engine.WithoutStop(err)
}

// TimesOf returns the Unix times at which the revisions were written. A time is 0 if it was not recorded, or if the
// view cannot be read at that revision. Ascending revisions of one span take a single lookup.
func (v *View) TimesOf(revisions []Revision) ([]int64, error) {
	times := make([]int64, len(revisions))
	var span timeSpan
	var from Revision // span is known to contain the revisions from here on

	for i, revision := range revisions {
		if revision < max(v.Compacted(), 1) || revision > v.Revision() {
			continue
		}

		if revision < from || revision > span.last {
			from = revision
			err := v.eachTimeSpan(revision, func(s timeSpan) bool {
				span = s
				return false
			})
			if err != nil {
				return nil, err
			}
		}
		times[i] = span.time
	}
	return times, nil
}
