package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/raft"
)

// newNewClusterCommand is `raftsman new-cluster`: it separates a copy of a member from the original cluster.
func newNewClusterCommand() *cobra.Command {
	var s newcluster.Survivor
	var member idFlag[raft.MemberID]
	var cluster idFlag[raft.ClusterID]

	cmd := &cobra.Command{
		Use:   "new-cluster --data-dir DIR --initial-advertise-peer-urls URL",
		Short: "Make a stopped member, with all its data, the only member of a new cluster",
		Long: `Make the stopped member in DIR, with all its data, the only member of a new cluster.

Use it on a copy of a data directory or a restored volume, to run a second cluster with the same data. The member
gets a new ID and a new cluster ID, so it cannot interfere with the cluster that the copy comes from. Start it
afterwards with ` + "`raftsman node`" + ` as usual, and add further members with empty data directories.

Use it on the original directory only if the quorum is permanently lost and all other members are stopped.
Otherwise they would continue without this member, and both clusters would accept writes.

The new cluster begins at a much higher revision and is compacted there, so that no watcher or cache keeps a write
that only the other members had. For the same reason, leases get new IDs, and clients must acquire their locks again.`,
	}

	f := cmd.Flags()
	f.StringVar(&s.DataDir, "data-dir", "", "data directory of the stopped member")
	registerPeerURL(cmd, &s.PeerAddress)
	registerBump(cmd, &s.Bump, "this member has every write")
	f.Var(&member, "member-id", "ID that the member must have (default: any)")
	f.Var(&cluster, "cluster-id",
		"ID of the new cluster (default: a random one); with it a finished command can be repeated without effect")

	return asJob(cmd, func(context.Context) (admin.JobResult, error) {
		s.Member = member.id
		s.Cluster = cluster.id
		s.Warn = func(text string) { printAll(cmd, "warning", []string{text}) }
		id, err := newcluster.FromSurvivor(s)
		if err != nil {
			return admin.JobResult{}, err
		}

		fmt.Fprintf(cmd.OutOrStdout(), "%s is member %v, the only one of the new cluster %v\n",
			id.Name, id.Member, id.Cluster)
		return admin.JobResult{ClusterID: id.Cluster.String()}, nil
	})
}
