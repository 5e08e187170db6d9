package backup

import (
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // the image has no time zones

	cron "github.com/netresearch/go-cron"

	api "raftsman.dev/api/v1beta1"
)

// runs evaluates the schedule. last is the time up to which runs have been handled. due is the latest scheduled time
// after last that is not after now, or the zero time if there is none. next is the first scheduled time after now.
//
// For example, with an hourly schedule, last at 09:00 and now at 12:30, due is 12:00 and next is 13:00. The missed runs
// at 10:00 and 11:00 are skipped. If last is more than a minute in the future, a run is due now.
func runs(spec api.RaftBackupScheduleSpec, last, now time.Time) (due, next time.Time, err error) {
	schedule, err := parseSchedule(spec)
	if err != nil {
		return time.Time{}, time.Time{}, err
	}

	// If last is in the future, the clock was wrong and the age of the last backup is unknown. Run a backup now.
	if last.Sub(now) > time.Minute {
		due, last = now.Truncate(time.Second), now
	}

	for next = schedule.Next(skipOldRuns(schedule, last, now)); isDue(next, now); next = schedule.Next(next) {
		due = next
	}
	if next.IsZero() {
		return time.Time{}, next, fmt.Errorf("schedule %q specifies a date that never occurs: correct it",
			spec.Schedule)
	}
	return due, next, nil
}

// isDue reports whether the time of a run has come. A schedule returns the zero time if it has no further run.
func isDue(run, now time.Time) bool { return !run.IsZero() && !run.After(now) }

// skipOldRuns returns a time, not before last, from which to search for the latest run. It only saves time: after a
// pause of a year, a schedule that runs every minute has missed half a million runs. skipOldRuns looks back 1, 2, 4,
// ... days from now, and returns the start of the first window that contains a run.
func skipOldRuns(schedule cron.Schedule, last, now time.Time) time.Time {
	for window := 24 * time.Hour; window < now.Sub(last)/2; window *= 2 {
		if from := now.Add(-window); !schedule.Next(from).After(now) {
			return from
		}
	}
	return last
}

// cronJobSyntax makes the library read a schedule as a CronJob does. By default, it differs in three ways:
//
//	schedule       in a CronJob                           by default
//	0 3 1 * 0      on each 1st, and on each Sunday        on a 1st that is a Sunday
//	*/60 * * * *   hourly                                 rejected
//	0 3 * * 1/2    on Monday, Wednesday and Friday        on Sunday too
//
// The library's preset RobfigCompat would also skip a backup when daylight saving time begins, and would turn the
// mistake "@every 0s" into a backup every second.
const cronJobSyntax = cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor |
	cron.DowOrDom | cron.LenientSteps | cron.DowStepToSaturday

// parseSchedule parses the spec's schedule in its time zone. The error is used as the status message.
func parseSchedule(spec api.RaftBackupScheduleSpec) (cron.Schedule, error) {
	zone, err := time.LoadLocation(spec.TimeZone)
	if err != nil || spec.TimeZone == "Local" {
		return nil, fmt.Errorf("timeZone %q is unknown: use a name such as Europe/Berlin", spec.TimeZone)
	}
	if strings.Contains(spec.Schedule, "TZ=") {
		return nil, fmt.Errorf("schedule %q includes a time zone: set timeZone instead", spec.Schedule)
	}

	schedule, err := cron.MustNewParser(cronJobSyntax).Parse(fmt.Sprintf("CRON_TZ=%s %s", zone, spec.Schedule))
	if err != nil {
		return nil, fmt.Errorf("schedule %q is invalid: %w; write it as minute, hour, day, month and weekday",
			spec.Schedule, err)
	}
	if byClock, ok := schedule.(*cron.SpecSchedule); ok {
		return oncePerClockTime{byClock}, nil
	}
	return schedule, nil
}

// oncePerClockTime is a cron schedule that does not run twice when daylight saving time ends and an hour is repeated.
// For example, "30 2 * * *" runs only at the first 02:30. A schedule that runs hourly around that time keeps its pace,
// and runs in both hours.
type oncePerClockTime struct{ schedule *cron.SpecSchedule }

// Next implements cron.Schedule.
func (s oncePerClockTime) Next(after time.Time) time.Time {
	next := s.schedule.Next(after)
	for !next.IsZero() && s.isRepetition(next.In(s.schedule.Location)) {
		next = s.schedule.Next(next)
	}
	return next
}

// isRepetition reports whether run should be skipped: its wall-clock time occurs for the second time, and the schedule
// includes neither the preceding nor the following hour.
//
// For example, Berlin sets its clocks back from 03:00 (UTC+2) to 02:00 (UTC+1). The second 02:30 lies 30 minutes after
// that change, which is less than the one hour by which the offset has dropped.
func (s oncePerClockTime) isRepetition(run time.Time) bool {
	// changed is the time of the last change of the UTC offset, or zero if the zone has never had one.
	changed, _ := run.ZoneBounds()
	if changed.IsZero() {
		return false
	}

	_, offsetBefore := changed.Add(-time.Second).Zone()
	_, offset := run.Zone()

	repeated := run.Sub(changed) < time.Duration(offsetBefore-offset)*time.Second

	// Hour is a bit set of the hours 0 to 23. Adding 23 gives the preceding hour.
	namesHour := func(hour int) bool { return s.schedule.Hour&(1<<(hour%24)) != 0 }
	hourly := namesHour(run.Hour()+23) || namesHour(run.Hour()+1)
	return repeated && !hourly
}
