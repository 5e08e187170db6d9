package catalog

import (
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
)

// The archive starts at the oldest backup that is not manual. If no schedule replaces that backup, the archive would
// grow forever, so it is also bounded by a period. The period ends at the newest backup, and the last automatic backup
// before it stays as the base. For example, with a period of 8 days:
//
//	age in days  20         15      12         9          5          0
//	backup       automatic  manual  automatic  automatic  automatic  automatic
//	result       deleted    kept    deleted    kept       kept       kept
//
// A location does not record whether a schedule still runs. The period of a cluster with scheduled backups is therefore
// longer than anything that a running schedule keeps: the time that its limits cover, plus its longest possible pause.

// MinPause exceeds a month, so that it covers a monthly schedule whose backups do not reveal its interval.
const MinPause = 35 * 24 * time.Hour

// unlimited is the period of a schedule without a recorded limit. It is short enough not to overflow in a sum.
const unlimited = 90 * 365 * 24 * time.Hour

// scheduleBackups holds the backups of one schedule, oldest first. It is never empty.
type scheduleBackups []format.Manifest

// bySchedule returns the scheduled backups among backups, by the name of their schedule.
func bySchedule(backups []format.Manifest) map[string]scheduleBackups {
	schedules := map[string]scheduleBackups{}
	for _, m := range backups {
		if m.Scheduled() {
			schedules[m.Schedule] = append(schedules[m.Schedule], m)
		}
	}
	return schedules
}

// interval estimates the time between two backups. It errs on the long side, which keeps more: it takes the longest
// pause by either clock, and assumes about a month if there is only one backup.
func (s scheduleBackups) interval() time.Duration {
	if len(s) == 1 {
		return MinPause
	}

	longest := time.Second
	for i, m := range s[1:] {
		longest = max(longest, m.Stored.Sub(s[i].Stored), m.Started.Sub(s[i].Started))
	}
	return min(longest, unlimited)
}

// covered returns how far back the schedule's limits let a restore go.
func (s scheduleBackups) covered() time.Duration {
	keep := s[len(s)-1].Keep
	period := unlimited
	if keep.MaxAge > 0 {
		period = min(period, keep.MaxAge)
	}
	if count := time.Duration(keep.Count); count > 0 && count <= period/s.interval() {
		period = count * s.interval()
	}
	return period
}

// longestPause returns how long the cluster may store no backup although its schedules run.
func (c *Catalog) longestPause() time.Duration {
	pause := MinPause
	for _, s := range bySchedule(c.ownBackups()) {
		pause = max(pause, 2*s.interval())
	}
	return pause
}

// ArchivePeriod returns the period that bounds the cluster's archive, and whether there is a bound at all. unscheduled
// is the period of a cluster without scheduled backups.
func (c *Catalog) ArchivePeriod(unscheduled time.Duration) (period time.Duration, isBounded bool) {
	schedules := bySchedule(c.ownBackups())
	if len(schedules) == 0 {
		return unscheduled, true
	}

	for _, s := range schedules {
		period = max(period, s.covered())
	}
	return period + c.longestPause(), period < unlimited
}

// Schedule returns the schedule of the cluster's oldest scheduled backup, or "" if there are no scheduled backups.
func (c *Catalog) Schedule() string {
	backups := c.ownBackups()
	if i := slices.IndexFunc(backups, format.Manifest.Scheduled); i >= 0 {
		return backups[i].Schedule
	}
	return ""
}

// ArchiveBackups returns the automatic backups that were taken in this branch, oldest first.
func (b *Branch) ArchiveBackups() []format.Manifest {
	return slices.DeleteFunc(b.OwnBackups(), func(m format.Manifest) bool { return m.Schedule != format.AnySchedule })
}

// PrunedUpTo returns the revision up to which pruning may have deleted the branch's deltas. That is the revision of the
// oldest backup that is not manual, or of the oldest automatic backup if a schedule has ever paused.
func (b *Branch) PrunedUpTo() int64 {
	i := slices.IndexFunc(b.Backups, func(m format.Manifest) bool { return m.Schedule != "" })
	if i < 0 {
		return 0
	}

	automatic := b.ArchiveBackups()
	for _, s := range bySchedule(b.Backups) {
		pause := max(s.interval(), b.LastStored().Sub(s[len(s)-1].Stored))
		if len(automatic) > 0 && pause > MinPause {
			return automatic[0].Revision
		}
	}
	return b.Backups[i].Revision
}
