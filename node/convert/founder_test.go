package convert

import (
	"strings"
	"testing"

	"raftsman.dev/node/replication/survey"
)

// withDigests gives each member of seen a digest. A text has one checksum for each revision from 1 to 5, so "xxy" is a
// member that stopped at revision 3. It returns seen.
func withDigests(seen survey.Result, texts ...string) survey.Result {
	for i, a := range seen.All() {
		digest := &survey.EtcdDigest{Compacted: 1, Sums: map[int64]uint32{}}
		for j, sum := range texts[i] {
			digest.Sums[int64(j+1)] = uint32(sum)
		}

		behind := uint64(5 - len(texts[i]))
		a.Etcd.Revision -= int64(behind)
		a.Etcd.Applied -= behind
		editAnswer(seen, a.Name, func(a *survey.Answer) { a.EtcdDigest = digest })
	}
	return seen
}

// No database is imported that another member contradicts, unless more members confirm it.
func TestConversionImportsTheKeysOfTheMajority(t *testing.T) {
	const tie, newestDamaged = "no majority confirms", "is damaged"

	for _, test := range []struct {
		name             string
		digests          []string
		founder, refusal string
	}{
		{"all agree", []string{"xxxxx", "xxxxx", "xxxxx"}, "a", ""},
		{"all agree as far as they have come", []string{"x", "xxx", "xxxxx"}, "c", ""},
		{"the first is damaged", []string{"xyyyy", "xxxxx", "xxxxx"}, "b", ""},
		{"the last is damaged", []string{"xxxxx", "xxxxx", "yyyyy"}, "a", ""},
		{"two of five are damaged", []string{"yyyyy", "yyyyy", "xxxxx", "xxxxx", "xxxxx"}, "c", ""},
		{"a member that is behind is damaged", []string{"yy", "xxxxx", "xxxxx"}, "b", ""},
		{"a member that is behind decides", []string{"xx", "xyyyy", "xxxxx"}, "c", ""},
		{"a member that is behind cannot decide", []string{"xx", "xxxyy", "xxxxx"}, "", tie},
		{"two members differ", []string{"xxxxx", "xxxxy"}, "", tie},
		{"all differ", []string{"xxxxx", "yyyyy", "zzzzz"}, "", tie},
		{"the only member with all writes is damaged", []string{"yyyyy", "xxxx", "xxxx"}, "", newestDamaged},
	} {
		plan, obstacle := planOfA(withDigests(stoppedEtcd(len(test.digests)), test.digests...))
		if plan.founder.Name != test.founder || !strings.Contains(obstacle, test.refusal) {
			t.Errorf("%s: founder = %q, obstacle = %q, want %q and %q",
				test.name, plan.founder.Name, obstacle, test.founder, test.refusal)
		}
	}
}

// Each case changes the answer of member a, which would otherwise be the founder.
func TestChoiceOfTheFounder(t *testing.T) {
	intact := func() survey.Result { return withDigests(stoppedEtcd(3), "xxxxx", "xxxxx", "xxxxx") }
	before, _ := planOfA(intact())
	unreadable := &survey.EtcdDigest{Damage: "bad page"}

	for name, test := range map[string]struct {
		edit    func(*survey.Answer)
		founder string
	}{
		"it cannot read its keys":      {func(a *survey.Answer) { a.EtcdDigest = unreadable }, "b"},
		"it has other users or leases": {func(a *survey.Answer) { a.Etcd.Checksum++ }, "b"},
		"it has compacted differently": {func(a *survey.Answer) { a.EtcdDigest.Compacted++ }, "b"},
		"it reports no digest":         {func(a *survey.Answer) { a.EtcdDigest = nil }, "a"},
		"it is still reading its keys": {func(a *survey.Answer) { a.EtcdDigestPending = true }, ""},
	} {
		seen := intact()
		editAnswer(seen, "a", test.edit)

		plan, obstacle := planOfA(seen)
		if plan.founder.Name != test.founder {
			t.Errorf("%s: founder = %q (obstacle %q), want %q", name, plan.founder.Name, obstacle, test.founder)
		}
		if (plan.cluster == before.cluster) != (test.founder == "a") {
			t.Errorf("%s: the cluster ID is %v and was %v, want it to change with the founder",
				name, plan.cluster, before.cluster)
		}
	}

	// A change of leaders raises the applied index, but adds no request.
	seen := withDigests(stoppedEtcd(3), "yyyyy", "xxxxx", "xxxxx")
	seen.Answers["a"].Etcd.Applied++
	seen.Answers["a"].Etcd.LastRequest++
	for _, a := range seen.All() {
		a.Etcd.Last++
	}
	if plan, obstacle := planOfA(seen); plan.founder.Name != "b" {
		t.Errorf("the damaged member is one entry ahead: founder = %q (%s), want b", plan.founder.Name, obstacle)
	}

	// Now that entry is in all logs, and may be a request without a revision, such as a new user.
	for _, a := range seen.All() {
		a.Etcd.LastRequest = a.Etcd.Last
	}
	wantObstacle(t, seen, "is damaged")
}
