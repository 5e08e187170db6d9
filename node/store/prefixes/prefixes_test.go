package prefixes

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"raftsman.dev/api/usage"
)

type version struct {
	key  string
	size usage.Size
}

// treeOf returns the tree of the given versions, and the number of times that Tree has scanned them.
func treeOf(t *testing.T, request usage.Request, versions []version) (_ usage.Node, passes int) {
	t.Helper()
	root, err := Tree(request, func(add func([]byte, usage.Size)) error {
		passes++
		for _, v := range versions {
			add([]byte(v.key), v.size)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return root, passes
}

// describe formats a tree as "prefix=size[children]".
func describe(n usage.Node) string {
	var children []string
	for _, child := range n.Children {
		children = append(children, describe(child))
	}
	return strings.TrimSuffix(fmt.Sprintf("%s=%d%v", n.Prefix, n.Total(), children), "[]")
}

// Tree groups the keys below prefix by "/", down to the given depth, and lists the two largest children of each node.
// Every key has the size 1, and the root has an empty name unless there is a prefix.
func TestTreeSplitsKeysIntoLevels(t *testing.T) {
	long := strings.Repeat("x", usage.MaxPrefixBytes)
	tests := map[string]struct {
		prefix string
		depth  int
		keys   []string
		want   string
	}{
		"a leading separator is not a level": {
			depth: 2,
			keys:  []string{"/r/a/1", "/r/b/1", "/r/b/2"},
			want:  "=3[/r/=3[/r/b/=2 /r/a/=1]]",
		},
		"a key is separate from the directory of the same name": {
			depth: 2,
			keys:  []string{"a", "a/", "a/b"},
			want:  "=3[a/=2[a/b=1] a=1]",
		},
		"children that are not listed still count in their parent": {
			depth: 1,
			keys:  []string{"a", "b", "c", "c"},
			want:  "=4[c=2 a=1]",
		},
		"the levels start after the prefix": {
			prefix: "a/b",
			depth:  1,
			keys:   []string{"a/b", "a/b/c", "a/bc/d"},
			want:   "a/b=3[a/b/=1 a/bc/=1]",
		},
		"terminal control codes and invalid UTF-8 are escaped": {
			depth: 1,
			keys:  []string{"\x1b[2J\xff"},
			want:  `=1[\x1b[2J\xff=1]`,
		},
		"long keys are truncated and counted together": {
			depth: 3,
			keys:  []string{long + "1", long + "2"},
			want:  "=2[" + long + "=2]",
		},
	}

	for name, test := range tests {
		var versions []version
		for _, key := range test.keys {
			versions = append(versions, version{key, usage.Size{Keys: 1, Bytes: 1}})
		}

		request := usage.Request{Prefix: []byte(test.prefix), Separator: "/", Depth: test.depth, Top: 2}
		root, passes := treeOf(t, request, versions)
		if got := describe(root); got != test.want {
			t.Errorf("%s: tree = %s, want %s", name, got, test.want)
		}
		if passes != 1 {
			t.Errorf("%s: Tree took %d passes, want 1", name, passes)
		}
	}
}

// Tree tracks at most maxCandidates prefixes in a table. If there are more, it drops small ones, and needs a second
// pass to get exact sizes. A prefix that consists of many tiny versions must still be found, although each of the other
// prefixes is larger than a single tiny version.
func TestManyPrefixes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var versions []version
	for i := range 10 * maxCandidates {
		size := usage.Size{Keys: 1, Bytes: 50 + random.Int64N(100)}
		versions = append(versions, version{fmt.Sprintf("d%d/%d", i%3, i), size})

		if i < 3*maxCandidates && i%5000 != 0 {
			continue // rare at first, so that it is dropped and returns
		}
		versions = append(versions, version{"d1/hot", usage.Size{Versions: 1, HistoryBytes: 1}})
	}

	root, passes := treeOf(t, usage.Request{Separator: "/", Depth: 2, Top: 5}, versions)
	if passes != 2 {
		t.Errorf("Tree took %d passes, want 2", passes)
	}
	if len(root.Children) != 3 {
		t.Fatalf("tree = %s, want three top-level prefixes", describe(root))
	}
	if first := root.Children[0]; len(first.Children) == 0 || first.Children[0].Prefix != "d1/hot" {
		t.Errorf("tree = %s, want d1/hot as the first prefix of the first directory", describe(root))
	}
	checkSizes(t, root, versions)
}

func checkSizes(t *testing.T, n usage.Node, versions []version) {
	t.Helper()
	isDirectory := n.Prefix == "" || strings.HasSuffix(n.Prefix, "/")

	var want usage.Size
	for _, v := range versions {
		if v.key == n.Prefix || (isDirectory && strings.HasPrefix(v.key, n.Prefix)) {
			want.Add(v.size)
		}
	}
	if n.Size != want {
		t.Errorf("%q has %+v, want %+v", n.Prefix, n.Size, want)
	}

	for _, child := range n.Children {
		checkSizes(t, child, versions)
	}
}

func TestTableIsBounded(t *testing.T) {
	table := &table{request: usage.Request{Separator: "/", Depth: 3}, candidates: map[string]*candidate{}}
	for i := range 3 * maxCandidates {
		table.add(fmt.Appendf(nil, "%d/b/c", i), usage.Size{Bytes: 1})
		if len(table.candidates) > maxCandidates {
			t.Fatalf("%d candidates after %d keys, want at most %d", len(table.candidates), i, maxCandidates)
		}
	}
}
