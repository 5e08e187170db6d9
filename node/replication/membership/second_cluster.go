package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/wait"
)

// A member that is alone in its cluster is a quorum by itself. If it was meant to belong to another cluster, its
// clients read and write different data from all other clients (split brain). This file has the checks that stop such a
// member.

// checkNoSecondCluster runs on the only member of a cluster, which is what a restore produces. It returns an error if
// another member in --initial-cluster serves a different cluster. etcd users are used to restoring a snapshot on every
// member, but in Raftsman that gives each member its own cluster. If two such members start at the same time, at least
// one of them detects the other, because a member starts answering before it asks.
//
// These members are ignored:
//   - Members of a cluster without a quorum. They accept no writes, and must not block a recovery.
//   - Members of a cluster that this cluster has replaced. They stop by themselves (see other_clusters.go).
//   - A member with a different --initial-cluster, which has merely taken over an address. However, it does count if
//     isEarlierCopy is true for it, or if its cluster has added this member.
func (b *Bootstrapper) checkNoSecondCluster(seen survey) error {
	own := b.service.Local.Cluster()
	origin := b.lineage()
	for _, listed := range b.InitialCluster {
		a := seen.answers[listed.Address]

		// The listed member serves a second cluster that was meant to be the same one.
		isListed := a.InitialCluster == b.InitialCluster.String() || b.isEarlierCopy(a)
		acceptsWrites := a.HasLeader || len(a.membership.Members) == 1
		if isListed && a.hasCluster() && a.Cluster != own && acceptsWrites && !origin.replaces(a.Cluster) {
			return b.secondClusterError(a)
		}

		// Its cluster has added a member at this member's address, and is waiting for that member to start empty.
		if a.Cluster != own && acceptsWrites && b.isExpected(a.membership, seen) {
			return fmt.Errorf("this member was added to cluster %v, but its data directory %s holds another cluster, "+
				"%v: if you do not need that data, start the member with an empty data directory",
				a.Cluster, b.DataDir, own)
		}
	}
	return nil
}

// isEarlierCopy reports whether a, a member of another cluster, was restored from the same data as this member and
// precedes it in a cluster that was built one member at a time. With kubeadm, each member's list ends with itself:
//
//	a   --initial-cluster a        knows of no other member, and serves
//	b   --initial-cluster a,b      finds a, and must not serve
//	c   --initial-cluster a,b,c    finds a or b, and must not serve
//
// Comparing only the lists would not be enough, because a may have been removed and its machine reused for an unrelated
// cluster.
func (b *Bootstrapper) isEarlierCopy(a answer) bool {
	own := strings.Split(b.InitialCluster.String(), ",")
	theirs := strings.Split(a.InitialCluster, ",")
	isUnlisted := func(entry string) bool { return !slices.Contains(own, entry) }

	isEarlier := len(theirs) < len(own) && !slices.ContainsFunc(theirs, isUnlisted)
	return isEarlier && a.Lineage.hasSameSource(b.lineage())
}

func (b *Bootstrapper) secondClusterError(a answer) error {
	return fmt.Errorf("this member is the only member of cluster %v, but member %s of --initial-cluster "+
		"serves cluster %v: import or restore the data on one member only. "+
		"Keep one of the two clusters, and start the members of the other cluster with empty data directories",
		b.service.Local.Cluster(), a.Name, a.Cluster)
}

// watchForFirstCluster stops a member that has founded a new single-member cluster after losing its disk, while its
// original cluster still exists. It returns immediately on any member that is not such a founder, and otherwise once
// the cluster grows.
//
// With kubeadm, the first member's --initial-cluster lists only itself, even after the cluster has grown. If that
// member loses its disk, and the others cannot reach it during BootstrapConfig.Delay, it learns about them only after
// it has founded a second cluster.
func (b *Bootstrapper) watchForFirstCluster(ctx context.Context) {
	s := b.service
	if s.Local.Cluster() != ClusterFoundedBy(s.Self.ID) {
		return // a restore or a recovery is meant to replace the original cluster
	}

	for len(s.Members().Members) == 1 && wait.Sleep(ctx, wait.Aligned(s.ElectionTimeout)) == nil {
		if len(s.Transport.Callers()) == 0 {
			continue
		}

		if first := b.clusterOfPredecessor(b.survey(ctx)); first != 0 {
			b.Stop(fmt.Errorf("split brain: this member has created cluster %v, but cluster %v has a voter with the "+
				"same name and address, whose data directory was probably lost. To rejoin that cluster, move %s away "+
				"and start the member again: its log then shows the next step. "+
				"To keep both clusters, remove the member %s from the other cluster",
				s.Local.Cluster(), first, b.DataDir, s.Self.Name))
			return
		}
	}
}

// clusterOfPredecessor returns the cluster in which, according to a quorum, another voter has this member's name and
// address. It returns 0 if there is none.
func (b *Bootstrapper) clusterOfPredecessor(seen survey) raft.ClusterID {
	reports := map[raft.MemberID]bool{}
	for _, a := range seen.all() {
		if !slices.ContainsFunc(predecessors(a.membership, b.service.Self), hasVote) {
			continue
		}

		reports[a.Member] = true
		if a.membership.IsQuorum(reports) {
			return a.Cluster
		}
	}
	return 0
}
