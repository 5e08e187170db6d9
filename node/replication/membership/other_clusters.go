package membership

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/wait"
)

// A recovery turns one member into a new cluster, but the lost members may come back and still be a quorum:
//
//	cluster 1   a b c      b and c lose power
//	cluster 2   a          a starts with --force-new-cluster. Its store records cluster 1 as an ancestor
//	cluster 1     b c      the power returns, and b and c could accept writes that a never sees
//
// So a member that finds a descendant of its own cluster at the address of one of its voters isolates itself. It looks
// before it serves its first client, and then for as long as it runs. Every member of cluster 2 can give that answer,
// because the ancestors are part of the replicated state. A copy at other addresses has the same ancestors, but no
// voter's address leads to it.
//
// One peer's word is enough, because the isolation changes nothing on disk. The member does not exit: a supervisor
// would restart it until it happens to start while the survivor is down.
//
// Under an operator, other clusters are only reported. The operator decides which cluster continues, and it may undo a
// restore, after which the ancestor is the right one.

const (
	// startCheckTimeout bounds how long the start of a member waits for voters that do not answer.
	startCheckTimeout = time.Second
	// listedCheckInterval is the number of election timeouts between two requests to the addresses in the initial
	// cluster that no member has. Most of these belong to members that were removed long ago.
	listedCheckInterval = 5
	// maxDescribedAncestors bounds the size of a description. Each recovery and each restore adds an ancestor.
	maxDescribedAncestors = 64
)

// lineage says from which data a cluster began. It is empty for a cluster that began without data.
type lineage struct {
	// Inherited and Ancestors are as in kv.Origin.
	Inherited int64            `json:"inherited"`
	Ancestors []raft.ClusterID `json:"ancestors"`
	// Established says that the cluster has taken the place of its ancestors. Until its first successful start it has
	// not, and it is the one that gives way (checkNoSecondCluster). Otherwise a user who restores a backup to repair
	// one member would stop the healthy members, and take the clients back to the state of the backup.
	Established bool `json:"established"`
}

func (l lineage) replaces(cluster raft.ClusterID) bool {
	return l.Established && slices.Contains(l.Ancestors, cluster)
}

// hasSameSource reports whether two clusters were made from the same cluster. A snapshot in etcd's format does not name
// its cluster, so the same revision counts too.
func (l lineage) hasSameSource(other lineage) bool {
	if len(l.Ancestors) > 0 && len(other.Ancestors) > 0 && l.Ancestors[0] == other.Ancestors[0] {
		return true
	}
	return l.Inherited != 0 && l.Inherited == other.Inherited
}

// otherClusters is the part of a Bootstrapper that this file uses.
type otherClusters struct {
	established atomic.Bool
	problem     atomic.Pointer[string] // see OtherClusters
}

// lineage returns the lineage of this member's cluster. If the store cannot be read, the lineage is empty: such a store
// is reported elsewhere, and must not keep the member from describing itself.
func (b *Bootstrapper) lineage() lineage {
	view := b.service.Store.View()
	defer view.Close()

	origin, err := view.Origin()
	if err != nil {
		return lineage{}
	}

	l := lineage{Inherited: int64(origin.Inherited), Established: b.others.established.Load()}
	for _, id := range origin.Ancestors[:min(len(origin.Ancestors), maxDescribedAncestors)] {
		l.Ancestors = append(l.Ancestors, raft.ClusterID(id))
	}
	return l
}

// loadEstablished sets lineage.Established for the time before the checks of this start have passed. As in etcd,
// --force-new-cluster takes effect even if the other members are running.
func (b *Bootstrapper) loadEstablished() error {
	s := b.service
	if s.Managed {
		return nil
	}

	served, err := s.Local.dir.HasServed(s.Local.Cluster())
	b.others.established.Store(served || b.Forced || len(s.Members().Members) > 1)
	return err
}

// checkOtherClusters runs before the member serves clients. It isolates a member whose cluster was replaced, and
// returns the error of checkNoSecondCluster.
func (b *Bootstrapper) checkOtherClusters(ctx context.Context) error {
	s := b.service
	if s.Managed {
		return nil
	}

	// In the conversion of a larger cluster, the other members may still have the cluster of an earlier attempt.
	staysAlone := len(s.Members().Members) == 1 && (b.Etcd == nil || b.Etcd.isAlone())
	if staysAlone && len(b.InitialCluster) > 1 {
		if err := b.checkNoSecondCluster(b.survey(ctx)); err != nil {
			return err
		}
	}

	asking, cancel := context.WithTimeout(ctx, startCheckTimeout)
	defer cancel()
	b.isolateIfSuperseded(b.findOtherClusters(asking, b.voterAddresses()))

	if ctx.Err() == nil { // otherwise the checks may be incomplete
		b.establish()
	}
	return nil
}

// establish records that the cluster has passed the checks of a start.
func (b *Bootstrapper) establish() {
	s := b.service
	b.others.established.Store(true)
	if len(b.lineage().Ancestors) == 0 {
		return
	}

	served, err := s.Local.dir.HasServed(s.Local.Cluster())
	if err == nil && !served {
		err = s.Local.dir.MarkServed(s.Local.Cluster())
	}
	if err != nil {
		s.Logger.Error(err, "cannot record this start: the next start fails if the replaced cluster is running then")
	}
}

// WatchOtherClusters looks for other clusters at the addresses of the members and of the initial cluster, until ctx
// ends or the member is isolated. It logs them, and isolates the member if it must not serve beside one of them.
func (b *Bootstrapper) WatchOtherClusters(ctx context.Context) {
	s := b.service
	var fault logging.Fault
	var listed map[string]answer

	for round := 0; wait.Sleep(ctx, wait.Aligned(s.ElectionTimeout)) == nil; round++ {
		if s.Local.Cluster() == 0 {
			continue // Run logs what an empty member finds
		}

		if round%listedCheckInterval == 0 {
			listed = b.findOtherClusters(ctx, b.unusedListedAddresses())
			b.isolateIfSuperseded(listed)
		}
		found := b.findOtherClusters(ctx, b.occupiedAddresses())
		b.isolateIfSuperseded(found)

		if ctx.Err() != nil || s.PendingReports.Isolation.Load() != nil {
			b.others.problem.Store(nil)
			return
		}

		// Earlier answers are only reported. Their address may have become that of a voter since.
		maps.Copy(found, listed)
		problem := describeOtherClusters(found)
		b.others.problem.Store(&problem)
		if problem != "" {
			fault.Report(s.Logger, "another cluster answers at the address of a peer", "error", problem)
		} else {
			fault.Clear(s.Logger, "no other cluster answers at the addresses of the peers any more")
		}
	}
}

// OtherClusters says which other clusters WatchOtherClusters has found, and what to do. It returns "" for none.
func (b *Bootstrapper) OtherClusters() string {
	if problem := b.others.problem.Load(); problem != nil {
		return *problem
	}
	return ""
}

func describeOtherClusters(found map[string]answer) string {
	if len(found) == 0 {
		return ""
	}

	var all []string
	for _, address := range slices.Sorted(maps.Keys(found)) {
		a := found[address]
		all = append(all, fmt.Sprintf("%s at %s belongs to another cluster, %v", a.Name, address, a.Cluster))
	}
	return strings.Join(all, "; ") + ". Clients that use both clusters get different data (split brain): " +
		"stop the wrong members, or remove their addresses from the membership and from --initial-cluster"
}

// voterAddresses returns the addresses of the other voters.
func (b *Bootstrapper) voterAddresses() (all []string) {
	for _, x := range b.service.Members().Members {
		if hasVote(x) && x.ID != b.service.Self.ID {
			all = append(all, x.PeerAddress)
		}
	}
	return all
}

// occupiedAddresses returns the addresses of members at which the transport has met another cluster. The transport
// dials these addresses anyway, so a healthy cluster needs no further requests.
func (b *Bootstrapper) occupiedAddresses() (all []string) {
	for _, p := range b.service.Transport.Peers() {
		if b.isOtherCluster(p.Occupant.Cluster) {
			all = append(all, p.Occupant.DialedAt)
		}
	}
	return all
}

// unusedListedAddresses returns the addresses in the initial cluster that no member has.
func (b *Bootstrapper) unusedListedAddresses() []string {
	members := b.service.Members().Members
	return slices.DeleteFunc(b.InitialCluster.Addresses(), func(address string) bool {
		return slices.ContainsFunc(members, func(x raft.Member) bool { return x.PeerAddress == address })
	})
}

func (b *Bootstrapper) isOtherCluster(cluster raft.ClusterID) bool {
	return cluster != 0 && cluster != b.service.Local.Cluster()
}

// findOtherClusters returns the answers of the members of other clusters at some addresses, by address.
func (b *Bootstrapper) findOtherClusters(ctx context.Context, addresses []string) map[string]answer {
	answers := make([]answer, len(addresses))
	var requests sync.WaitGroup
	for i, address := range addresses {
		requests.Go(func() {
			// A description waits for the peer's main loop, so it is requested only from other clusters.
			peer, err := b.service.Transport.RequestIdentity(ctx, address)
			if err == nil && b.isOtherCluster(peer.Cluster) {
				answers[i], _ = b.request(ctx, address) // the answer is empty after an error
			}
		})
	}
	requests.Wait()

	found := map[string]answer{}
	for i, a := range answers {
		if b.isOtherCluster(a.Cluster) {
			found[addresses[i]] = a
		}
	}
	return found
}

// isolateIfSuperseded isolates this member if one of the other clusters has replaced its cluster, or if this member has
// started before an earlier copy of its data.
func (b *Bootstrapper) isolateIfSuperseded(found map[string]answer) {
	s := b.service
	if s.Managed {
		return
	}

	own := s.Local.Cluster()
	isOnlyMember := len(s.Members().Members) == 1

	for _, address := range slices.Sorted(maps.Keys(found)) {
		a := found[address]
		switch {
		case a.Lineage.replaces(own) && slices.Contains(b.voterAddresses(), address):
			b.isolate(fmt.Errorf("cluster %v of this member was replaced by a recovery or a restore: "+
				"member %s at %s now serves cluster %v. To join that cluster, stop this member, move %s away, "+
				"run `etcdctl %s` with the endpoints of that cluster, and start this member with "+
				"--initial-cluster-state=existing. To keep the old cluster instead, stop all members of the new "+
				"cluster, and restart this member",
				own, a.Name, address, a.Cluster, b.DataDir, b.addArguments(s.Self, s.Self.PeerAddress)))
		case isOnlyMember && b.isEarlierCopy(a):
			b.isolate(b.secondClusterError(a))
		}
	}
}

// isolate closes the peer connections and rejects clients until the next start, unless the member is isolated already.
func (b *Bootstrapper) isolate(problem error) {
	s := b.service
	if !s.PendingReports.Isolation.CompareAndSwap(nil, &Isolation{Problem: problem.Error()}) {
		return
	}

	s.Transport.Isolate()
	b.RejectClients()
	s.Logger.Error(problem, "member is isolated: it serves neither peers nor clients until it is restarted")
}
