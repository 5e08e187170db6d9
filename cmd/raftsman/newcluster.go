package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"raftsman.dev/node/storage/ondisk"
)

// newNewClusterCommand is `raftsman new-cluster`: it separates a copy of a member from the original cluster.
func newNewClusterCommand() *cobra.Command {
	var dataDir, peer string
	cmd := &cobra.Command{
		Use:   "new-cluster --data-dir DIR --advertise-peer HOST:PORT",
		Short: "Make a stopped member, with all its data, the only member of a new cluster",
		Long: `Make the stopped member in DIR, with all its data, the only member of a new cluster.

Use it on a copy of a data directory or a restored volume, to run a second cluster with the same data. The member
gets a new ID and a new cluster ID, so it cannot interfere with the cluster that the copy comes from. Start it
afterwards with ` + "`raftsman node`" + ` as usual, without --form, and add further members with empty data directories.

Use it on the original directory only if the quorum is permanently lost and all other members are stopped.
Otherwise they would continue without this member, and both clusters would accept writes.`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			keepPrivate()
			id, err := ondisk.NewCluster(dataDir, peer)
			if err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%s is member %v, the only one of the new cluster %v\n", id.Name, id.Member, id.Cluster)
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar(&dataDir, "data-dir", "", "data directory of the stopped member")
	f.StringVar(&peer, "advertise-peer", "", "address at which further members will reach this one")
	return cmd
}
