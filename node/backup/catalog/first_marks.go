package catalog

import (
	"slices"
	"time"

	"raftsman.dev/node/backup/format"
)

// firstSecondAfter returns the first Unix time that can be restored from a backup. A time selects the state at the
// start of its second, so the second in which the backup began is too early.
func firstSecondAfter(m format.Manifest) int64 { return m.Started.Unix() + 1 }

// firstMarks finds the first second after each backup that a branch has marked. That second is not always the next
// one, because the archive may have been disabled or the cluster stopped when the backup was taken. It takes the deltas
// in any order, and its size depends only on the number of backups and branches.
type firstMarks struct {
	// seconds holds firstSecondAfter of all backups, sorted and without duplicates.
	seconds []int64
	// marks holds the first mark from one of these seconds on. It may lack an entry if the next second's is the same.
	marks map[branchSecond]int64
}

// branchSecond is a branch number, and an index into firstMarks.seconds.
type branchSecond struct{ branch, index int }

func newFirstMarks(backups []format.Manifest) firstMarks {
	f := firstMarks{marks: map[branchSecond]int64{}}
	for _, m := range backups {
		f.seconds = append(f.seconds, firstSecondAfter(m))
	}
	slices.Sort(f.seconds)
	f.seconds = slices.Compact(f.seconds)
	return f
}

// add records the marks of d. It calls trusts, which is expensive, only if they would change a result.
func (f firstMarks) add(d format.Delta, trusts func(format.Delta) bool) {
	if d.From == 0 {
		return
	}

	// Start at the last second before the delta's marks.
	next, _ := slices.BinarySearch(f.seconds, d.From)
	for i := max(next-1, 0); i < len(f.seconds) && f.seconds[i] <= d.Until; i++ {
		key, mark := branchSecond{d.Branch, i}, max(d.From, f.seconds[i])
		if first, found := f.marks[key]; (!found || mark < first) && trusts(d) {
			f.marks[key] = mark
		}
	}
}

// after returns the first time after the backup m that the branch has marked, or zero if there is none.
func (f firstMarks) after(m format.Manifest, branch int) time.Time {
	first, _ := slices.BinarySearch(f.seconds, firstSecondAfter(m))
	for i := first; i < len(f.seconds); i++ {
		if mark, found := f.marks[branchSecond{branch, i}]; found {
			return format.Second(mark)
		}
	}
	return time.Time{}
}
