package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/raft"
)

// restoreOptions holds the flags of `raftsman restore`.
type restoreOptions struct {
	repository repositoryFlags
	target     targetFlags
	request    restore.Request
	cluster    idFlag[raft.ClusterID]
	time       string
}

// newRestoreCommand returns `raftsman restore`.
func newRestoreCommand() *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use:   "restore --from LOCATION --data-dir DIR --name NAME --initial-advertise-peer-urls URL",
		Short: "Restore a backup or a point in time into a new cluster",
		Long: `Create the first member of a new cluster from a backup and the archive. By default, the latest state
is restored. If a backup is damaged, the command replays the archive on top of an older backup. It
either restores exactly the requested state, or fails and reports which states are available.

The new cluster starts at a much higher revision than the old cluster and is compacted at that
revision. This prevents revisions from being reused, and makes watchers and caches discard writes
that were made after the restored state.

Start the member with ` + "`raftsman node`" + `, and add more members with empty data directories.`,
	}

	o.repository.register(cmd, "from")
	o.repository.registerIdentity(cmd)
	o.repository.registerPublicKey(cmd)
	o.target.register(cmd)
	registerPoint(cmd, &o.request.Point)
	f := cmd.Flags()
	f.StringVar(&o.time, "time", "",
		"restore to this point in time (the start of the second), such as 2026-12-24T14:05:00Z or \"10m ago\"")
	f.Int64Var(&o.request.Point.Revision, "revision", 0, "restore to this revision")
	f.StringVar(&o.request.File, "file", "",
		"etcd or Raftsman snapshot file in the backup location to restore instead of a backup")
	f.BoolVar(&o.request.SkipHashCheck, "skip-hash-check", false, skipHashCheckUsage)
	f.BoolVar(&o.request.SkipLongKeys, "skip-long-keys", false, skipLongKeysUsage)
	f.BoolVar(&o.request.OrEmpty, "or-empty", false,
		"create an empty cluster if the location can be listed, and no cluster has written to it")
	f.BoolVar(&o.request.KeepRevision, "keep-revision", false,
		"keep the revision and renewable leases; use only if there were no writes after the restored state")
	f.StringVar(&o.request.Scratch, "download-dir", "",
		"download directory for an etcd snapshot given with --file (default: --data-dir)")
	f.Var(&o.cluster, "cluster-id",
		"ID of the new cluster (default: random); setting it makes the command idempotent")
	f.Func("cluster-version", "cluster version of the new cluster, such as 0.2 (default: the version of this release)",
		func(text string) error { return o.target.Version.UnmarshalText([]byte(text)) })
	f.BoolVar(&o.target.Closed, "managed", false,
		"let the operator open the cluster to clients, and overwrite an earlier restore of --cluster-id whose "+
			"member never ran")
	// The operator passes all of these flags, even if they are not set in the RaftCluster.
	input.AllowEmptyAfter(f, "managed", "from-cluster", "branch", "backup", "file", "time")
	return asJob(cmd, func(ctx context.Context) (admin.JobResult, error) { return o.run(ctx, cmd) })
}

func (o *restoreOptions) run(ctx context.Context, cmd *cobra.Command) (result admin.JobResult, err error) {
	if o.time != "" {
		if o.request.Point.Time, err = input.ParseTime(o.time); err != nil {
			return result, fmt.Errorf("--time is %q: %w", o.time, err)
		}
		// The fraction of a relative time comes from the clock, and not from the user.
		if isRelative := !strings.Contains(o.time, ":"); isRelative {
			o.request.Point.Time = o.request.Point.Time.Truncate(time.Second)
		}
	}

	// Revision 0 selects the latest state, which only the operator requests in this way.
	if cmd.Flags().Changed("revision") && o.request.Point.Revision == 0 && !o.target.Closed {
		return result, errors.New("--revision is 0: specify a revision, or remove the flag to restore the latest state")
	}

	if text, isSet := os.LookupEnv(admin.QuietPeriodVariable); isSet {
		if o.request.QuietPeriod, err = input.ParseDuration(text); err != nil || o.request.QuietPeriod < 0 {
			return result, fmt.Errorf("%s is %q: set it to a duration, such as 90s", admin.QuietPeriodVariable, text)
		}
		if o.cluster.id == 0 {
			return result, fmt.Errorf("%s needs --cluster-id, for which it claims the location",
				admin.QuietPeriodVariable)
		}
	}

	r, err := o.repository.open(cmd)
	if err := errors.Join(err, o.target.check()); err != nil {
		return result, err
	}

	o.request.Target = o.target.Target
	o.request.Target.Cluster = o.cluster.id
	if o.target.Closed { // --managed: the operator reruns the restore if the spec has changed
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

	if !o.target.Closed { // the operator claims the location, and reports the result in a condition
		done.Warnings = append(done.Warnings, warnOfHibernation(ctx, r, done.Identity.Cluster)...)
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
		Salvage:            done.Salvage,
		Unused:             firstSentences(done.Unused, 5),
		Warnings:           firstSentences(done.Warnings, 3),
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
	case done.Salvage != "" && done.Time.IsZero():
		fmt.Fprintf(out, "restored the state of revision %d of branch %s; its time is unknown\n",
			done.Revision, done.Branch)
	default:
		fmt.Fprintf(out, "restored the state of revision %d of branch %s, as of %s\n",
			done.Revision, done.Branch, formatTime(done.Time))
	}
	printSalvage(out, "", done.Salvage)

	if done.SignaturesVerified {
		fmt.Fprintln(out, "all signatures are verified")
	}
	if done.Branch != "" && len(done.Unused) == 0 {
		fmt.Fprintln(out, "the location has no newer data of this cluster")
	}
	printAll(cmd, "not used", done.Unused)
	printAll(cmd, "warning", done.Warnings)

	fmt.Fprintf(out, "%s is member %v, the only member of the new cluster %v, at revision %d\n",
		id.Name, id.Member, id.Cluster, done.NewRevision)
}
