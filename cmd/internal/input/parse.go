package input

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// daysOrWeeks matches the parts of a duration whose units Go does not have.
var daysOrWeeks = regexp.MustCompile(`[0-9.]+[dw]`)

// inHours converts a match of daysOrWeeks to hours. It leaves an invalid number for time.ParseDuration to reject.
func inHours(part string) string {
	days, err := strconv.ParseFloat(part[:len(part)-1], 64)
	if err != nil {
		return part
	}

	if strings.HasSuffix(part, "w") {
		days *= 7
	}
	return strconv.FormatFloat(days*24, 'f', -1, 64) + "h"
}

// ParseDuration parses a duration in Go's syntax, with the additional units d (24 hours) and w (7 days). The error
// lists the units.
func ParseDuration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(daysOrWeeks.ReplaceAllStringFunc(strings.TrimSpace(text), inHours))
	if err != nil {
		return 0, errors.New("specify a duration with the units ms, s, m, h, d or w, such as 90s, 1h30m or 7d")
	}
	return d, nil
}

// ParseID parses a member ID or a cluster ID. The error shows the expected form.
func ParseID(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 16, 64)
	if err != nil || len(text) != 16 || id == 0 {
		return 0, errors.New("specify the ID as 16 hex digits")
	}
	return id, nil
}

// timeExamples completes the errors of ParseTime.
const timeExamples = "as in 2026-12-24T14:05:00Z or 2026-12-24T15:05:00+01:00, or write 10m for ten minutes ago"

// The parts of the times that date, Git, PostgreSQL and Go print. Zone abbreviations other than UTC and GMT are
// missing because they are ambiguous, and time.Parse would read an unknown abbreviation as UTC.
var (
	clockLayouts = []string{"2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02T15:04", "2006-01-02 15:04"}
	zoneLayouts  = []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07", " UTC", " GMT", " -0700 MST"}
)

// ParseTime parses a time in RFC 3339 or one of its common variants, such as 2027-01-05 09:00:00+00:00. The time must
// have a zone, because the user's zone may differ from the zone of the machine. A duration, such as 10m, means that
// long ago by this machine's clock, and may also be written as -10m or "10m ago". The error names what is wrong.
func ParseTime(text string) (time.Time, error) {
	// A plus sign would ask for the future, and a duration of zero usually comes from a variable that was not set.
	relative := strings.TrimSuffix(strings.TrimSpace(text), " ago")
	if age, err := ParseDuration(relative); err == nil && age != 0 && !strings.HasPrefix(relative, "+") {
		return time.Now().Add(-age.Abs()), nil
	}

	text = strings.ToUpper(strings.TrimSpace(text))
	problem := errors.New("write the date and the time of day in digits, and include a time zone as Z, UTC or an " +
		"offset, " + timeExamples)

	for _, clock := range clockLayouts {
		if _, err := time.Parse(clock, text); err == nil {
			return time.Time{}, errors.New("include a time zone, " + timeExamples)
		}

		for _, zone := range zoneLayouts {
			t, err := time.Parse(clock+zone, text)
			if err == nil && t.IsZero() { // callers would take it for "not set"
				return t, errors.New("this is the placeholder for an unset time: specify a time, " + timeExamples)
			}
			if err == nil {
				return t, nil
			}

			if cause, ok := errors.AsType[*time.ParseError](err); ok && strings.HasSuffix(cause.Message, "of range") {
				problem = fmt.Errorf("%s: specify a time, %s", strings.TrimPrefix(cause.Message, ": "), timeExamples)
			}
		}
	}
	return time.Time{}, problem
}
