package main

import (
	"fmt"
	"strings"

	"raftsman.dev/node/nodetest"
)

// deleteOneByOne deletes the keys that fill has written, and returns the first and the last revision of that. It calls
// after, if not nil, after each deletion.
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

// revertListOfRuns: a run of single deletions is one line, also with other writes in it.
func revertListOfRuns(s revertStore) {
	s.fill("p/", 40, "secret")
	want := s.contents()
	first, last := s.deleteOneByOne("p/", 40, nil)
	s.requireRevert("--prefix p/", 0, fmt.Sprintf(`The latest changes:
  revisions %d to %d deleted 40 keys one by one: "p/000000", ... (undo with --to-revision %d)
  revision %d created 40 keys`, first, last, first-1, first-1))
	s.requireRevert(fmt.Sprint("--prefix p/ -y --to-revision ", first-1), 0)
	s.requireContents(want)

	first, last = s.deleteOneByOne("p/", 40, func(i int) {
		s.putRepeatedly("outside", 15)
		if i%10 == 0 {
			s.putRepeatedly(fmt.Sprint("p/new", i), 2)
		}
	})
	line := fmt.Sprintf("  revisions %d to %d deleted 40 keys one by one, among 8 other changes", first, last)
	s.requireRevert("--prefix p/", 0, "The latest changes:\n"+line)
	s.putRepeatedly("p/busy", 12)
	s.requireRevert("--prefix p/", 0, "before them:\n"+line)

	s.fill("long/", 2000, "secret")
	first, last = s.deleteOneByOne("long/", 2000, nil)
	s.requireRevert("--prefix long/", 0, fmt.Sprintf("revisions %d to %d deleted 2000 keys", first, last))
}

// revertListWithoutRuns: deletions that have nothing to do with each other keep their own lines.
func revertListWithoutRuns(s revertStore) {
	for prefix, separate := range map[string]func(){
		"far/":  func() { s.putRepeatedly("outside", 1000) },
		"busy/": func() { s.putRepeatedly("busy/counter", 11) },
	} {
		s.write(nodetest.OpPut(prefix+"early", ""))
		s.fill(prefix, 10, "secret")
		early := s.write(nodetest.OpDelete(prefix+"early", ""))
		separate()
		first, last := s.deleteOneByOne(prefix, 10, nil)
		s.requireRevert("--prefix "+prefix, 0,
			fmt.Sprintf("revision %d deleted 1 key", early),
			fmt.Sprintf("revisions %d to %d deleted 10 keys", first, last))
	}

	s.fill("few/", 9, "secret")
	first, _ := s.deleteOneByOne("few/", 9, nil)
	s.requireRevert("--prefix few/", 0, fmt.Sprintf("revision %d deleted 1 key", first))

	for range 50 {
		s.write(nodetest.OpPut("lock/a", ""))
		s.write(nodetest.OpDelete("lock/a", ""))
	}
	var out strings.Builder
	if s.revert(&out, "--prefix lock/ --limit 100") != 0 || strings.Count(out.String(), "deleted 1 key") != 50 {
		s.Errorf("the releases of a lock are not listed one by one:\n%s", &out)
	}
}
