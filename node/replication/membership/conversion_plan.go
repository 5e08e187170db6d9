package membership

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"raftsman.dev/node/raft"
)

// EtcdState describes the files of a stopped etcd member. All IDs and indexes are etcd's.
type EtcdState struct {
	Member  uint64 `json:"member"`
	Cluster uint64 `json:"cluster"`
	// Applied is the index of the last entry in the database, and Revision its revision.
	Applied  uint64 `json:"applied"`
	Revision int64  `json:"revision"`
	// LastRequest is the index of the last entry in the log that changes data or the membership, or else Applied.
	LastRequest uint64 `json:"lastRequest"`
	// Last is the index of the last entry of any kind, and at least Applied.
	Last uint64 `json:"last"`
	// NeverRan says that the member has never had a leader, as after `etcdutl snapshot restore`.
	NeverRan bool `json:"neverRan"`
	// Checksum covers the leases, users and roles, which change without a new revision.
	Checksum uint32 `json:"checksum"`
	// Members is the member list at Applied.
	Members []EtcdPeer `json:"members"`
}

// EtcdPeer is an entry of etcd's member list.
type EtcdPeer struct {
	ID      uint64 `json:"id"`
	Name    string `json:"name"`
	Address string `json:"address"`
	Learner bool   `json:"learner"`
}

// isSamePeer ignores the names, because a member publishes its name at every start.
func isSamePeer(a, b EtcdPeer) bool { return a.ID == b.ID && a.Address == b.Address }

func (e *EtcdState) isAlone() bool { return len(e.Members) == 1 && e.Members[0].ID == e.Member }

func (e *EtcdState) addresses() (all []string) {
	for _, x := range e.Members {
		all = append(all, x.Address)
	}
	return all
}

// Check returns why the files of this member prevent a conversion, whatever the other members have, or nil.
func (e *EtcdState) Check() error {
	if i := slices.IndexFunc(e.Members, func(x EtcdPeer) bool { return x.Learner }); i >= 0 {
		return fmt.Errorf("member %s is a learner: start etcd again, and promote or remove that member",
			e.Members[i].Name)
	}
	if e.isAlone() && e.LastRequest > e.Applied {
		return fmt.Errorf("%s: %s", lacksWrites, flushAdvice)
	}
	return nil
}

const (
	lacksWrites = "etcd may have acknowledged writes that are only in its log, and not in its database"
	// etcd 3.4 records its applied index only when it writes a key.
	flushAdvice = "start etcd again on all members, stop the clients, write any key, and stop etcd with SIGTERM"
)

// conversionPlan is what follows from the answers of all voters of an etcd cluster.
type conversionPlan struct {
	// cluster is the ID that the new cluster must have.
	cluster raft.ClusterID
	// voters are its members, and founder is the one with the newest database.
	voters  []raft.Member
	founder raft.Member
	// lockedOut are the members on which etcd can no longer start, and joined the names of those that have a cluster.
	lockedOut []raft.MemberID
	joined    []string
}

// planConversion returns the plan, or why there is none. own describes the files of the member self.
func planConversion(self raft.Member, own *EtcdState, seen survey) (conversionPlan, *obstacle) {
	voters, blocked := findVoters(self, own, seen)
	if blocked != nil {
		return conversionPlan{}, blocked
	}

	founder := slices.MaxFunc(voters, func(a, b answer) int { return cmp.Compare(a.Etcd.Applied, b.Etcd.Applied) })
	if blocked := cmp.Or(checkSameHistory(founder, voters), checkNothingLost(founder, voters)); blocked != nil {
		return conversionPlan{}, blocked
	}

	plan := conversionPlan{cluster: convertedClusterID(voters)}
	for i, a := range voters {
		x := newMember(a.Identity, own.Members[i].Address)
		if len(voters) == 1 {
			x.PeerAddress = self.PeerAddress // see surveyEtcd
		}

		plan.voters = append(plan.voters, x)
		if a.Member == founder.Member {
			plan.founder = x
		}
		if a.EtcdLockedOut {
			plan.lockedOut = append(plan.lockedOut, a.Member)
		}
		if a.Cluster != 0 {
			plan.joined = append(plan.joined, a.Name)
		}
	}
	return plan, nil
}

// findVoters returns the answer of each listed member. That a member answers as Raftsman proves that its etcd has
// stopped.
//
// All members must have the same list. etcd's --force-new-cluster keeps the IDs of the cluster and of the survivor, so
// only the lists show that some members belong to the cluster that it has replaced. A change of the list that no
// database has yet is a request like any other, for which checkNothingLost refuses.
func findVoters(self raft.Member, own *EtcdState, seen survey) ([]answer, *obstacle) {
	if !slices.ContainsFunc(own.Members, func(x EtcdPeer) bool { return x.ID == own.Member }) {
		return nil, refusal("this member is not in etcd's member list, so it was removed or has never joined",
			"stop it, and add it to the converted cluster with an empty data directory")
	}

	var voters []answer
	var silent, addresses []string
	for _, x := range own.Members {
		a, answered := seen.answers[x.Address]
		at := x.Name + " at " + x.Address

		switch {
		case !answered:
			silent = append(silent, at)
			addresses = append(addresses, x.Address)
		case a.Etcd == nil && a.hasCluster():
			return nil, refusal(fmt.Sprintf("member %s already belongs to the Raftsman cluster %v", at, a.Cluster),
				"to restore a snapshot, restore it on that member too; if that cluster has the data that you want, "+
					"stop this member, move its data directory away, and add it to that cluster")
		case a.Etcd == nil:
			return nil, refusal(fmt.Sprintf("member %s has no data", at),
				"check its --data-dir; if its data is lost, start etcd again, and remove that member; "+
					"to restore a snapshot, restore it on that member too")
		case a.Etcd.Cluster != own.Cluster || a.Etcd.Member != x.ID:
			return nil, refusal(fmt.Sprintf("member %s has the files of another etcd member or cluster", at),
				"check its --data-dir; to restore a snapshot, use the same --initial-cluster and "+
					"--initial-cluster-token on all members")
		case !slices.EqualFunc(a.Etcd.Members, own.Members, isSamePeer):
			return nil, refusal(fmt.Sprintf("member %s has another member list than this member", at),
				"stop the members that were removed or replaced; start etcd again on all others, "+
					"and wait until they have caught up")
		case x.ID == own.Member && a.Member != self.ID:
			return nil, refusal(fmt.Sprintf("this member has a copy of the files of member %s", at),
				"to create a separate cluster from a copy, restore a snapshot")
		}
		voters = append(voters, a)
	}

	if len(silent) > 0 {
		o := newObstacle("waiting for all members of the etcd cluster to run Raftsman",
			"waitingFor", silent,
			"next", "replace etcd on these members. The handshake fails while a member runs etcd, and a member "+
				"does not answer while it imports the data. If a member is gone for good, start etcd again "+
				"on the others, and remove that member")
		o.cause = seen.causes(addresses)
		return nil, o
	}
	return voters, nil
}

// checkSameHistory refuses databases that are not states of one history. A restore begins a new history under the same
// cluster ID. If it has missed a member, the old database of that member would look like the newest, and would undo it.
func checkSameHistory(founder answer, voters []answer) *obstacle {
	const advice = "restore the same snapshot with the same flags on all members; if you have restored nothing, " +
		"start etcd again on all members, and compare them with `etcdctl endpoint hashkv --cluster`"

	confirmed := 0
	for _, a := range voters {
		hasOtherRevision := a.Etcd.Applied == founder.Etcd.Applied && a.Etcd.Revision != founder.Etcd.Revision
		isOtherSnapshot := a.Etcd.NeverRan && a.Etcd.Checksum != founder.Etcd.Checksum

		switch {
		case a.Etcd.NeverRan != founder.Etcd.NeverRan:
			return refusal(fmt.Sprintf("only one of the members %s and %s was restored from a snapshot, "+
				"or has never run", a.Name, founder.Name), advice)
		case hasOtherRevision, isOtherSnapshot, a.Etcd.Revision > founder.Etcd.Revision:
			return refusal(fmt.Sprintf("the members %s and %s have different data (revisions %d and %d)",
				a.Name, founder.Name, a.Etcd.Revision, founder.Etcd.Revision), advice)
		case a.Etcd.Last >= founder.Etcd.Applied:
			confirmed++
		}
	}

	// The founder has applied only committed entries, and those are in the logs of a majority. Otherwise that majority
	// has begun another history, in which etcd may have acknowledged writes since.
	if 2*confirmed <= len(voters) {
		return refusal(fmt.Sprintf("member %s is ahead of the logs of the majority, so they have different data",
			founder.Name), advice)
	}
	return nil
}

// checkNothingLost refuses if the founder's database may lack a request that etcd has committed. Such a request is in
// the logs of a majority:
//
//	last request in the logs   newest database   result
//	7 7 9                      7                 8 and 9 are in one log, so no client has seen them succeed
//	7 8 9                      7                 8 may be committed
//
// Exactly half of the logs is also enough to refuse. etcd changes its quorum only when it applies a change of the
// membership, so two of four voters may have committed a request while there were three.
func checkNothingLost(founder answer, voters []answer) *obstacle {
	var ahead []string
	for _, a := range voters {
		if a.Etcd.LastRequest > founder.Etcd.Applied {
			ahead = append(ahead, a.Name)
		}
	}

	if 2*len(ahead) >= len(voters) {
		return refusal(fmt.Sprintf("%s (the logs of %v)", lacksWrites, ahead), flushAdvice)
	}
	return nil
}

// convertedClusterID returns a cluster ID that changes whenever etcd has changed a member's data, or a member has lost
// its copy. It is as random as the members' IDs.
func convertedClusterID(voters []answer) raft.ClusterID {
	hash := sha256.New()
	for _, a := range voters {
		fmt.Fprintln(hash, uint64(a.Member), a.Etcd.Applied, a.Etcd.LastRequest, a.Etcd.Revision)
	}
	return raft.ClusterID(max(1, binary.LittleEndian.Uint64(hash.Sum(nil))))
}

// nextChange returns the change that adds the missing voters as learners, or else the one that promotes them.
func (p conversionPlan) nextChange(m raft.Membership) raft.Change {
	var add, promote raft.Change
	for _, planned := range p.voters {
		x, isMember := m.Find(planned.ID)
		if !isMember {
			add.AddLearners = append(add.AddLearners, planned)
		} else if x.Suffrage == raft.SuffrageLearner {
			promote.Promote = append(promote.Promote, x.ID)
		}
	}

	if len(add.AddLearners) > 0 {
		return add
	}
	return promote
}

// isComplete reports whether all members have a vote. The leader promotes a member only after it has the data.
func (p conversionPlan) isComplete(m raft.Membership) bool {
	change := p.nextChange(m)
	return len(change.AddLearners)+len(change.Promote) == 0
}

// refusal returns the obstacle of a conversion that needs a person. All members keep running, so that each can log it.
func refusal(reason, advice string) *obstacle {
	o := newObstacle(ConversionRefused, "reason", reason+": "+advice, "guide", "docs/guides/convert.md")
	o.needsPerson = true
	return o
}
