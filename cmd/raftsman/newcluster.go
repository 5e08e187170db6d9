package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/raft"
)

// newNewClusterCommand returns `raftsman new-cluster`, which turns a stopped member's data directory into a new,
// independent single-member cluster.
func newNewClusterCommand() *cobra.Command {
	var s newcluster.Survivor
	var member idFlag[raft.MemberID]
	var cluster idFlag[raft.ClusterID]

	cmd := &cobra.Command{
		Use:   "new-cluster --data-dir DIR --initial-advertise-peer-urls URL",
		Short: "Turn a stopped member into a new single-member cluster, keeping its data",
		Long: `Turn the stopped member in DIR into a new single-member cluster, keeping all of its data.

Run this command on a copied data directory or a restored volume to create a second cluster with the
same data. The member gets a new member ID and cluster ID, so it cannot interfere with the original
cluster.

Then start it with ` + "`raftsman node`" + `, and add more members with empty data directories.

Run the command on the original directory only if quorum is permanently lost and all other members
are stopped. Members that return stop serving when they find the new cluster at this member's peer
URL. If they cannot reach it there, you risk a split brain, in which both clusters accept writes.

The new cluster starts at a much higher revision and is compacted at that revision, so that watchers
and caches discard writes that only the other members had. For the same reason, existing leases
cannot be renewed, and clients must reacquire their locks.`,
	}

	f := cmd.Flags()
	f.StringVar(&s.DataDir, "data-dir", "", "data directory of the stopped member")
	registerPeerURL(cmd, &s.PeerAddress)
	registerBump(cmd, &s.Bump, "this member has every write")
	f.Var(&member, "member-id", "expected ID of the stopped member (default: any)")
	f.Var(&cluster, "cluster-id",
		"ID of the new cluster (default: random); setting it makes the command idempotent")

	return asJob(cmd, func(context.Context) (admin.JobResult, error) {
		s.Member = member.id
		s.Cluster = cluster.id
		s.Warn = func(text string) { printAll(cmd, "warning", []string{text}) }
		id, err := newcluster.FromSurvivor(s)
		if err != nil {
			return admin.JobResult{}, err
		}

		fmt.Fprintf(cmd.OutOrStdout(), "%s is member %v, the only member of the new cluster %v\n",
			id.Name, id.Member, id.Cluster)
		return admin.JobResult{ClusterID: id.Cluster.String()}, nil
	})
}
