// Package quorum computes majorities of plain and joint configurations (thesis §3.3, §4.3). It does not depend on
// package raft: IDs and values can be of any type.
package quorum

import (
	"cmp"
	"slices"
)

// Outcome is the state of a vote. The values are ordered from worst to best, so the outcome of a joint vote is the
// minimum of the outcomes in its two halves.
type Outcome uint8

const (
	// Lost means that in at least one half, a majority can no longer vote yes.
	Lost Outcome = iota
	// Pending means that the outcome depends on votes that are still missing.
	Pending
	// Won means that a majority of each half has voted yes.
	Won
)

// Size returns the size of a majority of n voters.
func Size(n int) int { return n/2 + 1 }

// Joint is a set of voters. During a membership change it has two halves, the new voters (Incoming) and the old voters
// (Outgoing), and every decision needs a majority of both. Otherwise Outgoing is empty.
type Joint[ID comparable] struct {
	Incoming, Outgoing []ID
}

// Has reports whether id votes in either half.
func (j Joint[ID]) Has(id ID) bool {
	return slices.Contains(j.Incoming, id) || slices.Contains(j.Outgoing, id)
}

// Reached returns the largest value that a majority of each half has reached, or the zero value if there are no voters.
// For example, if value returns each voter's match index, the result is the highest index that is replicated on a
// quorum.
func Reached[ID comparable, V cmp.Ordered](j Joint[ID], value func(ID) V) V {
	in := reached(j.Incoming, value)
	if len(j.Outgoing) == 0 {
		return in
	}
	return min(in, reached(j.Outgoing, value))
}

func reached[ID comparable, V cmp.Ordered](ids []ID, value func(ID) V) V {
	var zero V
	if len(ids) == 0 {
		return zero
	}
	var buf [15]V
	sorted := buf[:0]
	for _, id := range ids {
		sorted = append(sorted, value(id))
	}

	// For example, with the values 2 4 7 8 9, three of five voters have reached 7.
	slices.Sort(sorted)
	return sorted[len(ids)-Size(len(ids))]
}

// Vote returns the state of an election. A voter that is missing from answers has not voted yet.
//
// Because outcomes are ordered, votes are counted in the same way as match indexes. For example, {Lost, Pending, Won}
// gives Pending, and {Lost, Won, Won} gives Won.
func Vote[ID comparable](j Joint[ID], answers map[ID]bool) Outcome {
	return Reached(j, func(id ID) Outcome {
		yes, ok := answers[id]
		switch {
		case !ok:
			return Pending
		case yes:
			return Won
		}
		return Lost
	})
}
