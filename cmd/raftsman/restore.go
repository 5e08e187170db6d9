package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/raft"
)

// restoreOptions are the flags of `raftsman restore`.
type restoreOptions struct {
	repository repositoryFlags
	target     targetFlags
	request    restore.Request
	cluster    idFlag[raft.ClusterID]
	time       string
}

// newRestoreCommand is `raftsman restore`.
func newRestoreCommand() *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use:   "restore --from LOCATION --data-dir DIR --name NAME --initial-advertise-peer-urls URL",
		Short: "Create the first member of a new cluster from a backup and the archive",
		Long: `Create the first member of a new cluster from a backup and the archive. By default it gets the
newest state. If a backup is damaged, it replays the archive on an older one. It restores exactly the requested state,
or fails and says what can be restored.

The new cluster begins at a revision far above all of the old one, and is compacted there. Otherwise revisions would be
used twice, and watchers and caches would keep writes that were made after the restored state.

Start the member with ` + "`raftsman node`" + `, and add further members with empty data directories.`,
	}

	o.repository.register(cmd, "from")
	o.repository.registerIdentity(cmd)
	o.repository.registerPublicKey(cmd)
	o.target.register(cmd)
	registerPoint(cmd, &o.request.Point)
	f := cmd.Flags()
	f.StringVar(&o.time, "time", "", "restore the state at the beginning of this second, such as 2026-12-24T14:05:00Z")
	f.Int64Var(&o.request.Point.Revision, "revision", 0, "restore the state at this revision")
	f.StringVar(&o.request.File, "file", "",
		"restore this snapshot file at the location, of etcd or Raftsman, instead of a backup")
	f.BoolVar(&o.request.SkipHashCheck, "skip-hash-check", false, skipHashCheckUsage)
	f.BoolVar(&o.request.SkipLongKeys, "skip-long-keys", false, skipLongKeysUsage)
	f.BoolVar(&o.request.OrEmpty, "or-empty", false,
		"create an empty cluster if the location can be listed, and no cluster has written to it")
	f.BoolVar(&o.request.KeepRevision, "keep-revision", false,
		"keep the revision and the lease IDs; only if no write has followed the restored state")
	f.StringVar(&o.request.Scratch, "download-dir", "",
		"directory to which a --file of etcd is downloaded (default: --data-dir)")
	f.Var(&o.cluster, "cluster-id",
		"ID of the new cluster (default: a random one); with it a finished restore can be repeated without effect")
	f.Func("cluster-version", "cluster version of the new cluster, such as 0.2 (default: that of this release)",
		func(text string) error { return o.target.Version.UnmarshalText([]byte(text)) })
	f.BoolVar(&o.target.Closed, "managed", false,
		"leave it to the operator to open the cluster to clients, and replace an earlier restore of --cluster-id "+
			"that never ran")
	return asJob(cmd, func(ctx context.Context) (admin.JobResult, error) { return o.run(ctx, cmd) })
}

func (o *restoreOptions) run(ctx context.Context, cmd *cobra.Command) (result admin.JobResult, err error) {
	if o.time != "" {
		if o.request.Point.Time, err = time.Parse(time.RFC3339, o.time); err != nil {
			return result, fmt.Errorf(
				"--time is %q: write it with its time zone, as 2026-12-24T14:05:00Z or 2026-12-24T15:05:00+01:00",
				o.time)
		}
	}

	r, err := o.repository.open(cmd)
	if err := errors.Join(err, o.target.check()); err != nil {
		return result, err
	}

	o.request.Target = o.target.Target
	o.request.Target.Cluster = o.cluster.id
	if o.target.Closed { // the operator runs the command again if the spec has changed
		if err := newcluster.UndoUnused(o.request.Target); err != nil {
			return result, err
		}
	}

	done, err := restore.Run(ctx, r, o.request)
	if errors.Is(err, datadir.ErrImported) {
		fmt.Fprintf(cmd.OutOrStdout(), "%s is already restored\n", o.target.Name)
		return result, nil
	}
	if err != nil {
		return result, err
	}

	printRestored(cmd, done)
	return admin.JobResult{
		Empty:              done.Empty,
		Location:           done.Source,
		Branch:             done.Branch,
		Revision:           done.Revision,
		Time:               done.Time,
		NewRevision:        done.NewRevision,
		SignaturesVerified: done.SignaturesVerified,
		Unused:             shorten(done.Unused, 5),
		Warnings:           shorten(done.Warnings, 3),
	}, nil
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func printRestored(cmd *cobra.Command, done restore.Result) {
	out, id := cmd.OutOrStdout(), done.Identity
	switch {
	case done.Empty:
		fmt.Fprintln(out, "the location has no backups, so the new cluster is empty")
	case done.Branch == "":
		fmt.Fprintf(out, "restored the state of revision %d; a snapshot file does not record its time\n", done.Revision)
	default:
		fmt.Fprintf(out, "restored the state of revision %d of branch %s, as of %s\n",
			done.Revision, done.Branch, formatTime(done.Time))
	}

	if done.SignaturesVerified {
		fmt.Fprintln(out, "all signatures are verified")
	}
	if done.Branch != "" && len(done.Unused) == 0 {
		fmt.Fprintln(out, "the location has no newer data of this cluster")
	}
	printAll(cmd, "not used", done.Unused)
	printAll(cmd, "warning", done.Warnings)

	fmt.Fprintf(out, "%s is member %v, the only one of the new cluster %v, at revision %d\n",
		id.Name, id.Member, id.Cluster, done.NewRevision)
}
