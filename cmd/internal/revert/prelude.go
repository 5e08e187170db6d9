package revert

import "slices"

// A mistake may begin before its first deletion. For example, Kubernetes marks a namespace, deletes its contents, and
// then deletes the namespace. Reverting only the deletions would bring back a marked namespace, which is deleted again.
// The list therefore shows the changes that precede a run. On a busy store, the mark is buried under other changes, so
// the changes of keys that were deleted afterwards are shown too.

const (
	// precedingChanges is the number of changes directly before a run that are always shown.
	precedingChanges = 2
	// maxMarks is the number of shown changes whose keys were deleted afterwards.
	maxMarks = 3
)

// prelude holds the changes just before a run. Its methods do nothing if it is nil.
type prelude struct {
	// changes is sorted by revision. finish reduces it to the changes to show.
	changes []change
	// isDeleted has an entry for the key of each of the changes.
	isDeleted map[string]bool
}

// newPrelude returns the prelude of a run, given the changes before it and its deletions so far.
func newPrelude(before, deletions []change) *prelude {
	for len(before) > 0 && before[0].revision < deletions[0].revision-maxGapRevisions {
		before = before[1:]
	}

	p := &prelude{changes: before, isDeleted: map[string]bool{}}
	for _, c := range before {
		p.isDeleted[string(c.firstKey)] = false
	}
	for _, c := range deletions {
		p.noteDeletion(c.firstKey)
	}
	return p
}

func (p *prelude) noteDeletion(key []byte) {
	if p == nil {
		return
	}
	if _, hasChanged := p.isDeleted[string(key)]; hasChanged {
		p.isDeleted[string(key)] = true
	}
}

// finish chooses the changes to show, latest first, and releases the others.
func (p *prelude) finish() {
	if p == nil {
		return
	}

	var shown []change
	isDeleted := map[string]bool{}
	for _, c := range slices.Backward(p.changes) {
		key := string(c.firstKey)
		isMark := c.keys() == 1 && c.changed == 1 && p.isDeleted[key] && !isDeleted[key] && len(isDeleted) < maxMarks
		if isMark {
			isDeleted[key] = true
		}
		if isMark || len(shown) < precedingChanges {
			shown = append(shown, c)
		}
	}
	*p = prelude{changes: shown, isDeleted: isDeleted}
}
