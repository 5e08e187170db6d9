package backup

import (
	"slices"
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1alpha1"
)

const layout = "2006-01-02 15:04"

// utc parses a time in UTC; "" is the zero time.
func utc(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse(layout, text)
	if err != nil && text != "" {
		t.Fatal(err)
	}
	return at
}

func TestRuns(t *testing.T) {
	for _, c := range []struct{ name, schedule, zone, last, now, due, next string }{
		{"not due", "0 3 * * *", "", "2026-06-01 03:00", "2026-06-02 02:59", "", "2026-06-02 03:00"},
		{"due", "0 3 * * *", "", "2026-06-01 03:00", "2026-06-02 03:00", "2026-06-02 03:00", "2026-06-03 03:00"},
		{
			"time zone", "0 3 * * *", "Europe/Berlin", "2026-06-01 01:00", "2026-06-02 02:00", "2026-06-02 01:00",
			"2026-06-03 01:00",
		},
		{
			"the hour that spring skips", "30 2 * * *", "Europe/Berlin", "2026-03-28 01:30", "2026-03-29 12:00",
			"2026-03-29 01:30", "2026-03-30 00:30",
		},
		{
			"the day that autumn lengthens", "0 12 * * *", "Europe/Berlin", "2026-10-24 10:00", "2026-10-25 10:30",
			"", "2026-10-25 11:00",
		},
		{
			"two weeks of minutes missed", "* * * * *", "", "2026-06-01 00:00", "2026-06-15 12:00", "2026-06-15 12:00",
			"2026-06-15 12:01",
		},
		{
			"two weeks of days missed", "0 3 * * *", "", "2026-06-01 03:00", "2026-06-15 12:00", "2026-06-15 03:00",
			"2026-06-16 03:00",
		},
		{
			"two weekly runs missed", "0 3 * * 1", "", "2026-06-01 03:00", "2026-06-18 12:00", "2026-06-15 03:00",
			"2026-06-22 03:00",
		},
		{
			"an interval shifts after a long pause", "@every 72h", "", "2026-06-01 03:00", "2026-06-09 12:00",
			"2026-06-08 12:00", "2026-06-11 12:00",
		},
		{
			"a clock that was in 1970", "* * * * *", "", "1970-01-01 00:00", "2026-06-15 12:00", "2026-06-15 12:00",
			"2026-06-15 12:01",
		},
		{
			"a clock that was years ahead", "0 3 * * *", "", "2036-01-01 03:00", "2026-06-15 12:00", "2026-06-15 12:00",
			"2026-06-16 03:00",
		},
		{
			"an interval after a clock that was ahead", "@every 72h", "", "2036-01-01 03:00", "2026-06-15 12:00",
			"2026-06-15 12:00", "2026-06-18 12:00",
		},
		{
			"a clock that was a minute ahead", "0 3 * * *", "", "2026-06-15 03:00", "2026-06-15 02:59",
			"", "2026-06-16 03:00",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			spec, now := api.RaftBackupScheduleSpec{Schedule: c.schedule, TimeZone: c.zone}, utc(t, c.now)
			due, next, err := runs(spec, utc(t, c.last), now)
			if err != nil || !due.Equal(utc(t, c.due)) || !next.Equal(utc(t, c.next)) {
				t.Errorf("due at %v and next at %v, want %q and %q: %v", due.UTC(), next.UTC(), c.due, c.next, err)
			}
			if due.IsZero() {
				return
			}
			if again, _, _ := runs(spec, due, now); !again.IsZero() {
				t.Errorf("after the run for %v another one is due, for %v", due.UTC(), again.UTC())
			}
		})
	}
}

// TestRepeatedHour follows a schedule through the night in which 02:30 occurs twice. No day may lack a backup.
func TestRepeatedHour(t *testing.T) {
	spec := api.RaftBackupScheduleSpec{Schedule: "30 2 * * *", TimeZone: "Europe/Berlin"}
	last := utc(t, "2026-10-24 00:30")
	var got []string
	for now := last; now.Before(utc(t, "2026-10-26 12:00")); now = now.Add(10 * time.Minute) {
		due, next, err := runs(spec, last, now)
		if err != nil || !next.After(now) {
			t.Fatalf("at %v the next run is at %v: %v", now, next, err)
		}
		if !due.IsZero() {
			last, got = due, append(got, due.UTC().Format(layout))
		}
	}

	if want := []string{"2026-10-25 00:30", "2026-10-25 01:30", "2026-10-26 01:30"}; !slices.Equal(got, want) {
		t.Errorf("runs at %q, want %q", got, want)
	}
}

func TestInvalidSchedules(t *testing.T) {
	now := utc(t, "2026-06-15 12:00")
	for _, c := range []struct{ schedule, zone, message string }{
		{"@daily", "Mars/Olympus", "is unknown"}, {"@daily", "Local", "is unknown"},
		{"CRON_TZ=UTC @daily", "", "set timeZone instead"},
		{"0 0 3 * * *", "", "is invalid"}, {" ", "", "is invalid"}, {"@every 0s", "", "is invalid"},
		{"@every -1h", "", "is invalid"},
		{"0 0 30 2 *", "", "never comes"},
	} {
		due, _, err := runs(api.RaftBackupScheduleSpec{Schedule: c.schedule, TimeZone: c.zone},
			now.AddDate(0, 0, -14), now)
		if err == nil || !strings.Contains(err.Error(), c.message) || !due.IsZero() {
			t.Errorf("%q in %q: due at %v with the error %v, want %q", c.schedule, c.zone, due, err, c.message)
		}
	}
}
