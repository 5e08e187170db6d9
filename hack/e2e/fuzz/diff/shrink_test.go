package main

import (
	"io"
	"iter"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/server/etcdapi/v3electionpb"
)

// TestShrinkKeepsRevisions: a difference that needs the exact revision of a write does not need the writes before it.
func TestShrinkKeepsRevisions(t *testing.T) {
	const puts = 1000
	script := slices.Repeat([]op{{Kind: "Put", Req: &pb.PutRequest{}}}, puts)
	script = append(script,
		op{Kind: "Campaign", Req: &v3electionpb.CampaignRequest{}},
		op{Kind: "Proclaim", Req: &v3electionpb.ProclaimRequest{Leader: &v3electionpb.LeaderKey{Rev: puts + 2}}},
	)

	// Every operation writes, and the stores differ after a Proclaim with the revision of the Campaign.
	play := func(ops func(*side) iter.Seq[op]) (done []op, diff string, err error) {
		etcd := newSide(t.Context(), nil, true)
		elected := int64(-1)
		for o := range ops(etcd) {
			o.revisionBefore = etcd.head
			done = append(done, o)
			etcd.head++

			if o.Kind == "Campaign" {
				elected = etcd.head
			}
			if q, ok := o.Req.(*v3electionpb.ProclaimRequest); ok && q.GetLeader().GetRev() == elected {
				return done, "a difference", nil
			}
		}
		return done, "", nil
	}

	played, _, _ := play(func(*side) iter.Seq[op] { return slices.Values(script) })
	if best, _, ok := shrink(t.Context(), play, io.Discard, played); !ok || len(best) != 2 {
		t.Errorf("%d operations are left (reproduced: %v), want the Campaign and the Proclaim", len(best), ok)
	}
}

// TestTranslateRevisions removes the writes of the revisions 2, 3, 5 and 6, and keeps 4 and 7.
func TestTranslateRevisions(t *testing.T) {
	shifts := revisionShifts{{3, 1}, {6, 2}, {7, 3}}
	for then, want := range map[int64]int64{
		-7: -7,
		0:  0,
		1:  1,
		3:  1,
		4:  2,
		6:  2,
		7:  3,
		9:  5,
	} {
		if got := shifts.translate(then); got != want {
			t.Errorf("revision %d becomes %d, want %d", then, got, want)
		}
	}
}
