package prune

import (
	"slices"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
)

// This file decides what Apply deletes, using only the listing. A restore replays deltas on top of a backup, so a delta
// is useful only if an earlier backup is kept. For example, with a Keep.Count of 2, oldest first:
//
//	backup1   deltas    backup2   deltas   backup3   deltas
//	deleted   deleted   kept      kept     kept      kept
//
// The plan therefore has two steps. It goes through the backups from the newest to the oldest, and keeps them until the
// retention policy is exceeded (expireBackups). It then keeps the deltas from the oldest kept backup on (needsDelta).
//
// After a rollback or a restore, a new branch replaces the old one. Both steps cover the replaced branches too, so that
// their objects expire as the new branch gets backups. A branch inherits the objects from before the histories
// diverged. Branch.OwnBackups excludes those, and is used for expiry, so that each backup is judged once.
// Branch.Backups includes them, and is used to find the backup that an archive builds on.
//
// Manifest.Schedule distinguishes three kinds of backup:
//
//	a schedule's name   scheduled: only that schedule counts and prunes it
//	AnySchedule         automatic, taken by the leader as a base for the archive: pruned, but not counted
//	""                  manual: never pruned
//
// A backup is either intact, or suspect. It is suspect if its snapshot is missing, damaged or unreadable, for example
// because it is in cold storage.

// prunePlan specifies what Apply deletes.
type prunePlan struct {
	// series holds the current branch, followed by the branches that it has replaced, newest first. schedule is the
	// schedule that is pruning, and keep is its policy. lockPeriod is how long Object Lock forbids deleting a new
	// object.
	series     []*catalog.Branch
	schedule   string
	keep       Keep
	lockPeriod time.Duration
	// now is the time at which the newest backup was stored, not the present. Ages are measured from it, so that
	// nothing expires while backups are failing.
	now time.Time

	// expired lists the backups to delete, newest first.
	expired []format.Manifest
	// substitutes holds the snapshot paths of the backups that are kept regardless of the policy, either in place of an
	// unusable backup or to bridge a gap in the archive. planPrune leaves it empty, and later steps of Apply fill it.
	substitutes map[string]bool
	// released holds the snapshot paths of the scheduled backups that precede the archive's period. Like manual
	// backups, they stay without keeping any deltas.
	released map[string]bool
	// countedBackups lists the kept backups that count toward Keep.Count.
	countedBackups []format.Manifest
	// locked is the number of backups that are kept only because of Object Lock.
	locked int
	// oldestKept maps each branch to its oldest kept backup. The deltas that precede that backup are deleted.
	// archiveExpired contains the branches whose deltas are all deleted.
	oldestKept     map[*catalog.Branch]format.Manifest
	archiveExpired map[*catalog.Branch]bool
	// resumeDelta maps each branch to the delta at the end of its archive. A leader continues the archive from that
	// delta, so it is kept even if a later backup makes it unnecessary for restores.
	resumeDelta map[*catalog.Branch]format.Delta
}

// planPrune decides which of the backups before newest have expired, under the policy of newest's schedule. newest must
// be a backup of the current branch, series[0]. "Before" refers to revisions, because the times of backups are
// unreliable after a clock change, or if the repository was copied.
func planPrune(series []*catalog.Branch, newest format.Manifest, keep Keep, lockPeriod time.Duration) *prunePlan {
	own := series[0].OwnBackups()
	i := slices.IndexFunc(own, func(m format.Manifest) bool { return m.Name == newest.Name })

	plan := &prunePlan{
		series:         series,
		schedule:       newest.Schedule,
		keep:           keep,
		lockPeriod:     lockPeriod,
		now:            own[i].Stored,
		substitutes:    map[string]bool{},
		released:       map[string]bool{},
		countedBackups: []format.Manifest{own[i]},
		oldestKept:     map[*catalog.Branch]format.Manifest{},
		archiveExpired: map[*catalog.Branch]bool{},
		resumeDelta:    map[*catalog.Branch]format.Delta{},
	}
	if newest.Scheduled() {
		plan.expireBackups(own[:i])
	}

	for _, b := range series[1:] {
		// A replaced branch may have an archive but no scheduled backups. Judge the archive like a backup that was
		// taken when the branch ended. findOldest still keeps it if one of the branch's backups is kept.
		plan.archiveExpired[b] = keep.expires(intactCount(plan.countedBackups), plan.age(b.LastStored()))

		first := len(plan.expired) // b's expired backups are appended from here on
		plan.expireBackups(b.OwnBackups())
		if !plan.archiveExpired[b] {
			plan.keepBase(b, first)
		}
	}

	for _, b := range series {
		plan.resumeDelta[b] = findResumeDelta(b)
	}
	plan.findOldest()
	return plan
}

// findOldest updates p.oldestKept and p.archiveExpired, so that each branch keeps its archive from its oldest kept
// backup on.
func (p *prunePlan) findOldest() {
	for _, b := range p.series {
		if kept := p.keptBackups(b); len(kept) > 0 {
			p.oldestKept[b] = kept[0]
			p.archiveExpired[b] = false
		}
	}
}

func (p *prunePlan) age(stored time.Time) time.Duration { return max(p.now.Sub(stored), 0) }

// keepBase ensures that a branch whose archive is kept also keeps a backup to replay the archive on. If necessary, it
// saves one backup from p.expired[first:], which holds the expired backups of b, newest first.
func (p *prunePlan) keepBase(b *catalog.Branch, first int) {
	kept := p.keptBackups(b)
	if slices.ContainsFunc(kept, format.Manifest.Intact) {
		return
	}

	expired := p.expired[first:]
	spared := slices.IndexFunc(expired, format.Manifest.Intact)
	if spared < 0 {
		// No backup is intact. A suspect backup is better than none, but a second one does not help.
		if len(kept) > 0 || len(expired) == 0 {
			return
		}
		spared = 0
	}
	p.expired = slices.Delete(p.expired, first+spared, first+spared+1)
}

// expireBackups judges one branch's backups, which are sorted oldest first. It appends them to p.expired or
// p.countedBackups. The count carries over between calls, so the branches must be passed in the order of p.series.
//
// Only intact backups can displace an intact backup. However, any backup can displace a backup that is not intact,
// because backups in cold storage would otherwise never expire. For example, with a count of 3, newest first:
//
//	intact  cold  cold  cold     intact  intact  intact
//	kept    kept  kept  expired  kept    kept    expired
func (p *prunePlan) expireBackups(backups []format.Manifest) {
	// Another schedule keeps the archive from its own oldest backup on, which is at the index other. The automatic
	// backups after that index must stay, because they shorten the replay of that archive, and make it usable after a
	// gap.
	isOfOther := func(m format.Manifest) bool { return m.Scheduled() && m.Schedule != p.schedule }
	other := slices.IndexFunc(backups, isOfOther)

	for i, m := range slices.Backward(backups) {
		keptByOther := other >= 0 && i > other
		mayExpire := m.Schedule == p.schedule || (m.Schedule == format.AnySchedule && !keptByOther)
		if !mayExpire {
			continue
		}

		expired := p.keep.expires(p.countNewer(m), p.age(m.Stored))
		switch {
		case expired && p.age(m.Stored) >= p.lockPeriod:
			p.expired = append(p.expired, m)
		// The backup has expired, but Object Lock still prevents its deletion.
		case expired:
			p.locked++
		case m.Schedule == format.AnySchedule: // an automatic backup is kept without displacing scheduled backups
		default:
			p.countedBackups = append(p.countedBackups, m)
		}
	}
}

// countNewer returns how many of the backups that were kept so far count toward the limit for m. For an intact m, only
// intact backups count.
//
// A backup in a lower-numbered branch of m's cluster never counts, because it is older than m. Normally it has not been
// visited yet. But suppose that branch 2 has started, and an old leader that has not noticed it still extends branch 1.
// Branch 1 then ends later, so it comes first in p.series.
func (p *prunePlan) countNewer(m format.Manifest) int {
	newer := slices.DeleteFunc(slices.Clone(p.countedBackups), func(kept format.Manifest) bool {
		return kept.ClusterID == m.ClusterID && kept.Branch < m.Branch
	})
	if m.Suspect {
		return len(newer)
	}
	return intactCount(newer)
}

// intactCount returns the number of backups that are not suspected of damage.
func intactCount(backups []format.Manifest) int {
	count := 0
	for _, m := range backups {
		if !m.Suspect {
			count++
		}
	}
	return count
}

// keptBackups returns b's remaining backups that keep the deltas after them, oldest first.
func (p *prunePlan) keptBackups(b *catalog.Branch) []format.Manifest {
	return slices.DeleteFunc(slices.Clone(b.Backups), func(m format.Manifest) bool {
		return (p.standsAlone(m) && !p.isSubstitute(m)) || p.isExpired(m)
	})
}

// standsAlone reports whether the archive must not depend on m. A manual backup is never pruned, so it would keep all
// later deltas forever, and its owner may delete it at any time.
func (p *prunePlan) standsAlone(m format.Manifest) bool {
	return m.Schedule == "" || p.released[m.DataPath()]
}

func (p *prunePlan) isExpired(m format.Manifest) bool {
	return slices.ContainsFunc(p.expired, func(expired format.Manifest) bool {
		return expired.Data == m.Data && expired.ClusterID == m.ClusterID
	})
}

// needsDelta reports whether the delta must be kept. It asks only the branch that the delta was written to. A later
// branch that inherits the delta can use it only together with an inherited backup, and the original branch keeps that
// backup too.
func (p *prunePlan) needsDelta(c *catalog.Catalog, d format.Delta) bool {
	if p.age(d.Stored) < p.lockPeriod {
		return true
	}

	// Several histories can share a branch number, and the delta is kept if any of them needs it. A delta whose number
	// is not in the catalog is kept too.
	known := false
	for _, b := range c.Branches {
		if b.Number != d.Branch {
			continue
		}
		known = true

		// A branch whose archive is kept needs the deltas after its oldest kept backup, and the delta that a writer
		// would continue from. A branch outside p.series has no entries in these maps, and so keeps all its deltas.
		isAtEnd := format.CompareDeltas(d, p.resumeDelta[b]) >= 0
		if !p.archiveExpired[b] && (!d.Precedes(p.oldestKept[b]) || isAtEnd) {
			return true
		}
	}
	return !known
}

// findResumeDelta returns the delta that a writer would continue from. Of the deltas that end at the archive's last
// position, this is the most recently stored delta.
func findResumeDelta(b *catalog.Branch) (last format.Delta) {
	for _, d := range b.Deltas {
		if d.End != last.End || !d.Stored.Before(last.Stored) {
			last = d
		}
	}
	return last
}

// boundArchive lets the archive of the current branch start at the last usable automatic backup before the period. c is
// the catalog of the backup newest, at which the period ends.
func (p *prunePlan) boundArchive(c *catalog.Catalog, newest format.Manifest) {
	b := p.series[0]
	period, isBounded := c.ArchivePeriod(p.keep.MaxAge)
	// An inaccessible manifest may belong to a schedule that keeps more.
	isBounded = isBounded && len(c.InaccessibleBackups()) == 0

	base := -1
	for i, m := range b.Backups {
		if m.Schedule != format.AnySchedule || m.Branch != b.Number {
			continue
		}
		// The object store's clock or a leader's clock may have jumped, so the smaller age counts.
		age := min(newest.Stored.Sub(m.Stored), newest.Started.Sub(m.Started))
		if !isBounded || age <= max(period, p.lockPeriod) {
			break
		}
		if m.Intact() {
			base = i
		}
	}
	if base < 0 && !newest.Scheduled() {
		delete(p.oldestKept, b) // a manual backup may be the base of the deltas before the first automatic backup
		return
	}

	for _, m := range slices.Backward(b.Backups[:max(base, 0)]) {
		switch {
		case p.isExpired(m):
		case m.Schedule == format.AnySchedule && m.Branch == b.Number:
			p.expired = append(p.expired, m)
		default:
			p.released[m.DataPath()] = true
		}
	}
	p.findOldest()
}
