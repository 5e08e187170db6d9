package backup

import (
	"strings"
	"testing"
	"time"

	api "raftsman.dev/api/v1beta1"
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

// runs must return the latest missed run, and the next run. All times are in UTC. Berlin is at UTC+1 in winter and
// UTC+2 in summer, and its clocks change on 2026-03-29 and 2026-10-25.
func TestDueAndNextRun(t *testing.T) {
	for _, c := range []struct {
		name     string
		schedule string
		zone     string
		last     string // the time of the previous run
		now      string
		wantDue  string // empty if no run is due
		wantNext string
	}{
		{
			name:     "not due",
			schedule: "0 3 * * *",
			last:     "2026-06-01 03:00",
			now:      "2026-06-02 02:59",
			wantNext: "2026-06-02 03:00",
		},
		{
			name:     "due",
			schedule: "0 3 * * *",
			last:     "2026-06-01 03:00",
			now:      "2026-06-02 03:00",
			wantDue:  "2026-06-02 03:00",
			wantNext: "2026-06-03 03:00",
		},
		{
			name:     "time zone",
			schedule: "0 3 * * *",
			zone:     "Europe/Berlin",
			last:     "2026-06-01 01:00",
			now:      "2026-06-02 02:00",
			wantDue:  "2026-06-02 01:00",
			wantNext: "2026-06-03 01:00",
		},
		{
			// 02:30 does not exist on this day, so the run is at 03:30 local time.
			name:     "an hour skipped by daylight saving",
			schedule: "30 2 * * *",
			zone:     "Europe/Berlin",
			last:     "2026-03-28 01:30",
			now:      "2026-03-29 12:00",
			wantDue:  "2026-03-29 01:30",
			wantNext: "2026-03-30 00:30",
		},
		{
			name:     "a day with 25 hours",
			schedule: "0 12 * * *",
			zone:     "Europe/Berlin",
			last:     "2026-10-24 10:00",
			now:      "2026-10-25 10:30",
			wantNext: "2026-10-25 11:00",
		},
		{
			name:     "two weeks of minutes missed",
			schedule: "* * * * *",
			last:     "2026-06-01 00:00",
			now:      "2026-06-15 12:00",
			wantDue:  "2026-06-15 12:00",
			wantNext: "2026-06-15 12:01",
		},
		{
			name:     "two weeks of days missed",
			schedule: "0 3 * * *",
			last:     "2026-06-01 03:00",
			now:      "2026-06-15 12:00",
			wantDue:  "2026-06-15 03:00",
			wantNext: "2026-06-16 03:00",
		},
		{
			name:     "two weekly runs missed",
			schedule: "0 3 * * 1",
			last:     "2026-06-01 03:00",
			now:      "2026-06-18 12:00",
			wantDue:  "2026-06-15 03:00",
			wantNext: "2026-06-22 03:00",
		},
		{
			// After a long pause, runs restarts its search from a point shortly before now.
			name:     "an interval shifts after a long pause",
			schedule: "@every 72h",
			last:     "2026-06-01 03:00",
			now:      "2026-06-09 12:00",
			wantDue:  "2026-06-08 12:00",
			wantNext: "2026-06-11 12:00",
		},
		{
			name:     "a clock that was in 1970",
			schedule: "* * * * *",
			last:     "1970-01-01 00:00",
			now:      "2026-06-15 12:00",
			wantDue:  "2026-06-15 12:00",
			wantNext: "2026-06-15 12:01",
		},
		{
			// If the last run is more than a minute in the future, the clock was wrong, and a run is due now.
			name:     "a clock that was years ahead",
			schedule: "0 3 * * *",
			last:     "2036-01-01 03:00",
			now:      "2026-06-15 12:00",
			wantDue:  "2026-06-15 12:00",
			wantNext: "2026-06-16 03:00",
		},
		{
			name:     "an interval after a clock that was ahead",
			schedule: "@every 72h",
			last:     "2036-01-01 03:00",
			now:      "2026-06-15 12:00",
			wantDue:  "2026-06-15 12:00",
			wantNext: "2026-06-18 12:00",
		},
		{
			name:     "a clock that was a minute ahead",
			schedule: "0 3 * * *",
			last:     "2026-06-15 03:00",
			now:      "2026-06-15 02:59",
			wantNext: "2026-06-16 03:00",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			spec, now := api.RaftBackupScheduleSpec{Schedule: c.schedule, TimeZone: c.zone}, utc(t, c.now)
			due, next, err := runs(spec, utc(t, c.last), now)
			if err != nil {
				t.Fatal(err)
			}
			if !due.Equal(utc(t, c.wantDue)) {
				t.Errorf("due = %v, want %q", due.UTC(), c.wantDue)
			}
			if !next.Equal(utc(t, c.wantNext)) {
				t.Errorf("next = %v, want %q", next.UTC(), c.wantNext)
			}
			if due.IsZero() {
				return
			}

			// Once the due run has happened, nothing more is due.
			if again, _, _ := runs(spec, due, now); !again.IsZero() {
				t.Errorf("after the run for %v: due = %v, want none", due.UTC(), again.UTC())
			}
		})
	}
}

// simulateRuns returns the runs that an operator would start between from and to if it reconciled every ten minutes.
func simulateRuns(t *testing.T, spec api.RaftBackupScheduleSpec, from, to time.Time) (all []time.Time) {
	t.Helper()
	last := from
	for now := from; !now.After(to); now = now.Add(10 * time.Minute) {
		due, next, err := runs(spec, last, now)
		if err != nil {
			t.Fatal(err)
		}
		if !next.After(now) {
			t.Fatalf("at %v: next = %v, want a later time", now, next)
		}
		if !due.IsZero() {
			last = due
			all = append(all, due)
		}
	}
	return all
}

// clockChanges returns daylight saving transitions by time zone. They include changes at night, at midnight, and by
// half an hour.
func clockChanges() map[string][]string {
	return map[string][]string{
		"Europe/Berlin":       {"2026-03-29", "2026-10-25"},
		"America/New_York":    {"2026-03-08", "2026-11-01"},
		"America/Havana":      {"2026-03-08", "2026-11-01"},
		"America/Santiago":    {"2026-04-05", "2026-09-06"},
		"Australia/Lord_Howe": {"2026-04-05", "2026-10-04"},
	}
}

func TestDailyRunsOnceWhenClocksChange(t *testing.T) {
	for zone, days := range clockChanges() {
		location, err := time.LoadLocation(zone)
		if err != nil {
			t.Fatal(err)
		}

		for _, day := range days {
			noon, _ := time.ParseInLocation(layout, day+" 12:00", location)
			for _, schedule := range []string{"0 0", "30 0", "30 1", "0 2", "10 2", "30 2", "0 3", "30 23"} {
				spec := api.RaftBackupScheduleSpec{Schedule: schedule + " * * *", TimeZone: zone}
				if got := simulateRuns(t, spec, noon.AddDate(0, 0, -2), noon.AddDate(0, 0, 1)); len(got) != 3 {
					t.Errorf("%q in %s, three days around %s: runs = %v, want 3", spec.Schedule, zone, day, got)
				}
			}
		}
	}
}

// A schedule that runs at least hourly keeps its interval in real time while the clocks change. Berlin's clocks change
// at 01:00 UTC, within the three hours that the test simulates.
func TestFrequentRunsKeepTheirPace(t *testing.T) {
	paces := map[string]time.Duration{
		"30 * * * *":   time.Hour,
		"30 1-5 * * *": time.Hour,
		"@every 1h":    time.Hour,
		"*/20 * * * *": 20 * time.Minute,
	}
	for _, day := range clockChanges()["Europe/Berlin"] {
		from := utc(t, day+" 00:00")
		for schedule, pace := range paces {
			spec := api.RaftBackupScheduleSpec{Schedule: schedule, TimeZone: "Europe/Berlin"}
			got := simulateRuns(t, spec, from, from.Add(3*time.Hour))
			if want := int(3 * time.Hour / pace); len(got) != want {
				t.Errorf("%q, first three hours of %s: runs = %v, want %d", schedule, day, got, want)
			}
		}
	}
}

// When 02:30 occurs twice, only the first occurrence is a run, even if the operator starts after both. On 2026-10-25,
// it is 02:30 in Berlin at both 00:30 and 01:30 UTC.
func TestRepeatedHour(t *testing.T) {
	spec := api.RaftBackupScheduleSpec{Schedule: "30 2 * * *", TimeZone: "Europe/Berlin"}
	due, next, err := runs(spec, utc(t, "2026-10-24 00:30"), utc(t, "2026-10-25 02:00"))
	if err != nil {
		t.Fatal(err)
	}
	if want := utc(t, "2026-10-25 00:30"); !due.Equal(want) {
		t.Errorf("due = %v, want %v", due.UTC(), want)
	}
	if want := utc(t, "2026-10-26 01:30"); !next.Equal(want) {
		t.Errorf("next = %v, want %v", next.UTC(), want)
	}
}

// A schedule means what it means in a CronJob. The expected numbers come from robfig/cron 3.0.1, which Kubernetes uses.
// The last schedules are invalid in a CronJob, but earlier releases have accepted them, so they keep their meaning.
func TestRunsPerYearMatchCronJob(t *testing.T) {
	for schedule, want := range map[string]int{
		"0 3 1 * 0":     63,
		"0 3 1-7 * MON": 124,
		"0 3 */2 * 0":   211,
		"0 3 30 2 0":    4,
		"0 3 1 * *":     12,
		"0 3 1 * ?":     12,
		"0 3 * * 0":     52,
		"0 3 */1 * 0":   52,
		"0 3 * * 1/2":   157,
		"0 3 * * */7":   52,
		"0 */24 * * *":  365,
		"*/60 3 * * *":  365,
		"@weekly":       52,

		"0 3 * * 7":       52,
		"0 3 * * 5-7":     157,
		"0 3 * * FRI-MON": 209,
		"0 23-1 1 * *":    36,
	} {
		t.Run(schedule, func(t *testing.T) {
			got := 0
			for at := utc(t, "2026-12-31 23:59"); ; got++ {
				var err error
				_, at, err = runs(api.RaftBackupScheduleSpec{Schedule: schedule}, at, at)
				if err != nil {
					t.Fatal(err)
				}
				if at.Year() > 2027 {
					break
				}
			}
			if got != want {
				t.Errorf("runs in 2027 = %d, want %d", got, want)
			}
		})
	}
}

func TestInvalidSchedules(t *testing.T) {
	now := utc(t, "2026-06-15 12:00")
	for _, c := range []struct{ schedule, zone, message string }{
		{"@daily", "Mars/Olympus", "is unknown"},
		{"@daily", "Local", "is unknown"},
		{"CRON_TZ=UTC @daily", "", "set timeZone instead"},
		{"0 0 3 * * *", "", "is invalid"},
		{" ", "", "is invalid"},
		{"@every 0s", "", "is invalid"},
		{"@every -1h", "", "is invalid"},
		{"0 0 30 2 *", "", "never occurs"},
	} {
		due, _, err := runs(api.RaftBackupScheduleSpec{Schedule: c.schedule, TimeZone: c.zone},
			now.AddDate(0, 0, -14), now)
		if err == nil || !strings.Contains(err.Error(), c.message) {
			t.Errorf("%q in %q: error = %v, want one that contains %q", c.schedule, c.zone, err, c.message)
		}
		if !due.IsZero() {
			t.Errorf("%q in %q: due = %v, want none", c.schedule, c.zone, due)
		}
	}
}
