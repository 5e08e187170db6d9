package kv

// This file converts a time to a revision. The recorded times (times.go) usually increase, and the answer is then
// plain. However, release 0.3.0 took each time from one member's clock, a single member still does, and a member
// records no time if it cannot confirm its clock. Such revisions put the seconds around them in doubt:
//
//	times of the spans   seconds in doubt   why
//	100, unknown, 130    101 to 140         the second write can have happened anywhere in between (see below for 140)
//	100, 2999, 130       101 to 130         a time in the future counts as unknown
//	30, 100, 41, 130     31 to 130          either 100 is too late, or 41 is too early
//	100, 161, 104, 170   101 to 170         the same; until 161 has passed, only 101 to 104
//
// A clock that is wrong without such a trace cannot be detected.

// implausibleAge is how far a time may precede the oldest time in the history before it counts as unknown. Otherwise
// one write that is dated 1970 would put the whole history in doubt.
const implausibleAge = 24 * 60 * 60

// TimeBoundary divides the history at a time.
type TimeBoundary struct {
	// Last is the newest revision that was written before that time. It may be compacted, or have no time if it
	// precedes all revisions that have one.
	Last Revision
	// InDoubt is 0 if Last is certain. Otherwise the boundary may be anywhere from Last to this later revision.
	InDoubt Revision
}

// RevisionBefore returns the boundary at a Unix time. now is the current time. RevisionBefore reads all spans, of which
// there is at most one for each second of the history while the clocks agree.
//
// The next revision with a time bounds the time of a revision without one. A command can wait for LateSeconds after it
// got its time, so that much is added. The bound is too early for a command that has waited longer, and it is not
// checked at the start of the history, which usually has no times because it precedes a restore or an upgrade.
func (v *View) RevisionBefore(time, now int64) (TimeBoundary, error) {
	first := max(v.Compacted(), 1)
	s := boundarySearch{time: time, now: now, first: first}
	s.Last = first - 1

	err := v.eachTimeSpan(first, func(span timeSpan) bool {
		s.add(span)
		return true
	})
	return s.TimeBoundary, err
}

// boundarySearch finds the boundary at time in one pass over the spans. A span is "in order" if its time is plausible,
// and no earlier span has a later plausible time.
type boundarySearch struct {
	TimeBoundary
	time, now int64
	first     Revision

	// oldest and newest are the times of the first and the last span that is in order, and following is the time of the
	// first such span that is not before time. Each is 0 until there is such a span.
	oldest, newest, following int64
	// margin is how far a span must precede time to end the current doubt.
	margin int64
}

func (s *boundarySearch) add(span timeSpan) {
	isFirst := s.Last < s.first && s.InDoubt == 0 && s.newest == 0
	isPlausible := span.time != 0 && span.time <= s.now+LateSeconds && span.time >= s.oldest-implausibleAge

	switch {
	case span.time == 0 && isFirst:
		s.Last = span.last
	case !isPlausible || span.time < s.newest:
		s.addOutOfOrder(span, isPlausible)
	default:
		s.addInOrder(span)
	}
}

func (s *boundarySearch) addOutOfOrder(span timeSpan, isPlausible bool) {
	// Once a span has reached the time, only a step back to before that span can call it into question.
	if s.following == 0 || (isPlausible && span.time < s.following) {
		s.InDoubt = span.last
	}
	if span.time == 0 {
		s.margin = LateSeconds
	}
}

func (s *boundarySearch) addInOrder(span timeSpan) {
	s.newest = span.time
	if s.oldest == 0 {
		s.oldest = span.time
	}

	switch {
	case span.time+s.margin < s.time:
		s.TimeBoundary = TimeBoundary{Last: span.last}
		s.margin = 0
	case span.time < s.time:
		s.InDoubt = span.last
	case s.following == 0:
		s.following = span.time
	}
}
