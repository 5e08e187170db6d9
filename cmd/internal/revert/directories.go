package revert

import (
	"bytes"
	"maps"
	"math"
	"slices"
	"strings"
)

// maxDirectories is the most directories that a plan counts separately. It leaves room for all resource types of a
// Kubernetes cluster.
const maxDirectories = 200

// counts holds the number of keys for each action other than noAction.
type counts [noAction]int

func (c *counts) writes() int { return c[createKey] + c[changeKey] + c[deleteKey] }

func (c *counts) skips() int { return c[skipChanged] + c[skipLeased] }

// directories counts a plan's keys by directory, which is a key's prefix up to its last slash. If there are too many
// directories, the deepest ones are counted in their parents, level by level.
type directories struct {
	// depth is the most slashes that a counted directory may have.
	depth  int
	counts map[string]*counts
}

func newDirectories() directories {
	return directories{depth: math.MaxInt, counts: map[string]*counts{}}
}

func (d *directories) add(key []byte, a action) {
	d.countsOf(key)[a]++
	for len(d.counts) > maxDirectories {
		d.dropLevel()
	}
}

// countsOf returns the counts of the key's directory, and creates them if necessary.
func (d *directories) countsOf(key []byte) *counts {
	end := 0
	for range d.depth {
		slash := bytes.IndexByte(key[end:], '/')
		if slash < 0 {
			break
		}
		end += slash + 1
	}

	c := d.counts[string(key[:end])]
	if c == nil {
		c = &counts{}
		d.counts[string(key[:end])] = c
	}
	return c
}

func (d *directories) dropLevel() {
	old := d.counts
	deepest := 0
	for name := range old {
		deepest = max(deepest, strings.Count(name, "/"))
	}

	*d = directories{depth: deepest - 1, counts: map[string]*counts{}}
	for name, c := range old {
		sum := d.countsOf([]byte(name))
		for a := range noAction {
			sum[a] += c[a]
		}
	}
}

// includeSubdirectories reports whether the deepest directories count the keys of their subdirectories too.
func (d *directories) includeSubdirectories() bool { return d.depth != math.MaxInt }

func (d *directories) names() []string { return slices.Sorted(maps.Keys(d.counts)) }
