package backup

import (
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // the image has no time zones

	cron "github.com/netresearch/go-cron"

	api "raftsman.dev/api/v1beta1"
)

// runs returns the latest run after last that is due, or the zero time, and the first run after now.
func runs(spec api.RaftBackupScheduleSpec, last, now time.Time) (due, next time.Time, err error) {
	schedule, err := parseSchedule(spec)
	if err != nil {
		return time.Time{}, time.Time{}, err
	}

	if last.Sub(now) > time.Minute { // the clock was wrong, so the age of the last backup is unknown
		due, last = now.Truncate(time.Second), now
	}
	// Skip most of a long pause, but not its latest run.
	for window := 24 * time.Hour; window < now.Sub(last)/2; window *= 2 {
		if from := now.Add(-window); !schedule.Next(from).After(now) {
			last = from
		}
	}

	for next = schedule.Next(last); !next.IsZero() && !next.After(now); next = schedule.Next(next) {
		due = next
	}
	if next.IsZero() {
		return time.Time{}, next, fmt.Errorf("schedule %q specifies a date that never occurs: correct it",
			spec.Schedule)
	}
	return due, next, nil
}

// parseSchedule returns the schedule of a spec in its time zone. Its error is the message for the status.
func parseSchedule(spec api.RaftBackupScheduleSpec) (cron.Schedule, error) {
	zone, err := time.LoadLocation(spec.TimeZone)
	if err != nil || spec.TimeZone == "Local" {
		return nil, fmt.Errorf("timeZone %q is unknown: use a name such as Europe/Berlin", spec.TimeZone)
	}
	if strings.Contains(spec.Schedule, "TZ=") {
		return nil, fmt.Errorf("schedule %q includes a time zone: set timeZone instead", spec.Schedule)
	}

	schedule, err := cron.ParseStandard(fmt.Sprintf("CRON_TZ=%s %s", zone, spec.Schedule))
	if err != nil {
		return nil, fmt.Errorf("schedule %q is invalid: %w; write it as minute, hour, day, month and weekday",
			spec.Schedule, err)
	}
	if byClock, ok := schedule.(*cron.SpecSchedule); ok {
		return oncePerClockTime{byClock}, nil
	}
	return schedule, nil
}

// oncePerClockTime is a schedule that does not repeat a run when the clocks go back, unless it runs every hour then.
type oncePerClockTime struct{ schedule *cron.SpecSchedule }

// Next implements cron.Schedule.
func (s oncePerClockTime) Next(after time.Time) time.Time {
	next := s.schedule.Next(after)
	for !next.IsZero() && s.isRepetition(next.In(s.schedule.Location)) {
		next = s.schedule.Next(next)
	}
	return next
}

// isRepetition reports whether the clocks show the time of a run for the second time, and the schedule names neither
// the hour before nor the hour after it.
func (s oncePerClockTime) isRepetition(run time.Time) bool {
	changed, _ := run.ZoneBounds()
	if changed.IsZero() {
		return false
	}

	_, offsetBefore := changed.Add(-time.Second).Zone()
	_, offset := run.Zone()
	repeated := run.Sub(changed) < time.Duration(offsetBefore-offset)*time.Second

	namesHour := func(hour int) bool { return s.schedule.Hour&(1<<(hour%24)) != 0 }
	hourly := namesHour(run.Hour()+23) || namesHour(run.Hour()+1)
	return repeated && !hourly
}
