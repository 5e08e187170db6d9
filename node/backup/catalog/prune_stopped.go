package catalog

import (
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
)

// A schedule prunes the archive only after it has taken a backup, and its oldest backup holds all later deltas. The
// archive would thus grow forever once a schedule is suspended, deleted or renamed. This file decides when the leader
// prunes in the schedule's place, and how much it keeps.
//
// The leader knows a schedule only from its backups. Their times show whether it has stopped, and the newest manifest
// records its limits. For example, a daily schedule that keeps 14 backups takes its last backup on day 100:
//
//	day   scheduled backups   archive
//	100   days 87 to 100      from day 87
//	135   days 87 to 100      from day 87; the schedule now counts as stopped
//	200   days 87 to 100      at least from day 186, because 14 daily backups cover 14 days
//
// A schedule without a recorded limit holds the whole archive, whether or not it has stopped. Either the user has
// chosen to keep everything, or the backup is from release 0.2.0, which kept everything.

// minSchedulePause is the shortest time without a backup after which a schedule counts as stopped. It exceeds a month,
// so that a monthly schedule is safe even if its backups do not reveal its interval.
const minSchedulePause = 35 * 24 * time.Hour

// maxCoveredPeriod prevents an overflow when a count is multiplied by an interval.
const maxCoveredPeriod = 100 * 365 * 24 * time.Hour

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

// schedules returns the scheduled backups of all branches. The branches are ordered from old to new.
func (c *Catalog) schedules() map[string]scheduleBackups {
	var backups []format.Manifest
	for _, b := range c.Branches {
		backups = append(backups, b.OwnBackups()...)
	}
	return bySchedule(backups)
}

func (s scheduleBackups) newest() format.Manifest { return s[len(s)-1] }

func (s scheduleBackups) hasLimit() bool { return s.newest().Keep != format.Keep{} }

// interval estimates the time between two backups. It errs on the long side, which keeps more of the archive: it takes
// the longest pause by either clock, and assumes about a month if there is only one backup.
func (s scheduleBackups) interval() time.Duration {
	if len(s) == 1 {
		return minSchedulePause
	}

	longest := time.Second
	for i, m := range s[1:] {
		longest = max(longest, m.Stored.Sub(s[i].Stored), m.Started.Sub(s[i].Started))
	}
	return min(longest, maxCoveredPeriod)
}

// hasStopped reports whether the schedule has missed its backups. now is a time on the object store's clock.
func (s scheduleBackups) hasStopped(now time.Time) bool {
	return now.Sub(s.newest().Stored) > max(minSchedulePause, 2*s.interval())
}

// coveredPeriod returns how far back the schedule's limits would let a restore go. The schedule must have a limit.
func (s scheduleBackups) coveredPeriod() time.Duration {
	keep := s.newest().Keep
	period := maxCoveredPeriod
	if keep.MaxAge > 0 {
		period = min(period, keep.MaxAge)
	}
	if count := time.Duration(keep.Count); count > 0 && count <= period/s.interval() {
		period = count * s.interval()
	}
	return period
}

// SchedulesHaveLimits reports whether the cluster has scheduled backups, and every schedule has recorded a limit. The
// archive is then pruned even if the schedules stop.
func (c *Catalog) SchedulesHaveLimits() bool {
	schedules := c.schedules()
	for _, s := range schedules {
		if !s.hasLimit() {
			return false
		}
	}
	return len(schedules) > 0
}

// LeaderPrunes reports whether the leader is responsible for pruning the archive. That is the case if the cluster has
// no scheduled backups, or if a schedule has stopped and all schedules have limits.
func (c *Catalog) LeaderPrunes() bool {
	_, prunes := c.periodForSchedules()
	return prunes
}

// periodForSchedules returns the period of the archive that the leader must keep for the schedules, and whether it may
// prune at all (see LeaderPrunes).
func (c *Catalog) periodForSchedules() (period time.Duration, prunes bool) {
	if !c.SchedulesHaveLimits() {
		return 0, c.Schedule() == ""
	}

	now := c.Branches[len(c.Branches)-1].lastStored()
	for _, s := range c.schedules() {
		if s.hasStopped(now) {
			prunes = true
			period = max(period, s.coveredPeriod())
			continue
		}
		// A running schedule keeps the archive from its oldest backup on.
		period = max(period, now.Sub(s[0].Stored))
	}
	return period, prunes
}

// prunedUpTo returns the revision up to which pruning may have deleted the branch's deltas. That is the revision of the
// oldest backup that is not manual. If a schedule has ever stopped, the leader may have pruned further, up to the
// oldest automatic backup.
func (b *Branch) prunedUpTo() int64 {
	i := slices.IndexFunc(b.Backups, func(m format.Manifest) bool { return m.Schedule != "" })
	if i < 0 {
		return 0
	}

	automatic := b.ArchiveBackups()
	for _, s := range bySchedule(b.Backups) {
		hasResumed := len(s) > 1 && s.interval() > minSchedulePause
		if len(automatic) > 0 && (hasResumed || (s.hasLimit() && s.hasStopped(b.lastStored()))) {
			return automatic[0].Revision
		}
	}
	return b.Backups[i].Revision
}
