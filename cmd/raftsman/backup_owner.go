package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/shell"
)

// ownerOptions holds the flags of `raftsman backup owner`.
type ownerOptions struct {
	repository repositoryFlags
	cluster    idFlag[raft.ClusterID]
	state      string
	abandoned  []string
	takeOver   bool
	isNew      bool
}

func newBackupOwnerCommand() *cobra.Command {
	var o ownerOptions
	cmd := &cobra.Command{
		Use:   "owner --from LOCATION [--cluster-id ID (--state STATE | --take-over)]",
		Short: "Show or change the cluster that owns a location",
		Long: `Show the cluster that owns a location. Only the owner prunes the location, and a restore ignores
clusters that have never owned it. A cluster claims the location by itself when it starts to write there.

After you have stopped all members of the owner, record why with --state. No other cluster replaces a
hibernating owner, and any new cluster replaces a stopped owner at once. The owner becomes active
again when it starts to write.

With --take-over, the given cluster becomes the owner, whatever the current owner has recorded.`,
	}

	o.repository.register(cmd, "from")
	f := cmd.Flags()
	f.Var(&o.cluster, "cluster-id", "ID of the cluster for --state or --take-over")
	f.StringVar(&o.state, "state", "", "record that the owner is hibernating, stopped (for good) or active")
	f.StringSliceVar(&o.abandoned, "abandoned-clusters", nil,
		"IDs of the clusters that this cluster has replaced; --state also applies if one of them is the owner")
	f.BoolVar(&o.takeOver, "take-over", false, "make the cluster the owner")
	f.BoolVar(&o.isNew, "new-cluster", false,
		"let --take-over accept a cluster that has not written to the location yet")
	cmd.MarkFlagsMutuallyExclusive("state", "take-over")

	return asJob(cmd, func(ctx context.Context) (admin.JobResult, error) {
		r, err := o.repository.open(cmd)
		if err != nil {
			return admin.JobResult{}, err
		}
		owner, err := o.run(ctx, r)
		if err != nil {
			return admin.JobResult{}, err
		}

		printOwner(cmd.OutOrStdout(), r, owner)
		if o.state != "" && owner.Cluster != o.cluster.id.String() {
			return admin.JobResult{}, notOwnerError{o.cluster.id}
		}
		return admin.JobResult{ClusterID: owner.Cluster}, nil
	})
}

// notOwnerError means that --state was given for a cluster that does not own the location.
type notOwnerError struct{ cluster raft.ClusterID }

func (e notOwnerError) Error() string {
	return fmt.Sprintf("nothing was recorded, because cluster %v does not own the location", e.cluster)
}

// checkUser returns an error if root is about to write a record into another user's directory. The members could not
// read that record, and would follow the record before it.
func checkUser(location string, user int) error {
	info, err := os.Stat(filepath.Join(location, format.OwnerDir))
	if err != nil { // no record exists yet
		info, err = os.Stat(location)
	}
	if err != nil || user != 0 {
		return nil // the location is a bucket, or the write reports the error
	}

	if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid != 0 {
		return fmt.Errorf("%s belongs to user %d, whose members could not read a record that root writes: "+
			"run this command as that user, for example with sudo -u '#%[2]d'", location, stat.Uid)
	}
	return nil
}

func (o *ownerOptions) run(ctx context.Context, r catalog.Repository) (format.Ownership, error) {
	changes := o.state != "" || o.takeOver
	if changes != (o.cluster.id != 0) {
		return format.Ownership{}, errors.New("use --cluster-id together with either --state or --take-over; " +
			"`raftsman backup list` shows the IDs")
	}
	if err := checkUser(r.Store.String(), os.Geteuid()); changes && err != nil {
		return format.Ownership{}, err
	}
	cluster := o.cluster.id.String()

	state := format.OwnerState(o.state)
	switch {
	case o.takeOver:
		clusters, err := r.Clusters(ctx)
		if err != nil {
			return format.Ownership{}, err
		}
		// A mistyped ID would take the location from its owner, and give it to no cluster.
		if !o.isNew && !slices.Contains(clusters, cluster) {
			return format.Ownership{}, fmt.Errorf("%s has no data of cluster %s: check the ID with "+
				"`raftsman backup list`, or add --new-cluster", r.Store, cluster)
		}
		return r.TakeOver(ctx, cluster)
	case state == "":
		owner, err := r.Owner(ctx)
		if err != nil || owner.Cluster != "" {
			return owner, err
		}
		clusters, err := r.Clusters(ctx)
		if err == nil && len(clusters) == 0 {
			err = fmt.Errorf("%s has neither an owner nor a backup: check the location", r.Store)
		}
		return owner, err
	case state == format.OwnerHibernating || state == format.OwnerStopped || state == format.OwnerActive:
		c := catalog.Claimant{Cluster: cluster, Abandoned: o.abandoned, QuietPeriod: admin.QuietPeriod(0)}
		c.Contests = true
		return r.SetState(ctx, c, state)
	}
	return format.Ownership{}, fmt.Errorf("--state is %q: use hibernating, stopped or active", o.state)
}

// warnOfHibernation returns a warning if the restored cluster will not get the location by itself. The restore has
// succeeded, so an error only means that there is no warning.
func warnOfHibernation(ctx context.Context, r catalog.Repository, restored raft.ClusterID) []string {
	owner, err := r.Owner(ctx)
	if err != nil || owner.State != format.OwnerHibernating {
		return nil
	}
	return []string{fmt.Sprintf("%s, so restores ignore what the new cluster backs up there; unless this is a "+
		"rehearsal, run: raftsman backup owner --from %s --take-over --new-cluster --cluster-id %v",
		catalog.DescribeOwner(owner), shell.Quote(r.Store.Location()), restored)}
}

// printOwner prints the location's owner, and what its record cannot guarantee.
func printOwner(out io.Writer, r catalog.Repository, owner format.Ownership) {
	fmt.Fprintln(out, catalog.DescribeOwner(owner))
	if caveat := r.OwnerCaveat(owner); caveat != "" {
		fmt.Fprintln(out, "warning:", caveat)
	}
}
