// Package prefixes finds the key prefixes that take the most space, using bounded memory.
//
// A store may have more prefixes than fit into memory, and its history is not sorted by key. The first pass therefore
// keeps only a table of candidates, using lossy counting (Manku and Motwani, 2002): when the table is full, the smaller
// half of the candidates is dropped. A prefix with more than 0.2% of all bytes always remains. If any candidates were
// dropped, a second pass counts the remaining candidates exactly.
package prefixes

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"raftsman.dev/api/usage"
)

const (
	// maxCandidates is the size of the table.
	maxCandidates = 8192
	// MaxBytes is the approximate maximum memory that Tree uses, including its result.
	MaxBytes = maxCandidates * 4 * usage.MaxPrefixBytes
)

// Scan calls add for every version of the keys with the request's prefix. It must yield the same versions every time.
type Scan func(add func(key []byte, size usage.Size)) error

// Tree returns the largest prefixes as a tree. request must be valid. Tree calls scan once or twice, and returns any
// error from it.
func Tree(request usage.Request, scan Scan) (usage.Node, error) {
	t := &table{request: request, candidates: map[string]*candidate{}}
	if err := scan(t.add); err != nil {
		return usage.Node{}, err
	}

	if t.dropped > 0 {
		t.beginRecount()
		if err := scan(t.add); err != nil {
			return usage.Node{}, err
		}
	}

	return t.tree(), nil
}

type table struct {
	request    usage.Request
	total      usage.Size
	candidates map[string]*candidate
	// dropped is an upper bound for the size of any prefix that is not in the table.
	dropped int64
	// recounting is set in the second pass, which adds no candidates.
	recounting bool
}

type candidate struct {
	usage.Size
	// parentBytes is the length of the prefix one level up.
	parentBytes int
	// missed is an upper bound for the bytes of this prefix that were seen before it entered the table.
	missed int64
}

func (c *candidate) upperBound() int64 { return c.Total() + c.missed }

// add adds a version to all prefixes of its key.
func (t *table) add(key []byte, size usage.Size) {
	t.total.Add(size)
	key = key[:min(len(key), usage.MaxPrefixBytes)]

	start := len(t.request.Prefix)
	for level := 0; level < t.request.Depth && start < len(key); level++ {
		end := levelEnd(key, start, t.request.Separator[0])
		c := t.candidates[string(key[:end])]
		if c == nil {
			if t.recounting {
				return
			}
			c = &candidate{parentBytes: start, missed: t.dropped}
			t.candidates[string(key[:end])] = c
		}

		c.Add(size)
		start = end
	}

	if len(t.candidates) > maxCandidates {
		t.dropLighterHalf()
	}
}

// levelEnd returns the end of the level that begins at start: after the next separator, or at the end of the key. A
// separator at the very beginning of a key, as in /registry/, does not make a level of its own.
func levelEnd(key []byte, start int, separator byte) int {
	from := max(start, 1)
	if i := slices.Index(key[from:], separator); i >= 0 {
		return from + i + 1
	}
	return len(key)
}

func (t *table) dropLighterHalf() {
	bounds := make([]int64, 0, len(t.candidates))
	for _, c := range t.candidates {
		bounds = append(bounds, c.upperBound())
	}
	slices.Sort(bounds)

	t.dropped = bounds[len(bounds)/2]
	maps.DeleteFunc(t.candidates, func(_ string, c *candidate) bool { return c.upperBound() <= t.dropped })
}

func (t *table) beginRecount() {
	t.recounting = true
	t.total = usage.Size{}
	for _, c := range t.candidates {
		c.Size = usage.Size{}
	}
}

func (t *table) tree() usage.Node {
	children := map[string][]string{}
	for prefix, c := range t.candidates {
		// Omit prefixes that are not larger than dropped. Many dropped prefixes may be just as large, so listing these
		// would be arbitrary.
		if c.Total() > t.dropped {
			parent := prefix[:c.parentBytes]
			children[parent] = append(children[parent], prefix)
		}
	}
	return t.node(string(t.request.Prefix), t.total, children)
}

func (t *table) node(prefix string, size usage.Size, children map[string][]string) usage.Node {
	quoted := strconv.Quote(prefix)
	n := usage.Node{Prefix: quoted[1 : len(quoted)-1], Size: size}

	below := children[prefix]
	slices.SortFunc(below, func(a, b string) int {
		return cmp.Or(cmp.Compare(t.candidates[b].Total(), t.candidates[a].Total()), cmp.Compare(a, b))
	})
	for _, child := range below[:min(len(below), t.request.Top)] {
		n.Children = append(n.Children, t.node(child, t.candidates[child].Size, children))
	}
	return n
}
