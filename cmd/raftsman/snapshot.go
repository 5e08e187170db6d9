package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/settings"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/progress"
)

// newSnapshotCommand returns `raftsman snapshot`, which imports files written by `etcdctl snapshot save`.
func newSnapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot import FILE",
		Short: "Create a cluster from an etcd or Raftsman snapshot",
	}
	cmd.AddCommand(newImportCommand())
	help.Instead(cmd, "save", "use `etcdctl snapshot save`, or `raftsman backup create`")
	help.Instead(cmd, "status", "use `etcdutl snapshot status`")
	help.Instead(cmd, "restore", "use `raftsman snapshot import` on one member, or `etcdutl snapshot restore` on all")
	return cmd
}

const skipHashCheckUsage = "accept a file without a checksum, such as etcd's member/snap/db; " +
	"it may lack the last writes"

const skipLongKeysUsage = "skip and report keys in the snapshot file that are longer than 8 KiB"

func newImportCommand() *cobra.Command {
	var target targetFlags
	var request restore.Import

	cmd := &cobra.Command{
		Use:   "import FILE --data-dir DIR --name NAME --initial-advertise-peer-urls URL",
		Short: "Create the first member of a new cluster from a snapshot",
		Long: `Create the first member of a new cluster from the output of ` + "`etcdctl snapshot save`" + `.

The snapshot can come from Raftsman or etcd. A file compressed with zip, gzip or zstd may be
unpacked into the temporary directory (TMPDIR). The command imports all keys with their revisions
and versions, and all leases, users and roles. It does not import the history: the new cluster is
compacted at its initial revision.

The initial revision is higher than the revisions of any earlier cluster. This prevents revisions
from being reused, and makes watchers and caches discard writes that were made after the snapshot.
The imported leases cannot be renewed, so that no client keeps a lock that is missing from the
snapshot. To preserve the revision and keep the leases renewable, set --bump-revision=0, but only if
there were no writes after the snapshot.

Start the member with ` + "`raftsman node`" + `, and add more members with empty data directories.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := settings.RejectEtcdFlags(cmd, args); err != nil {
				return err
			}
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
			ctx, stop := untilInterrupted(cmd) // so that an unpacked temporary file is deleted after a signal
			defer stop()

			request.Path = args[0]
			request.Target = target.Target
			request.Progress = progress.New(cmd.OutOrStdout())
			done, err := restore.ImportFile(ctx, request)
			if err != nil {
				return err
			}

			printRestored(cmd, done)
			return nil
		},
	}

	target.register(cmd)
	registerBump(cmd, &request.Bump, "there were no writes after the snapshot")
	cmd.Flags().BoolVar(&request.SkipHashCheck, "skip-hash-check", false, skipHashCheckUsage)
	cmd.Flags().BoolVar(&request.SkipLongKeys, "skip-long-keys", false, skipLongKeysUsage)
	return cmd
}
