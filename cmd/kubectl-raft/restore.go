package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
)

// This file defines `kubectl raft restore`, which replaces the data of an existing cluster with a state from its
// backups. A clone is a separate single-member cluster that is restored from the same backups. The steps are:
//  1. Ask the operator whether it would accept the restore.
//  2. Run a trial, which restores the same state into a temporary clone, and show the result.
//  3. Ask the user for confirmation.
//  4. Back up the current data, so that the restore can be undone.
//  5. Request the restore from the operator, and follow its progress.
//
// Backups consist of full backups and of the archive, which is a continuous record of all changes. Each restore starts
// a new branch (see package catalog).
//
// Two checks of kube.Cluster appear below. Restorable fails if the cluster's state rules out a restore, for example
// while it is paused. MayServe is true unless the cluster's Available condition is False, that is, unless the cluster
// is known to be down.

// stateFlags holds the flags that select which state to restore from a cluster's backups.
type stateFlags struct {
	time, backup, branch string
	revision             int64
}

func (o *stateFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.time, "to-time", "",
		"restore to this point in time (the start of the second), such as 2026-12-24T14:05:00Z or \"10m ago\"")
	f.Int64Var(&o.revision, "to-revision", 0, "restore to this revision")
	f.StringVar(&o.backup, "backup", "",
		"restore this RaftBackup, or the backup with this name in the cluster's backup target")
	f.StringVar(&o.branch, "branch", "",
		"history branch to restore from; if used alone, restores the latest state of the branch")
	cmd.MarkFlagsMutuallyExclusive("to-time", "to-revision", "backup")
}

// String formats the flags that are set as command-line arguments, each preceded by a space.
func (o *stateFlags) String() (flags string) {
	switch {
	case o.time != "":
		flags = " --to-time " + o.time
	case o.revision != 0:
		flags = fmt.Sprint(" --to-revision ", o.revision)
	case o.backup != "":
		flags = " --backup " + o.backup
	}

	if o.branch != "" {
		flags += " --branch " + o.branch
	}
	return flags
}

// source converts the flags to the options for restoring from c's backups.
func (o *stateFlags) source(cmd *cobra.Command, c kube.Cluster) (*api.RestoreOptions, error) {
	if cmd.Flags().Changed("to-revision") && o.revision < 1 { // 0 would select the latest state
		return nil, fmt.Errorf("--to-revision is %d: set it to the state that you want", o.revision)
	}

	r := api.RestoreOptions{Revision: o.revision, BackupName: api.RelativePath(o.backup), Branch: o.branch}
	if o.time != "" {
		at, err := input.ParseTime(o.time)
		if err != nil {
			return nil, fmt.Errorf("--to-time is %q: %w", o.time, err)
		}
		r.Time = at.UTC().Format(time.RFC3339) // truncated to the second
		o.time = r.Time                        // String must print neither spaces nor a relative time
	}
	return c.Source(cmd.Context(), r)
}

// specifiesState reports whether the flags select a specific state, rather than the latest state of a branch.
func (o *stateFlags) specifiesState() bool { return o.time != "" || o.revision != 0 || o.backup != "" }

// selectsNewest reports whether the flags select the latest state of the cluster's current branch.
func (o *stateFlags) selectsNewest(c kube.Cluster) bool {
	archive, _ := c.Archive()
	return !o.specifiesState() && (o.branch == "" || o.branch == archive.Branch)
}

const operatorContinues = "The operator continues even if you interrupt this command."

// withStatusHint appends to err the command with which the user can follow the operator's progress.
func withStatusHint(err error, c kube.Cluster) error {
	return fmt.Errorf("%w\nFollow the cluster with: kubectl raft status -n %s %s -w", err, c.Namespace, c.Name)
}

// awaitMembers prints the progress until a restored or recovered cluster is serving with all its members. It also
// refreshes the caller's c.Status, because kube.Cluster embeds a pointer to the RaftCluster.
func awaitMembers(cmd *cobra.Command, c kube.Cluster) error {
	ready, err := c.AwaitMembers(cmd.Context(), progressOf(cmd, c.Name))
	if err != nil {
		return withStatusHint(err, c)
	}
	if !ready {
		warn(cmd, withStatusHint(errors.New("a rolling update or a volume modification is still in progress"), c))
	}
	return nil
}

// progressOf returns a function that prints progress messages, prefixed with name, to stderr.
func progressOf(cmd *cobra.Command, name string) func(string) {
	return func(state string) { fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", name, state) }
}

// restoreOptions holds the flags and the intermediate results of `kubectl raft restore`.
type restoreOptions struct {
	plugin
	state      stateFlags
	confirmed  bool
	skipTrial  bool
	skipBackup bool
	cancel     bool
	// acceptDataLoss allows restoring the latest backed-up state even if members may have later writes.
	acceptDataLoss bool
	// undo is the message that explains how to undo the restore, or empty if it cannot be undone.
	undo string
	// provenRevision is the revision that the trial has proved to be restorable, or 0 if there was no trial.
	provenRevision int64
}

func (p plugin) newRestoreCommand() *cobra.Command {
	o := restoreOptions{plugin: p}
	cmd := &cobra.Command{
		Use:   "restore NAME",
		Short: "Restore a cluster in place to an earlier state; all later writes are lost",
		Long: `Restore a cluster in place to an earlier state. The cluster keeps its name, Service and
certificates. If the cluster is down, the latest backed-up state is restored by default.

The command first tests the restore in a temporary clone, shows the result, and asks for
confirmation. After you confirm, it backs up the current data and prints the command that undoes the
restore. The operator then stops all members and replaces their data. From that point, the restore
continues even if you interrupt the command.`,
		Example: `  kubectl raft restore demo --to-time 2026-12-24T14:05:00Z
  kubectl raft restore demo --backup before-upgrade`,
		Args: argsBetween(1, 1),
	}

	o.state.register(cmd)
	f := cmd.Flags()
	f.BoolVarP(&o.confirmed, "yes", "y", false, "skip the confirmation prompt")
	f.BoolVar(&o.skipTrial, "skip-trial", false, "skip the trial restore in a temporary clone")
	f.BoolVar(&o.skipBackup, "skip-backup", false, "do not back up the current data before the restore")
	f.BoolVar(&o.acceptDataLoss, "accept-data-loss", false,
		"restore the latest backed-up state even if a member may have later writes")
	f.BoolVar(&o.cancel, "cancel", false, "cancel the restore in progress and restart the old members")
	for _, name := range []string{"to-time", "to-revision", "backup", "branch"} {
		cmd.MarkFlagsMutuallyExclusive("cancel", name)
	}
	return p.onCluster(cmd, o.run)
}

func (o *restoreOptions) run(cmd *cobra.Command, c kube.Cluster, _ []string) error {
	ctx, out := cmd.Context(), cmd.OutOrStdout()
	begin := o.begin
	if o.cancel {
		begin = func(*cobra.Command, kube.Cluster) error { return c.CancelRestore(ctx) }
	}
	if err := begin(cmd, c); err != nil {
		return err
	}

	fmt.Fprintln(out, operatorContinues)
	if err := awaitMembers(cmd, c); err != nil {
		return err
	}

	// Check the outcome, because someone else may have canceled the restore, or our cancellation may have come too
	// late.
	result, want := c.Status.RestoreInPlace, api.PhaseComplete
	if o.cancel {
		want = api.PhaseCanceled
	}
	switch {
	case result == nil:
		return fmt.Errorf("%s serves clients, but its status no longer reports the result of the restore", c.Name)
	case result.Phase != want:
		return fmt.Errorf("the restore is %s and not %s: %s", result.Phase, want, result.Message)
	}
	fmt.Fprintf(out, "%s serves clients again: %s\n%s", c.Name, result.Message, o.undo)
	if result.Revision != 0 && result.Revision < o.provenRevision {
		return fmt.Errorf("the trial restored revision %d, but the restore found only revision %d: "+
			"check whether backups were deleted", o.provenRevision, result.Revision)
	}
	return nil
}

// begin reviews the restore with the user, prepares the undo, and hands the restore over to the operator.
func (o *restoreOptions) begin(cmd *cobra.Command, c kube.Cluster) error {
	if err := c.Restorable(); err != nil {
		return err
	}
	// Restoring the latest state is pointless for a cluster that still has it.
	if o.state.selectsNewest(c) && c.MayServe() {
		return fmt.Errorf("%s serves clients: set --to-time, --to-revision or --backup", c.Name)
	}

	to, err := o.state.source(cmd, c)
	if err != nil {
		return err
	}
	if err := o.review(cmd, c, to); err != nil {
		return fmt.Errorf("%s is unchanged: %w", c.Name, err)
	}
	if err := o.prepareUndo(cmd, c); err != nil {
		return fmt.Errorf("this command has not changed %s: %w", c.Name, err)
	}
	if err := c.BeginRestore(cmd.Context(), o.request(to), progressOf(cmd, c.Name)); err != nil {
		return fmt.Errorf("%w\nTo see whether the restore has begun: kubectl raft status -n %s %s",
			err, c.Namespace, c.Name)
	}
	return nil
}

// request builds the value for spec.restoreInPlace.
func (o *restoreOptions) request(to *api.RestoreOptions) api.RestoreInPlaceSpec {
	return api.RestoreInPlaceSpec{RestoreOptions: *to, AcceptDataLoss: o.acceptDataLoss}
}

// review checks the restore and asks for confirmation. It may set to.Branch, so that to selects the state that the user
// has confirmed.
func (o *restoreOptions) review(cmd *cobra.Command, c kube.Cluster, to *api.RestoreOptions) error {
	// The operator repeats this check when it starts the restore. Checking now only avoids a pointless trial.
	request := o.request(to)
	if o.state == (stateFlags{}) {
		// A request must specify a state, but only the trial can determine the latest branch. Use the cluster's first
		// branch as a placeholder, because the operator's answer is the same for all of the cluster's branches.
		request.Branch = c.Status.ClusterID + "-1"
	}
	if err := c.CheckRestore(cmd.Context(), request, progressOf(cmd, c.Name)); err != nil {
		return err
	}

	if o.skipTrial {
		return o.confirmWithoutTrial(cmd, c, to)
	}
	return o.confirmAfterTrial(cmd, c, to)
}

// confirmAfterTrial restores the state into a temporary clone, and asks for confirmation. It deletes the clone once the
// user has answered.
func (o *restoreOptions) confirmAfterTrial(cmd *cobra.Command, c kube.Cluster, to *api.RestoreOptions) (err error) {
	ctx, out := cmd.Context(), cmd.OutOrStdout()
	name := temporaryName(c, "trial")
	fmt.Fprintf(out, "Trying the restore in the temporary cluster %s, without changing %s. "+
		"If there is no room for it, use --skip-trial.\n", name, c.Name)
	trial, remove, err := createTemporaryClone(cmd, c, name, to.DeepCopy())
	defer func() { err = errors.Join(err, remove()) }()

	switch {
	case errors.Is(err, kube.ErrNameTaken):
		return fmt.Errorf("%w\nTry the restore under another name with kubectl raft clone, "+
			"and then restore without a trial: %s", err, restoreCommand(c, o.state.String()+" --skip-trial"))
	case errors.Is(err, kube.ErrCloneBlocked), apierrors.IsForbidden(err):
		return fmt.Errorf("%w\nThe restore itself needs no additional volume. To restore without a trial: %s",
			err, restoreCommand(c, o.state.String()+" --skip-trial"))
	case err != nil:
		return err
	}

	// Pin the branch, but not the trial's revision. Pinning the revision would drop later changes to users and roles,
	// which have no revision, and the writes that the members archive when they shut down.
	proven := trial.Status.Restore
	to.Branch = proven.Branch
	o.provenRevision = proven.Revision

	describeClone(ctx, out, c, trial)
	fmt.Fprintf(out, "To read it, use another terminal: kubectl raft etcdctl -n %s %s -- get KEY\n",
		c.Namespace, trial.Name)
	return o.confirm(cmd, c, proven.Revision)
}

// confirmWithoutTrial validates the selected state as far as the cluster's status allows, and asks for confirmation.
func (o *restoreOptions) confirmWithoutTrial(cmd *cobra.Command, c kube.Cluster, to *api.RestoreOptions) error {
	if at, err := time.Parse(time.RFC3339, to.Time); err == nil && at.After(time.Now()) {
		return fmt.Errorf("--to-time is in the future (%s): check its time zone", to.Time)
	}

	revision := to.Revision
	if o.state.selectsNewest(c) {
		archive, _ := c.Archive()
		if archive.Branch == "" {
			return fmt.Errorf("without a trial, the newest state is unknown: "+
				"set --backup to a backup listed by kubectl get raftbackups -n %s", c.Namespace)
		}
		to.Branch = archive.Branch
		revision = archive.Revision
	}

	warn(cmd, fmt.Sprintf("this command has not checked that the backups contain this state, or whether it comes "+
		"from a salvaged backup. If the restore fails, %s stays down until you run: %s",
		c.Name, restoreCommand(c, " --cancel")))
	return o.confirm(cmd, c, revision)
}

// confirm explains what the restore will lose, and asks for confirmation. restored is the revision to be restored, or 0
// if it is unknown.
func (o *restoreOptions) confirm(cmd *cobra.Command, c kube.Cluster, restored int64) error {
	current, err := o.cluster(cmd.Context(), c.Name)
	if err != nil {
		return err
	}
	if err := o.checkSurvivors(cmd, current, restored); err != nil {
		return err
	}

	if _, archiving := current.Archive(); !archiving && current.MayServe() {
		warn(cmd, c.Name+" has no working archive, so undoing this restore cannot recover the writes between the "+
			"last backup and the outage. To avoid that gap, stop your clients before you confirm.")
	}

	fmt.Fprintf(cmd.OutOrStdout(), "%s loses all writes after that state, and is down until it is restored.\n", c.Name)
	question := fmt.Sprintf("Replace the data of %s in namespace %s?", c.Name, c.Namespace)
	if !o.confirmed && !output.Confirm(cmd, question) {
		return errors.New("canceled at the confirmation prompt (--yes skips the prompt)")
	}
	return nil
}

// checkSurvivors guards against losing writes that exist only on the survivors, which are the members that still
// respond after quorum loss. Without a quorum, those writes cannot be backed up. The operator guards the members that
// do not respond, but it cannot check the survivors, because it does not know which revision will be restored.
func (o *restoreOptions) checkSurvivors(cmd *cobra.Command, c kube.Cluster, restored int64) error {
	newer := describeNewerSurvivor(c, restored)
	switch {
	case newer == "":
		return nil
	case !o.acceptDataLoss && !o.state.specifiesState():
		return fmt.Errorf("%s\nTo discard that data, add --accept-data-loss", newer)
	}

	warn(cmd, newer+"; the restore deletes that data, and no backup can be taken without a quorum")
	return nil
}

// describeNewerSurvivor returns a message about a survivor that has writes after revision, and about how to keep them.
// It returns "" if there is no such survivor.
func describeNewerSurvivor(c kube.Cluster, revision int64) string {
	for _, m := range c.Survivors() {
		// An entry may have been acknowledged to a client even though this member has not learned that it is committed.
		last := m.LastKnownState
		uncommitted := last.LastIndex - last.CommitIndex
		keep := fmt.Sprintf("which kubectl raft recover -n %s %s would keep", c.Namespace, c.Name)

		switch {
		case last.Revision > revision:
			return fmt.Sprintf("%s has the newer revision %d, %s", m.Name, last.Revision, keep)
		// Estimate the member's newest revision by counting one revision for each uncommitted entry.
		case last.Revision+uncommitted > revision:
			return fmt.Sprintf("%s may have newer writes in the last %d entries of its log, %s",
				m.Name, uncommitted, keep)
		}
	}
	return ""
}

// prepareUndo takes a backup if the cluster is serving, and prints the command that undoes the restore.
func (o *restoreOptions) prepareUndo(cmd *cobra.Command, c kube.Cluster) error {
	var undo stateFlags
	// c is the cluster from before the trial and the confirmation, which may have taken minutes, so read it again.
	current, err := o.cluster(cmd.Context(), c.Name)
	switch {
	case err != nil:
		return err
	case current.Status.ClusterID != c.Status.ClusterID || current.Status.RestoreInPlace.InProgress():
		return withStatusHint(kube.ErrOtherRestore, c)
	case current.MayServe() && o.state.selectsNewest(c):
		return errors.New("it serves clients again")
	case o.skipBackup || !current.MayServe():
		fmt.Fprintln(cmd.OutOrStdout(), "The current data is not backed up before this restore.")
	default:
		if undo.backup, err = backUp(cmd, current); err != nil {
			return err
		}
	}

	// Prefer the archive for the undo. Clients keep writing after the backup, and the archive contains those writes
	// too, up to the moment when the members stop.
	if archive, _ := current.Archive(); archive.Branch != "" && !o.state.selectsNewest(c) {
		undo = stateFlags{branch: archive.Branch}
	}
	if undo != (stateFlags{}) {
		o.undo = fmt.Sprintf("To undo this restore: %s\n", restoreCommand(c, undo.String()))
		fmt.Fprint(cmd.OutOrStdout(), o.undo)
	}
	return nil
}

// backUp backs up the current state, and returns the name of the RaftBackup.
func backUp(cmd *cobra.Command, c kube.Cluster) (string, error) {
	ctx := cmd.Context()
	name := c.Name + "-before-restore-" + time.Now().UTC().Format("20060102150405")

	backup, err := c.CreateBackup(ctx, kube.BackupOptions{Name: name, IgnoreSchedules: true}, time.Now())
	if err == nil {
		err = c.AwaitBackup(ctx, backup, progressOf(cmd, "RaftBackup "+name))
	}

	switch {
	case ctx.Err() != nil:
		return "", errors.New("it was interrupted")
	case err != nil:
		return "", fmt.Errorf("%w\nTo restore without a backup of the current data, add --skip-backup", err)
	}
	return name, nil
}

// restoreCommand returns a restore command line to suggest to the user. flags must start with a space.
func restoreCommand(c kube.Cluster, flags string) string {
	return fmt.Sprintf("kubectl raft restore -n %s %s%s", c.Namespace, c.Name, flags)
}
