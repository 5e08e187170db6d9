package quorum

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// The naive reference functions below enumerate every subset of the voters. They are slow, but obviously correct. A
// Joint configuration has two halves, the Incoming and the Outgoing voters. Outgoing is empty unless a membership
// change is in progress.

// subsets calls visit with every subset of ids.
func subsets(ids []int, visit func(set map[int]bool)) {
	for bits := range 1 << len(ids) {
		set := map[int]bool{}
		for i, id := range ids {
			if bits&(1<<i) != 0 {
				set[id] = true
			}
		}
		visit(set)
	}
}

// isQuorum reports whether set contains a majority of each half of j.
func isQuorum(j Joint[int], set map[int]bool) bool {
	of := func(ids []int) bool {
		n := 0
		for _, id := range ids {
			if set[id] {
				n++
			}
		}
		return 2*n > len(ids)
	}
	return of(j.Incoming) && (len(j.Outgoing) == 0 || of(j.Outgoing))
}

// naiveReached returns the largest value that all members of some quorum have reached.
func naiveReached(j Joint[int], values map[int]int) int {
	best := 0
	subsets(allVoters(j), func(set map[int]bool) {
		if !isQuorum(j, set) {
			return
		}
		least := 1 << 30
		for id := range set {
			least = min(least, values[id])
		}
		best = max(best, least)
	})
	return best
}

// naiveVote tries all possible answers of the voters that have not answered yet.
func naiveVote(j Joint[int], answers map[int]bool) Outcome {
	var missing []int
	for _, id := range allVoters(j) {
		if _, ok := answers[id]; !ok {
			missing = append(missing, id)
		}
	}

	wins, losses := 0, 0
	subsets(missing, func(extra map[int]bool) {
		yes := map[int]bool{}
		for id, voted := range answers {
			if voted {
				yes[id] = true
			}
		}

		for id := range extra {
			yes[id] = true
		}

		if isQuorum(j, yes) {
			wins++
		} else {
			losses++
		}
	})

	switch {
	case losses == 0:
		return Won
	case wins == 0:
		return Lost
	}

	return Pending
}

func allVoters(j Joint[int]) []int {
	seen := map[int]bool{}
	var all []int
	for _, id := range append(append([]int{}, j.Incoming...), j.Outgoing...) {
		if !seen[id] {
			seen[id] = true
			all = append(all, id)
		}
	}
	return all
}

// randomCase returns a random configuration, with a random value and vote for each ID. Each half has up to 7 voters,
// and the halves may overlap.
func randomCase(rng *rand.Rand) (Joint[int], map[int]int, map[int]bool) {
	half := func() []int {
		return rng.Perm(9)[:rng.IntN(8)]
	}
	j := Joint[int]{Incoming: half()}
	if len(j.Incoming) > 0 && rng.IntN(2) == 0 {
		j.Outgoing = half()
	}

	values, answers := map[int]int{}, map[int]bool{}
	for id := range 9 {
		values[id] = rng.IntN(6)
		if roll := rng.IntN(3); roll > 0 {
			answers[id] = roll == 1
		}
	}

	return j, values, answers
}

func TestAgainstNaive(t *testing.T) {
	for seed := range uint64(3000) {
		j, values, answers := randomCase(rand.New(rand.NewPCG(seed, 7)))
		what := fmt.Sprintf("seed=%d voters=%v values=%v answers=%v", seed, j, values, answers)
		if got, want := Reached(j, func(id int) int { return values[id] }), naiveReached(j, values); got != want {
			t.Errorf("%s: Reached = %d, want %d", what, got, want)
		}

		voted := map[int]bool{}
		for _, id := range allVoters(j) {
			if yes, ok := answers[id]; ok {
				voted[id] = yes
			}
		}

		got := Vote(j, answers)
		if want := naiveVote(j, voted); got != want {
			t.Errorf("%s: Vote = %d, want %d", what, got, want)
		}
	}
}

// TestQuorumsIntersect checks that any two quorums of a configuration share a member, and that a quorum of a joint
// configuration also intersects every majority of either half (thesis §4.3).
func TestQuorumsIntersect(t *testing.T) {
	for seed := range uint64(40) {
		j, _, _ := randomCase(rand.New(rand.NewPCG(seed, 8)))
		for _, other := range []Joint[int]{j, {Incoming: j.Incoming}, {Incoming: j.Outgoing}} {
			if len(j.Incoming) == 0 || len(other.Incoming) == 0 {
				continue
			}
			// The members outside a quorum must not form a quorum themselves.
			subsets(allVoters(j), func(set map[int]bool) {
				if !isQuorum(j, set) {
					return
				}

				rest := map[int]bool{}
				for _, id := range allVoters(other) {
					if !set[id] {
						rest[id] = true
					}
				}

				if isQuorum(other, rest) {
					t.Fatalf("seed=%d: quorum %v of %v does not intersect quorum %v of %v", seed, set, j, rest, other)
				}
			})
		}
	}
}

func TestNoVoters(t *testing.T) {
	if got := Reached(Joint[int]{}, func(int) int { return 5 }); got != 0 {
		t.Errorf("Reached without voters = %d, want 0", got)
	}
	if got := Vote(Joint[int]{}, map[int]bool{1: true}); got != Lost {
		t.Errorf("Vote without voters = %d, want Lost", got)
	}
}

func TestSize(t *testing.T) {
	for n, want := range []int{1, 1, 2, 2, 3, 3, 4, 4} {
		if got := Size(n); got != want {
			t.Errorf("Size(%d) = %d, want %d", n, got, want)
		}
	}
}

// TestManyVoters uses more voters than fit into Reached's stack buffer.
func TestManyVoters(t *testing.T) {
	var j Joint[int]
	for id := range 101 {
		j.Incoming = append(j.Incoming, id)
	}
	if got := Reached(j, func(id int) int { return id }); got != 50 {
		t.Errorf("Reached for the values 0 to 100 = %d, want 50", got)
	}
}

// TestReachedIsValueOfVoter checks that Reached returns a voter's value, not zero, when all values are negative.
func TestReachedIsValueOfVoter(t *testing.T) {
	for n := 1; n <= 20; n++ {
		var j Joint[int]
		for id := range n {
			j.Incoming = append(j.Incoming, id)
		}
		if got := Reached(j, func(int) int { return -5 }); got != -5 {
			t.Errorf("Reached for %d voters at -5 = %d, want -5", n, got)
		}
	}
}
