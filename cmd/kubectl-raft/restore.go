package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/controllers/resource"
)

// stateFlags select a state in the backups of a cluster.
type stateFlags struct {
	time, backup, branch string
	revision             int64
}

func (o *stateFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.time, "to-time", "", "the state at the beginning of this second, such as 2026-12-24T14:05:00Z")
	f.Int64Var(&o.revision, "to-revision", 0, "the state at this revision")
	f.StringVar(&o.backup, "backup", "", "the state of this RaftBackup, or of this backup at the cluster's target")
	f.StringVar(&o.branch, "branch", "", "the history to use, if several have that state")
	cmd.MarkFlagsMutuallyExclusive("to-time", "to-revision", "backup")
}

// source returns the restore that the flags select in the backups of a cluster.
func (o *stateFlags) source(cmd *cobra.Command, c kube.Cluster) (*api.RestoreOptions, error) {
	// An unset variable in a script must not select the newest state.
	for _, name := range []string{"to-time", "to-revision", "backup"} {
		f := cmd.Flags().Lookup(name)
		if f.Changed && (f.Value.String() == f.DefValue || o.revision < 0) {
			return nil, fmt.Errorf("--%s is %q: set it to the state that you want", name, f.Value)
		}
	}

	r := api.RestoreOptions{Revision: o.revision, BackupName: api.RelativePath(o.backup), Branch: o.branch}
	if o.time != "" {
		at, err := time.Parse(time.RFC3339, o.time)
		if err != nil {
			return nil, fmt.Errorf("--to-time is %q: write it with its time zone, "+
				"as 2026-12-24T14:05:00Z or 2026-12-24T15:05:00+01:00", o.time)
		}
		r.Time = at.UTC().Format(time.RFC3339) // the second in which it lies
	}
	return c.Source(cmd.Context(), r)
}

func (o *stateFlags) selectsNewest() bool { return o.time == "" && o.revision == 0 && o.backup == "" }

// progressOf returns a function that shows the progress of an object.
func progressOf(cmd *cobra.Command, name string) func(string) {
	return func(state string) { fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", name, state) }
}

func (p plugin) newCloneCommand() *cobra.Command {
	var state stateFlags
	var dryRun bool
	var format output.Format
	cmd := &cobra.Command{
		Use:   "clone NAME CLONE",
		Short: "Restore the backups of a cluster into a new cluster of one member",
		Long: `Restore the backups of a cluster into a new cluster of one member, by default with the newest state.
The clone has the settings of the cluster, but its own certificates and no backups. It changes
neither the cluster nor its backups. kubectl delete raftcluster CLONE removes it with its volume.`,
		Example: `  kubectl raft clone demo demo-before --to-time 2026-12-24T14:05:00Z
  kubectl raft clone demo rehearsal --dry-run -o yaml`,
		Args: takes(2, 2),
	}
	state.register(cmd)
	format.Register(cmd)
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "create nothing; with -o, print the manifest")

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, args []string) error {
		source, err := state.source(cmd, c)
		if err != nil {
			return err
		}

		manifest := c.NewClone(args[0], source)
		if dryRun {
			fields := map[string]any{
				"apiVersion": manifest.APIVersion,
				"kind":       manifest.Kind,
				"metadata":   manifest.ObjectMeta,
				"spec":       manifest.Spec,
			}
			return format.Write(cmd.OutOrStdout(), fields, func(w io.Writer) {
				fmt.Fprintf(w, "RaftCluster %s would be created: add -o yaml to see it.\n", manifest.Name)
			})
		}

		clone, err := c.CreateClone(cmd.Context(), manifest, progressOf(cmd, manifest.Name))
		if err != nil && cmd.Context().Err() != nil {
			return fmt.Errorf("interrupted: RaftCluster %s continues until you delete it", manifest.Name)
		}
		if err != nil {
			return err
		}

		clone.ManagedFields = nil
		return format.Write(cmd.OutOrStdout(), clone.RaftCluster, func(w io.Writer) {
			describeClone(cmd.Context(), w, c, clone)
			fmt.Fprintf(w, "Read it with: kubectl raft etcdctl -n %s %s -- get KEY\n", c.Namespace, clone.Name)
			fmt.Fprintf(w, "Delete it with: kubectl delete raftcluster -n %s %s\n", c.Namespace, clone.Name)
		})
	})
}

// describeClone says which state a clone has.
func describeClone(ctx context.Context, w io.Writer, original, clone kube.Cluster) {
	r := clone.Status.Restore
	fmt.Fprintf(w, "%s has the state of %s at revision %d", clone.Name, original.Name, r.Revision)
	if r.Time != nil {
		at := r.Time.UTC()
		fmt.Fprintf(w, ", as of %s (%s ago)", at.Format(time.RFC3339), output.Duration(time.Since(at)))
	}
	fmt.Fprintf(w, ".\n  branch: %s\n", r.Branch)
	fmt.Fprintf(w, "  keys: %s; now in %s: %s\n", countKeys(ctx, clone), original.Name, countKeys(ctx, original))

	for _, unused := range r.Unused {
		// Each earlier restore has left a branch that no longer matters.
		ofAnother := strings.HasPrefix(unused, "branch ") && !strings.HasPrefix(unused, "branch "+r.Branch) &&
			!strings.HasPrefix(unused, "branch "+original.Status.ClusterID)
		if !ofAnother {
			fmt.Fprintln(w, "  not in it:", unused)
		}
	}
	for _, warning := range r.Warnings {
		fmt.Fprintln(w, "  warning:", warning)
	}
}

// countKeys returns the number of keys as text, which is "unknown" if the cluster does not tell it soon.
func countKeys(ctx context.Context, c kube.Cluster) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	conn, err := dialLeader(ctx, c)
	if err != nil {
		return "unknown"
	}
	defer conn.Close()

	all, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true})
	if err != nil {
		return "unknown"
	}
	return fmt.Sprint(all.Count)
}

// restoreOptions are the flags of `kubectl raft restore`.
type restoreOptions struct {
	plugin
	state                         stateFlags
	confirmed, skipBackup, cancel bool
	// wayBack says how to undo the restore, once the backup for that exists.
	wayBack string
}

func (p plugin) newRestoreCommand() *cobra.Command {
	o := restoreOptions{plugin: p}
	cmd := &cobra.Command{
		Use:   "restore NAME",
		Short: "Take a cluster back to an earlier state; all later writes are lost",
		Long: `Take a cluster back to an earlier state. It keeps its name, its Service and its certificates.

The command first restores the state into a temporary clone, shows it, and asks for a confirmation.
It takes a backup as the way back. Then the operator stops all members and replaces their data, also
if the command is interrupted. A cluster that does not serve gets its newest state by default.`,
		Example: `  kubectl raft restore demo --to-time 2026-12-24T14:05:00Z
  kubectl raft restore demo --backup before-upgrade`,
		Args: takes(1, 1),
	}

	o.state.register(cmd)
	f := cmd.Flags()
	f.BoolVarP(&o.confirmed, "yes", "y", false, "do not ask for a confirmation")
	f.BoolVar(&o.skipBackup, "skip-backup", false, "take no backup of the present state")
	f.BoolVar(&o.cancel, "cancel", false, "stop the restore in progress, and start the old members again")
	for _, name := range []string{"to-time", "to-revision", "backup"} {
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

	fmt.Fprintln(out, "The operator continues also if you interrupt this command.")
	if err := c.AwaitRestore(ctx, progressOf(cmd, c.Name)); err != nil {
		return fmt.Errorf("%w\nFollow it with: kubectl raft status -n %s %s -w", err, c.Namespace, c.Name)
	}

	// Another person may have canceled the restore, or the cancellation may have come too late.
	result, want := c.Status.RestoreInPlace, api.PhaseComplete
	if o.cancel {
		want = api.PhaseCanceled
	}
	switch {
	case result == nil:
		return fmt.Errorf("%s is ready, but its status no longer says how the restore has ended", c.Name)
	case result.Phase != want:
		return fmt.Errorf("the restore is %s and not %s: %s", result.Phase, want, result.Message)
	}
	fmt.Fprintf(out, "%s is ready: %s\n%s", c.Name, result.Message, o.wayBack)
	return nil
}

// begin does everything before the operator takes over.
func (o *restoreOptions) begin(cmd *cobra.Command, c kube.Cluster) error {
	if err := c.Restorable(); err != nil {
		return err
	}
	if o.state.selectsNewest() && c.MayServe() {
		return fmt.Errorf("%s serves clients: set --to-time, --to-revision or --backup", c.Name)
	}

	to, err := o.state.source(cmd, c)
	if err != nil {
		return err
	}
	if err := o.try(cmd, c, to); err != nil {
		return fmt.Errorf("%s is unchanged: %w", c.Name, err)
	}
	if err := o.backUp(cmd, c); err != nil {
		return fmt.Errorf("this command has not changed %s: %w", c.Name, err)
	}
	if err := c.BeginRestore(cmd.Context(), to); err != nil {
		return fmt.Errorf("%w\nTo see whether the restore has begun: kubectl raft status -n %s %s",
			err, c.Namespace, c.Name)
	}
	return nil
}

// try restores a state into a temporary clone, and asks for the confirmation. It changes to so that it
// selects exactly the state of the clone.
func (o *restoreOptions) try(cmd *cobra.Command, c kube.Cluster, to *api.RestoreOptions) (err error) {
	ctx, out := cmd.Context(), cmd.OutOrStdout()
	manifest := c.NewClone(fmt.Sprintf("%.39s-trial", c.Name), to.DeepCopy())
	manifest.OwnerReferences = []metav1.OwnerReference{resource.Owner(c.RaftCluster)}

	fmt.Fprintf(out, "Trying the restore in the temporary cluster %s. %s keeps running.\n", manifest.Name, c.Name)
	trial, err := c.CreateClone(ctx, manifest, progressOf(cmd, manifest.Name))
	if trial.UID != "" {
		defer func() { err = errors.Join(err, trial.DeleteClone(context.WithoutCancel(ctx))) }()
	}
	if apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("%w: another restore waits for its confirmation; if it was killed, delete that cluster", err)
	}
	if err != nil {
		return err
	}

	proven := trial.Status.Restore
	to.Branch = proven.Branch
	if o.state.selectsNewest() {
		to.Revision = proven.Revision
	}

	describeClone(ctx, out, c, trial)
	fmt.Fprintf(out, "To read it, use another terminal: kubectl raft etcdctl -n %s %s -- get KEY\n",
		c.Namespace, trial.Name)
	if err := o.checkSurvivors(cmd, c, proven.Revision); err != nil {
		return err
	}

	fmt.Fprintf(out, "%s loses all writes after that state, and is down until it is restored.\n", c.Name)
	question := fmt.Sprintf("Replace the data of %s in namespace %s?", c.Name, c.Namespace)
	if !o.confirmed && !output.Confirm(cmd, question) {
		return errors.New("answer yes, or set --yes")
	}
	return nil
}

// checkSurvivors protects the writes that only the members of a cluster without a quorum have. No backup can save them.
func (o *restoreOptions) checkSurvivors(cmd *cobra.Command, c kube.Cluster, restored int64) error {
	now, err := o.cluster(cmd.Context(), c.Name)
	if err != nil {
		return err
	}
	member, revision := now.NewestSurvivor()
	if revision <= restored {
		return nil
	}

	newer := fmt.Sprintf("%s has the newer revision %d, which a recovery would keep (docs/guides/recovery.md)",
		member, revision)
	if o.state.selectsNewest() {
		return fmt.Errorf("%s; to give it up, set --to-revision %d", newer, restored)
	}
	warn(cmd, newer+"; the restore deletes it, and no backup can be taken without a quorum")
	return nil
}

// backUp takes the backup that is the way back, if the cluster serves now.
func (o *restoreOptions) backUp(cmd *cobra.Command, c kube.Cluster) error {
	ctx, out := cmd.Context(), cmd.OutOrStdout()
	now, err := o.cluster(ctx, c.Name)
	switch {
	case err != nil:
		return err
	case now.Status.ClusterID != c.Status.ClusterID || now.Status.RestoreInPlace.InProgress():
		return errors.New("another restore or a recovery has begun meanwhile: see kubectl raft status")
	case now.MayServe() && o.state.selectsNewest():
		return errors.New("it serves clients again")
	case o.skipBackup || !now.MayServe():
		fmt.Fprintln(out, "No backup of the present state is taken.")
		return nil
	}

	name := c.Name + "-before-restore-" + time.Now().UTC().Format("20060102150405")
	backup, err := now.CreateBackup(ctx, kube.BackupOptions{Name: name, IgnoreSchedules: true}, time.Now())
	if err == nil {
		err = now.AwaitBackup(ctx, backup, progressOf(cmd, "RaftBackup "+name))
	}
	if ctx.Err() != nil {
		return errors.New("it was interrupted")
	}
	if err != nil {
		return fmt.Errorf("%w\nTo restore without a backup as the way back, set --skip-backup", err)
	}

	o.wayBack = fmt.Sprintf("To undo this restore: kubectl raft restore -n %s %s --backup %s\n",
		c.Namespace, c.Name, name)
	fmt.Fprint(out, o.wayBack)
	return nil
}
