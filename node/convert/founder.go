package convert

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"raftsman.dev/node/replication/bootstrap"
	"raftsman.dev/node/replication/survey"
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

// readDigest computes this member's digest once. That takes a while for a large database, during which the member
// already answers its probes and its peers.
func (c *Converter) readDigest(ctx context.Context) error {
	if c.etcd.IsAlone() || c.digest.Load() != nil {
		return nil
	}

	digest, err := c.source.Digest(ctx)
	c.digest.Store(digest)
	return err
}

// chooseFounder returns a voter whose keys the others confirm, and whose database has every committed request. newest
// is the voter with the highest applied index, which is known to have those requests. damaged names the voters whose
// keys are wrong.
func chooseFounder(
	newest survey.Answer,
	voters []survey.Answer,
) (founder survey.Answer, damaged []string, _ *bootstrap.Obstacle) {
	if i := slices.IndexFunc(voters, func(a survey.Answer) bool { return a.EtcdDigestPending }); i >= 0 {
		return survey.Answer{}, nil, bootstrap.NewObstacle(
			"waiting for a member to compute the checksums of etcd's keys: see its log", "peer", voters[i].Name)
	}
	// A single member has no digest.
	if slices.ContainsFunc(voters, func(a survey.Answer) bool { return a.EtcdDigest == nil }) {
		return newest, nil, nil
	}

	var sound []survey.Answer
	for _, a := range voters {
		if a.EtcdDigest.Damage != "" || isOutvoted(a.EtcdDigest, voters) {
			damaged = append(damaged, a.Name)
		} else {
			sound = append(sound, a)
		}
	}
	if blocked := checkSameKeys(sound); blocked != nil {
		return survey.Answer{}, nil, blocked
	}

	candidates := slices.DeleteFunc(sound, func(a survey.Answer) bool {
		return a.Etcd.Revision != newest.Etcd.Revision || checkNothingLost(a, voters) != nil
	})
	if len(candidates) == 0 {
		reason := fmt.Sprintf("the newest database, on member %s, is damaged: %s",
			newest.Name, cmp.Or(newest.EtcdDigest.Damage, "its keys differ from those of the majority"))
		return survey.Answer{}, nil, refuse(reason, flushAdvice)
	}

	// Leases, users and roles have no revisions, so a difference in them may be harmless. It only affects the choice.
	founder = slices.MaxFunc(candidates, func(a, b survey.Answer) int {
		return cmp.Or(
			cmp.Compare(countEqual(a, candidates), countEqual(b, candidates)),
			cmp.Compare(a.Etcd.Applied, b.Etcd.Applied),
		)
	})
	return founder, damaged, nil
}

// isOutvoted reports whether, at some revision, more voters share another checksum than that of d.
func isOutvoted(d *survey.EtcdDigest, voters []survey.Answer) bool {
	for revision, own := range d.Sums {
		votes := map[uint32]int{}
		for _, a := range voters {
			if sum, found := sumAt(a.EtcdDigest, d.Compacted, revision); found {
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

func sumAt(d *survey.EtcdDigest, compacted, revision int64) (sum uint32, found bool) {
	sum, found = d.Sums[revision]
	return sum, found && d.Compacted == compacted
}

// contradicts reports whether the digests have different checksums for the same history.
func contradicts(d *survey.EtcdDigest, other *survey.EtcdDigest) bool {
	for revision, own := range d.Sums {
		if sum, found := sumAt(other, d.Compacted, revision); found && sum != own {
			return true
		}
	}
	return false
}

// checkSameKeys rejects a difference between voters of which none was outvoted.
func checkSameKeys(voters []survey.Answer) *bootstrap.Obstacle {
	for i, a := range voters {
		for _, b := range voters[i+1:] {
			if contradicts(a.EtcdDigest, b.EtcdDigest) {
				return refuse(
					fmt.Sprintf("the keys of the members %s and %s differ, and no majority confirms either",
						a.Name, b.Name),
					flushAdvice+"; if they still differ, remove the damaged member, or restore a snapshot")
			}
		}
	}
	return nil
}

// countEqual returns the number of voters that have the same leases, users, roles and compacted revision as a.
func countEqual(a survey.Answer, voters []survey.Answer) (count int) {
	for _, b := range voters {
		if a.Etcd.Checksum == b.Etcd.Checksum && a.EtcdDigest.Compacted == b.EtcdDigest.Compacted {
			count++
		}
	}
	return count
}
