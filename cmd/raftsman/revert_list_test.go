package main

import (
	"fmt"
	"strings"

	"raftsman.dev/node/nodetest"
)

// This file has the cases from revertCases (see revert_test.go) for how `raftsman revert` lists changes. A series of
// single-key deletions, called a run, is listed as one line. requireRevert runs the command, and checks its exit code
// and output. Values are "secret" because requireRevert also checks that no value is printed.

// deleteOneByOne deletes n keys written by fill, one per revision, and returns the first and the last revision. If
// after is not nil, it is called after each deletion.
func (s revertStore) deleteOneByOne(prefix string, n int, after func(i int)) (first, last int64) {
	for i := range n {
		last = s.write(nodetest.OpDelete(fmt.Sprintf("%s%06d", prefix, i), ""))
		if i == 0 {
			first = last
		}
		if after != nil {
			after(i)
		}
	}
	return first, last
}

func (s revertStore) putRepeatedly(key string, n int) {
	for range n {
		s.write(nodetest.OpPut(key, "secret"))
	}
}

// revertListOfRuns checks that a run of deletions is listed as one line, even if other writes occur during the run.
func revertListOfRuns(s revertStore) {
	// An uninterrupted run is listed with the change before it.
	s.fill("p/", 40, "secret")
	want := s.contents()
	first, last := s.deleteOneByOne("p/", 40, nil)
	s.requireRevert("--prefix p/", exitOK, fmt.Sprintf(`The latest changes:
  revisions %d to %d deleted 40 keys one by one: "p/000000", ...
`, first, last), fmt.Sprint("before that, revision ", first-1, " created 40 keys"))
	s.requireRevert(fmt.Sprint("--prefix p/ -y --to-revision ", first-1), exitOK)
	s.requireContents(want)

	// A run with other writes in between is still one line. Only writes under the prefix count as other changes: two
	// each after the deletions 0, 10, 20 and 30, which makes 8.
	first, last = s.deleteOneByOne("p/", 40, func(i int) {
		s.putRepeatedly("outside", 15)
		if i%10 == 0 {
			s.putRepeatedly(fmt.Sprint("p/new", i), 2)
		}
	})
	line := fmt.Sprintf("  revisions %d to %d deleted 40 keys one by one, among 8 other changes", first, last)
	s.requireRevert("--prefix p/", exitOK, "The latest changes:\n"+line)

	// The latest changes are limited to 10, so 12 puts displace the run. It must then be listed among the largest.
	s.putRepeatedly("p/busy", 12)
	s.requireRevert("--prefix p/", exitOK, "before them:\n"+line)

	// A run may be arbitrarily long.
	s.fill("long/", 2000, "secret")
	first, last = s.deleteOneByOne("long/", 2000, nil)
	s.requireRevert("--prefix long/", exitOK, fmt.Sprintf("revisions %d to %d deleted 2000 keys", first, last))
}

// revertListWithoutRuns checks that unrelated deletions are listed separately.
func revertListWithoutRuns(s revertStore) {
	// An earlier deletion is not part of a run if it is more than 1,000 revisions away, or if more than 10 other
	// changes under the prefix lie in between.
	for prefix, writeInBetween := range map[string]func(){
		"far/":  func() { s.putRepeatedly("outside", 1000) },
		"busy/": func() { s.putRepeatedly("busy/counter", 11) },
	} {
		s.write(nodetest.OpPut(prefix+"early", ""))
		s.fill(prefix, 10, "secret")
		early := s.write(nodetest.OpDelete(prefix+"early", ""))
		writeInBetween()
		first, last := s.deleteOneByOne(prefix, 10, nil)
		s.requireRevert("--prefix "+prefix, exitOK,
			fmt.Sprintf("revision %d deleted 1 key", early),
			fmt.Sprintf("revisions %d to %d deleted 10 keys", first, last))
	}

	// A run needs at least ten deletions.
	s.fill("few/", 9, "secret")
	first, _ := s.deleteOneByOne("few/", 9, nil)
	s.requireRevert("--prefix few/", exitOK, fmt.Sprintf("revision %d deleted 1 key", first))

	// A lock that is repeatedly acquired and released is not a run.
	for range 50 {
		s.write(nodetest.OpPut("lock/a", ""))
		s.write(nodetest.OpDelete("lock/a", ""))
	}
	var out strings.Builder
	if code := s.revert(&out, "--prefix lock/ --limit 100"); code != exitOK {
		s.Errorf("exit code = %d, want 0:\n%s", code, &out)
	}
	if got := strings.Count(out.String(), "deleted 1 key"); got != 50 {
		s.Errorf("listed %d separate lock releases, want 50:\n%s", got, &out)
	}
}

// revertList checks the list of changes that the command prints without --to-revision.
func revertList(s revertStore) {
	// Each case starts with a compacted history, so the list is empty and explains how to undo older changes.
	s.requireRevert("--prefix p/ --limit 3", exitOK, "are compacted", "--prefix p/ --from COPY_URL\n", "No changes")

	// A mistake deletes 600 keys. The next 12 revisions write one key, and the 13th is outside the prefix.
	s.fill("p/"+strings.Repeat("k", 4000), 600, "secret") // their deletion spans several watch fragments
	mistake := s.deleteAll()
	for range 12 {
		s.write(nodetest.OpPut("p/busy", "secret"))
	}
	s.write(nodetest.OpPut("q", "secret"))

	// Only the 10 latest changes are shown by default, but the mistake must still appear as a large earlier change.
	s.requireRevert("--prefix p/", exitOK,
		fmt.Sprintf("latest changes:\n  revision %d changed 1 key: \"p/busy\"\n", mistake+12),
		fmt.Sprintf("before them:\n  revision %d deleted 600 keys", mistake))

	// --limit, --since-revision and --prefix each change the selection.
	s.requireRevert("--prefix p/busy --limit 12", exitOK, fmt.Sprint("revision ", mistake+1, " created 1 key"))
	s.requireRevert(fmt.Sprint("--prefix p/ --since-revision ", mistake+13), exitOK, "not searched", "No changes")
	s.requireRevert("--prefix quiet/", exitOK, "No changes")
}
