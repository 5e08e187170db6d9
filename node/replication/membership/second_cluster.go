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
// clients read and write other data than all other clients. This file has the checks that stop such a member.

// checkNoSecondCluster is for the only member of a cluster, as a restore leaves it. etcd's users restore a snapshot on
// every member, which here gives each a cluster of its own. Of any two that start at the same time, at least one gets
// an answer from the other, because a member answers before it asks.
//
// The remains of a cluster without a quorum do not count: they accept no writes, and must not block a recovery. Nor
// does a cluster that this one has replaced, because its members stop (see other_clusters.go). Nor does a member with
// another list, which has only taken over an address, unless it is an earlier copy of the same data or its cluster has
// added this member.
func (b *Bootstrapper) checkNoSecondCluster(seen survey) error {
	own := b.service.Local.Cluster()
	origin := b.lineage()
	for _, listed := range b.InitialCluster {
		a := seen.answers[listed.Address]
		isListed := a.InitialCluster == b.InitialCluster.String() || b.isEarlierCopy(a)
		acceptsWrites := a.HasLeader || len(a.membership.Members) == 1
		if isListed && a.hasCluster() && a.Cluster != own && acceptsWrites && !origin.replaces(a.Cluster) {
			return b.secondClusterError(a)
		}

		if a.Cluster != own && acceptsWrites && b.isExpected(a.membership, seen) {
			return fmt.Errorf("this member was added to cluster %v, but its data directory %s holds another cluster, "+
				"%v: if you do not need that data, start the member with an empty data directory",
				a.Cluster, b.DataDir, own)
		}
	}
	return nil
}

// isEarlierCopy reports whether a member of another cluster was restored from the same data as this member, and comes
// before it in a cluster that was built member by member. With kubeadm, each list ends with its own member:
//
//	a   --initial-cluster a        knows of no other member, and serves
//	b   --initial-cluster a,b      finds a, and must not serve
//	c   --initial-cluster a,b,c    finds a or b, and must not serve
//
// The lists alone would not be enough: a may have been removed, and its machine reused for an unrelated cluster.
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

// watchForFirstCluster stops a member that has founded a cluster of one in place of its lost predecessor. It returns at
// once for any other member, and when the cluster grows.
//
// kubeadm's first member keeps a list with only itself after the cluster has grown. If it loses its disk, and the
// others cannot reach it during BootstrapConfig.Delay, it learns of them only after it has founded a second cluster.
func (b *Bootstrapper) watchForFirstCluster(ctx context.Context) {
	s := b.service
	if s.Local.Cluster() != ClusterFoundedBy(s.Self.ID) {
		return // a restore or a recovery is meant to replace the first cluster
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

// clusterOfPredecessor returns a cluster of which a quorum reports a voting predecessor of this member, or 0.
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
