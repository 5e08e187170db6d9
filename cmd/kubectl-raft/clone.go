package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/controllers/resource"
)

func (p plugin) newCloneCommand() *cobra.Command {
	var state stateFlags
	var dryRun bool
	var format output.Format
	cmd := &cobra.Command{
		Use:   "clone NAME CLONE",
		Short: "Restore a cluster's backups into a new single-member cluster",
		Long: `Restore a cluster's backups into a new single-member cluster. By default, the latest state is
restored. The clone inherits the settings of the source cluster, but has its own certificates and is
not backed up. The source cluster and its backups are not modified.

To remove the clone and its volume, run: kubectl delete raftcluster CLONE`,
		Example: `  kubectl raft clone demo demo-before --to-time 2026-12-24T14:05:00Z
  kubectl raft clone demo rehearsal --dry-run -o yaml`,
		Args: argsBetween(2, 2),
	}
	state.register(cmd)
	format.Register(cmd)
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "do not create the clone; combine with -o to print its manifest")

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
		wasCreated := clone.UID != ""
		switch {
		case errors.Is(err, kube.ErrNameTaken), errors.Is(err, kube.ErrTrialExists):
			return fmt.Errorf("%w: choose another name for the clone", err)
		case err != nil && wasCreated && cmd.Context().Err() != nil:
			return fmt.Errorf("interrupted: RaftCluster %s continues until you delete it", manifest.Name)
		case err != nil:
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

// temporaryName returns the name of a temporary clone of c, within the length limit for cluster names.
func temporaryName(c kube.Cluster, purpose string) string {
	const maxLength = 45
	return fmt.Sprintf("%.*s-%s", maxLength-1-len(purpose), c.Name, purpose)
}

// createTemporaryClone creates a clone that belongs to c. The caller must call remove, even after an error. remove also
// works after an interrupt.
func createTemporaryClone(
	cmd *cobra.Command, c kube.Cluster, name string, source *api.RestoreOptions,
) (clone kube.Cluster, remove func() error, err error) {
	manifest := c.NewClone(name, source)
	manifest.OwnerReferences = []metav1.OwnerReference{resource.Owner(c.RaftCluster)}

	clone, err = c.CreateClone(cmd.Context(), manifest, progressOf(cmd, name))
	if errors.Is(err, kube.ErrTrialExists) {
		err = fmt.Errorf("%w; if that command was killed, delete its temporary cluster with: "+
			"kubectl delete raftcluster -n %s %s", err, c.Namespace, name)
	}

	remove = func() error {
		if clone.UID == "" { // it was never created
			return nil
		}
		return clone.DeleteClone(context.WithoutCancel(cmd.Context()))
	}
	return clone, remove, err
}

// describeClone prints the revision, time, branch and key count of the state that the clone has restored.
func describeClone(ctx context.Context, w io.Writer, original, clone kube.Cluster) {
	r := clone.Status.Restore
	fmt.Fprintf(w, "%s has the state of %s at revision %d", clone.Name, original.Name, r.Revision)
	if r.Time != nil {
		at := r.Time.UTC()
		fmt.Fprintf(w, ", as of %s (%s ago)", at.Format(time.RFC3339), output.Duration(time.Since(at)))
	}
	fmt.Fprintf(w, ".\n  branch: %s\n", r.Branch)
	fmt.Fprintf(w, "  keys: %s; now in %s: %s\n", countKeys(ctx, clone), original.Name, countKeys(ctx, original))
	describeCaveats(w, r)
}

// describeCaveats prints the warnings that the user should see before relying on a restored state.
func describeCaveats(w io.Writer, r *api.RestoreStatus) {
	if r.Salvage != "" {
		fmt.Fprintln(w, "  warning:", r.Salvage)
	}
	for _, unused := range r.Unused {
		fmt.Fprintln(w, "  not restored:", unused)
	}
	for _, warning := range r.Warnings {
		fmt.Fprintln(w, "  warning:", warning)
	}
}

// countKeys returns the cluster's number of keys as text, or "unknown" if it cannot be read within 10 seconds.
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
