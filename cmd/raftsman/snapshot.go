package main

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/node/etcdfile"
	"raftsman.dev/node/kv"
	"raftsman.dev/node/storage/ondisk"
)

// maxRevision is the greatest revision that an import may create. Up to it, revisions are exact as numbers in JSON.
const maxRevision = 1 << 53

// newSnapshotCommand is `raftsman snapshot`: it works with files that `etcdctl snapshot save` has written.
func newSnapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot import FILE",
		Short: "Create a cluster from a snapshot of Raftsman or etcd",
	}
	cmd.AddCommand(newImportCommand())
	return cmd
}

// importOptions are the flags of `raftsman snapshot import`.
type importOptions struct {
	dataDir, name, peer string
	bump                int64
}

func newImportCommand() *cobra.Command {
	var o importOptions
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
				return fmt.Errorf("%s needs one snapshot file, got %d: see %s --help", cmd.CommandPath(), len(args), cmd.CommandPath())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.run(args[0], cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.dataDir, "data-dir", "", "empty or missing directory for the member's data")
	f.StringVar(&o.name, "name", "", "name of the member")
	f.StringVar(&o.peer, "advertise-peer", "", "address at which further members will reach this one")
	f.Int64Var(&o.bump, "bump-revision", 1_000_000_000, "how far to raise the revision; more than the writes that followed the snapshot")
	return cmd
}

func (o *importOptions) run(path string, out, progress io.Writer) (err error) {
	if o.dataDir == "" || o.name == "" || o.peer == "" {
		return errors.New("--data-dir, --name and --advertise-peer are required: set them to the values with which the member will start")
	}
	keepPrivate()
	fmt.Fprintf(progress, "checking %s\n", path)
	file, err := etcdfile.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	c := file.Contents
	if most := max(maxRevision-int64(c.Revision), 0); o.bump < 0 || o.bump > most {
		return fmt.Errorf("--bump-revision is %d: for this snapshot it must be between 0 and %d", o.bump, most)
	}
	fmt.Fprintf(out, "snapshot at revision %d: %d keys, %d leases, %d users, %d roles\n", c.Revision, file.Keys, len(c.Leases), len(c.Auth.Users()), len(c.Auth.Roles()))
	if file.Detached > 0 {
		fmt.Fprintf(out, "%d keys name a lease that is not in the snapshot: they are imported without a lease\n", file.Detached)
	}
	c.Revision, c.Versions = c.Revision+kv.Revision(o.bump), withProgress(c.Versions, file.Keys, progress)
	id, err := ondisk.Import(o.dataDir, o.name, o.peer, c)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%s is member %v, the only one of the new cluster %v, at revision %d\n", id.Name, id.Member, id.Cluster, c.Revision)
	return nil
}

// withProgress prints every five seconds how many of all keys have been read.
func withProgress(versions iter.Seq2[kv.KeyValue, error], keys int, out io.Writer) iter.Seq2[kv.KeyValue, error] {
	return func(yield func(kv.KeyValue, error) bool) {
		done, printed := 0, time.Now()
		for v, err := range versions {
			if done++; time.Since(printed) > 5*time.Second {
				printed = time.Now()
				fmt.Fprintf(out, "imported %d of %d keys\n", min(done, keys), keys)
			}
			if !yield(v, err) {
				return
			}
		}
	}
}
