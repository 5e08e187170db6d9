package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"raftsman.dev/node/backup"
)

// newSnapshotCommand is `raftsman snapshot`: it works with files that `etcdctl snapshot save` has written.
func newSnapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot import FILE",
		Short: "Create a cluster from a snapshot of Raftsman or etcd",
	}
	cmd.AddCommand(newImportCommand())
	return cmd
}

func newImportCommand() *cobra.Command {
	var target targetFlags
	var bump int64

	cmd := &cobra.Command{
		Use:   "import FILE --data-dir DIR --name NAME --advertise-peer HOST:PORT",
		Short: "Create the first member of a new cluster from a snapshot",
		Long: `Create the first member of a new cluster from a file that ` + "`etcdctl snapshot save`" + ` has written.

The file may come from Raftsman or from etcd. The member gets all keys with their revisions and versions, and all
leases, users and roles. It does not get the history: the new cluster is compacted at its first revision.

That revision is far above the snapshot's. Otherwise revisions would be used twice, and watchers and caches would
keep writes that were made after the snapshot. Use --bump-revision=0 only if no write followed the snapshot.

Start the member with ` + "`raftsman node`" + `, without --form, and add further members with empty data directories.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return fmt.Errorf("%s needs one snapshot file, got %d: see %s --help",
					cmd.CommandPath(), len(args), cmd.CommandPath())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := target.check(); err != nil {
				return err
			}

			keepPrivate()
			limitGarbage()
			done, err := backup.ImportFile(cmd.Context(), args[0], target.Target, bump, cmd.OutOrStdout())
			if err != nil {
				return err
			}

			printRestored(cmd, done)
			return nil
		},
	}

	target.register(cmd)
	cmd.Flags().Int64Var(&bump, "bump-revision", backup.DefaultBump,
		"how far to raise the revision; more than the writes that followed the snapshot")
	return cmd
}
