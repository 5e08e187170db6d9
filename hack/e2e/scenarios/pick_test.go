package scenarios

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// defaultScenarios returns the short names of the scenarios that run by default.
func defaultScenarios() []string {
	return []string{
		"install", "clients", "scan", "scale", "leader killed", "Pod and volume deleted", "isolated leader", "roll",
		"transfer",
		"node drained", "leader's Pod deleted", "bad image", "access", "access by Secret", "backup to a volume",
		"columns",
	}
}

// shortName returns a scenario's name up to the colon.
func shortName(name string) string {
	head, _, _ := strings.Cut(name, ":")
	return head
}

// pick selects the scenarios of a run, based on environment variables:
//
//	RAFTSMAN_E2E_ALL=1       all scenarios, not only the short ones; implied by -run with the name of a scenario
//	RAFTSMAN_E2E_SHARD=2/3   only the second of three shards
//	RAFTSMAN_E2E_RESUME=1    only those that have not passed yet with the same build
type pick struct {
	all       bool
	shard, of int
	passed    []string
}

func newPick(all, shard, run string, passed []string) (pick, error) {
	p := pick{all: all != "" || strings.Contains(run, "/"), shard: 1, of: 1, passed: passed}
	if shard == "" {
		return p, nil
	}
	n, err := fmt.Sscanf(shard, "%d/%d", &p.shard, &p.of)
	if n != 2 || err != nil || p.shard < 1 || p.shard > p.of || fmt.Sprintf("%d/%d", p.shard, p.of) != shard {
		return p, fmt.Errorf("invalid RAFTSMAN_E2E_SHARD=%s: give the number of the shard and their total, such as 1/3",
			shard)
	}
	return p, nil
}

// checkPattern returns an error if the RUN of `make test-e2e` matches no scenario. Such a run would pass after the
// installation alone.
func checkPattern(run string) error {
	// go test replaces spaces in this way, in names and in patterns.
	underscores := strings.NewReplacer(" ", "_")
	pattern, err := regexp.Compile(underscores.Replace(run))
	if err != nil {
		return fmt.Errorf("invalid RUN=%s: %w", run, err)
	}

	var names []string
	for _, x := range (&suite{}).scenarios() {
		if pattern.MatchString(underscores.Replace(x.name)) {
			return nil
		}
		names = append(names, x.name)
	}
	return fmt.Errorf("RUN=%s matches none of these scenarios:\n  %s", run, strings.Join(names, "\n  "))
}

// takes reports whether scenario i runs. Vital ones always do.
func (p pick) takes(i int, name string, vital bool) bool {
	return vital ||
		((p.all || slices.Contains(defaultScenarios(), shortName(name))) && i%p.of == p.shard-1 &&
			!slices.Contains(p.passed, name))
}

// record is the stored result of a scenario.
type record struct {
	Scenario, Build string
	Passed          bool
	Took            time.Duration
	Rows            []row
	Words           []string
}

func (s *suite) recordsFile() string { return filepath.Join(s.dir, "records.jsonl") }

// resume reads the records of earlier runs with the same build, or removes them, and selects the scenarios.
func (s *suite) resume(t *testing.T) pick {
	t.Helper()
	sum := sha256.New()
	for _, program := range productPrograms() {
		binary, err := os.ReadFile(filepath.Join(s.dir, program))
		if err != nil {
			t.Fatal(err)
		}
		sum.Write(binary)
	}

	var err error
	s.build = fmt.Sprintf("%x-%s%s", sum.Sum(nil)[:8], s.kubernetes, os.Getenv("RAFTSMAN_E2E_STORE"))
	if os.Getenv("RAFTSMAN_E2E_RESUME") != "" {
		s.records, err = readRecords(s.recordsFile(), s.build)
	} else if err = os.Remove(s.recordsFile()); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		t.Fatal(err)
	}

	var passed []string
	for _, r := range s.records {
		passed = append(passed, r.Scenario)
	}

	p, err := newPick(os.Getenv("RAFTSMAN_E2E_ALL"), os.Getenv("RAFTSMAN_E2E_SHARD"),
		flag.Lookup("test.run").Value.String(), passed)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// readRecords returns the latest records of scenarios that passed with the given build. It ignores a truncated line.
func readRecords(file, build string) ([]record, error) {
	f, err := os.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()

	var all []record
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var r record
		if json.Unmarshal(lines.Bytes(), &r) != nil || r.Build != build {
			continue
		}
		all = slices.DeleteFunc(all, func(o record) bool { return o.Scenario == r.Scenario })
		if r.Passed {
			all = append(all, r)
		}
	}

	return all, lines.Err()
}

// recordScenario stores the record of a scenario that has just ended.
func (s *suite) recordScenario(t *testing.T, passed bool, took time.Duration) {
	t.Helper()
	r := record{s.scene, s.build, passed, took, s.rows, s.seen.Words()}
	s.rows = nil
	s.records = append(slices.DeleteFunc(s.records, func(o record) bool { return o.Scenario == r.Scenario }), r)
	text, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}

	f, err := os.OpenFile(s.recordsFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err == nil {
		_, err = f.Write(append(text, '\n'))
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Error(err)
	}
}

// printTable prints the table of all recorded operations.
func (s *suite) printTable(t *testing.T, scenarios int) {
	t.Helper()
	var rows []row
	passed := 0
	for _, r := range s.records {
		rows = append(rows, r.Rows...)
		if r.Passed {
			passed++
		}
	}
	s.say("%d of %d scenarios have passed\n%s\n%s", passed, scenarios, table(rows), worstGaps(rows))
	t.Logf("%d of %d scenarios have passed\n%s\n%s", passed, scenarios, table(rows), worstGaps(rows))
}

func TestPick(t *testing.T) {
	names := []string{"install: a", "image: b", "scale: c", "roll: d", "hibernate: e", "two nodes: f"}
	taken := func(p pick) []string {
		var all []string
		for i, n := range names {
			if p.takes(i, n, i == 0) {
				all = append(all, shortName(n))
			}
		}
		return all
	}

	cases := []struct {
		all, shard, run string
		passed          []string
		want            string
	}{
		{"", "", "", nil, "install scale roll"},
		{"", "", "TestEndToEnd", nil, "install scale roll"},
		// -run selects among them
		{"", "", "TestEndToEnd/(install|hib)", nil, "install image scale roll hibernate two nodes"},
		{"1", "", "", nil, "install image scale roll hibernate two nodes"},
		{"1", "1/2", "", nil, "install scale hibernate"},
		{"1", "2/2", "", nil, "install image roll two nodes"},
		{"1", "", "", []string{"install: a", "roll: d"}, "install image scale hibernate two nodes"},
	}

	for _, c := range cases {
		p, err := newPick(c.all, c.shard, c.run, c.passed)
		if got := strings.Join(taken(p), " "); err != nil || got != c.want {
			t.Errorf("%+v: took %s (%v)", c, got, err)
		}
	}

	for _, bad := range []string{"0/3", "4/3", "1", "x/y", "1/3/5"} {
		if _, err := newPick("", bad, "", nil); err == nil {
			t.Errorf("shard %s is accepted", bad)
		}
	}
}

func TestRecords(t *testing.T) {
	s := &suite{dir: t.TempDir(), build: "b", seen: nil}
	text := `{"Scenario":"a","Build":"b","Passed":true}
{"Scenario":"c","Build":"b","Passed":true}
{"Scenario":"c","Build":"b","Passed":false}
{"Scenario":"d","Build":"other","Passed":true}
{"Scenario":"e","Build":"b","Pas`

	if err := os.WriteFile(s.recordsFile(), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}

	all, err := readRecords(s.recordsFile(), "b")
	if err != nil || len(all) != 1 || all[0].Scenario != "a" {
		t.Errorf("records: %+v %v", all, err)
	}
}

// TestScenarios needs no cluster. Names must be unique, because records refer to them, and every name in brief must
// exist.
func TestScenarios(t *testing.T) {
	known := map[string]bool{}
	heads := map[string]bool{}
	for _, x := range (&suite{}).scenarios() {
		if known[x.name] || x.run == nil || shortName(x.name) == x.name {
			t.Errorf("%q is a duplicate, has no function, or does not say what it checks", x.name)
		}
		known[x.name], heads[shortName(x.name)] = true, true
	}

	if len(known) < 40 {
		t.Errorf("%d scenarios, want at least 40", len(known))
	}

	for _, b := range defaultScenarios() {
		if !heads[b] {
			t.Errorf("no scenario %q, which is in brief", b)
		}
	}
}

func TestCheckPattern(t *testing.T) {
	for run, valid := range map[string]bool{
		"":                      true,
		"leader killed":         true,
		"scale:|leader.killed:": true,
		"no such scenario":      false,
		"(":                     false,
	} {
		if err := checkPattern(run); (err == nil) != valid {
			t.Errorf("RUN=%s: got the error %v, want valid=%v", run, err, valid)
		}
	}
}
