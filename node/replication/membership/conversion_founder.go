package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
)

// This file chooses the founder of a conversion, the member whose database is imported. That database replaces all
// others, so a damaged value in it would become the only value. The members therefore compare checksums of their keys,
// and vote at each revision for which they have one:
//
//	revision   a   b   c
//	96         x   y   x    a and c outvote b
//	100        -   y   z    a stopped earlier; this tie does not matter, because b is already outvoted
//
// Here c is the founder. Without the first row, b and c would be tied, and the conversion would be refused.

// EtcdDigest holds checksums of the keys in the database of an etcd member.
type EtcdDigest struct {
	// Sums maps a revision to the checksum of the history from Compacted up to that revision. Only digests with the
	// same Compacted can be compared.
	Compacted int64            `json:"compacted"`
	Sums      map[int64]uint32 `json:"sums"`
	// Damage explains why the keys cannot be read, or is "".
	Damage string `json:"damage,omitempty"`
}

// readDigest computes this member's digest once. That takes a while for a large database, during which the member
// already answers its probes and its peers.
func (b *Bootstrapper) readDigest(ctx context.Context) error {
	if b.Etcd.isAlone() || b.digest.Load() != nil {
		return nil
	}

	digest, err := b.DigestEtcd(ctx)
	b.digest.Store(digest)
	return err
}

// chooseFounder returns a voter whose keys the others confirm, and whose database has every committed request. newest
// is the voter with the highest applied index, which is known to have those requests. damaged names the voters whose
// keys are wrong.
func chooseFounder(newest answer, voters []answer) (founder answer, damaged []string, _ *obstacle) {
	if i := slices.IndexFunc(voters, func(a answer) bool { return a.EtcdDigestPending }); i >= 0 {
		return answer{}, nil, newObstacle("waiting for a member to compute the checksums of etcd's keys: see its log",
			"peer", voters[i].Name)
	}
	// A single member has no digest. Neither has a member of release 0.2.0, which always expects the newest database.
	if slices.ContainsFunc(voters, func(a answer) bool { return a.EtcdDigest == nil }) {
		return newest, nil, nil
	}

	var sound []answer
	for _, a := range voters {
		if a.EtcdDigest.Damage != "" || isOutvoted(a.EtcdDigest, voters) {
			damaged = append(damaged, a.Name)
		} else {
			sound = append(sound, a)
		}
	}
	if blocked := checkSameKeys(sound); blocked != nil {
		return answer{}, nil, blocked
	}

	candidates := slices.DeleteFunc(sound, func(a answer) bool {
		return a.Etcd.Revision != newest.Etcd.Revision || checkNothingLost(a, voters) != nil
	})
	if len(candidates) == 0 {
		reason := fmt.Sprintf("the newest database, on member %s, is damaged: %s",
			newest.Name, cmp.Or(newest.EtcdDigest.Damage, "its keys differ from those of the majority"))
		return answer{}, nil, refusal(reason, flushAdvice)
	}

	// Leases, users and roles have no revisions, so a difference in them may be harmless. It only affects the choice.
	founder = slices.MaxFunc(candidates, func(a, b answer) int {
		return cmp.Or(
			cmp.Compare(countEqual(a, candidates), countEqual(b, candidates)),
			cmp.Compare(a.Etcd.Applied, b.Etcd.Applied),
		)
	})
	return founder, damaged, nil
}

// isOutvoted reports whether, at some revision, more voters share another checksum than that of d.
func isOutvoted(d *EtcdDigest, voters []answer) bool {
	for revision, own := range d.Sums {
		votes := map[uint32]int{}
		for _, a := range voters {
			if sum, found := a.EtcdDigest.sumAt(d.Compacted, revision); found {
				votes[sum]++
			}
		}

		for _, count := range votes {
			if count > votes[own] {
				return true
			}
		}
	}
	return false
}

func (d *EtcdDigest) sumAt(compacted, revision int64) (sum uint32, found bool) {
	sum, found = d.Sums[revision]
	return sum, found && d.Compacted == compacted
}

// contradicts reports whether the digests have different checksums for the same history.
func (d *EtcdDigest) contradicts(other *EtcdDigest) bool {
	for revision, own := range d.Sums {
		if sum, found := other.sumAt(d.Compacted, revision); found && sum != own {
			return true
		}
	}
	return false
}

// checkSameKeys rejects a difference between voters of which none was outvoted.
func checkSameKeys(voters []answer) *obstacle {
	for i, a := range voters {
		for _, b := range voters[i+1:] {
			if a.EtcdDigest.contradicts(b.EtcdDigest) {
				return refusal(
					fmt.Sprintf("the keys of the members %s and %s differ, and no majority confirms either",
						a.Name, b.Name),
					flushAdvice+"; if they still differ, remove the damaged member, or restore a snapshot")
			}
		}
	}
	return nil
}

// countEqual returns the number of voters that have the same leases, users, roles and compacted revision as a.
func countEqual(a answer, voters []answer) (count int) {
	for _, b := range voters {
		if a.Etcd.Checksum == b.Etcd.Checksum && a.EtcdDigest.Compacted == b.EtcdDigest.Compacted {
			count++
		}
	}
	return count
}
