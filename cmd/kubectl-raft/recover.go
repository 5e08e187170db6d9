package main

import (
	"errors"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
)

// `kubectl raft recover` recovers from permanent quorum loss. The operator rebuilds the cluster from the data of one
// remaining member, called the survivor. The command obtains a plan from the operator, asks the user to confirm it, and
// then follows the progress.

// recoverOptions holds the flags of `kubectl raft recover`.
type recoverOptions struct {
	confirmed      bool
	acceptDataLoss bool
}

func (p plugin) newRecoverCommand() *cobra.Command {
	var o recoverOptions
	cmd := &cobra.Command{
		Use:   "recover NAME",
		Short: "Recover from quorum loss using the data of one surviving member",
		Long: `Recover a cluster after a majority of its members have permanently lost their volumes.

The command lists the members, proposes the survivor with the newest log, reports which writes may
be lost, and asks for confirmation. The operator then rebuilds the cluster from that survivor.
If a recovery is already in progress, the command follows it.

If the other members can still return with their volumes, wait for them instead: no write is lost.
The recovery is rejected while a member's node is not ready, unless that node has the taint
node.kubernetes.io/out-of-service. It is also rejected if the archive or the volume of a member that
does not answer may have later writes than the survivor, unless you set --accept-data-loss.`,
		Example: "  kubectl raft recover demo",
		Args:    argsBetween(1, 1),
	}
	cmd.Flags().BoolVarP(&o.confirmed, "yes", "y", false, "skip the confirmation prompt")
	cmd.Flags().BoolVar(&o.acceptDataLoss, "accept-data-loss", false,
		"recover even if the archive or a member that does not answer may have later writes")

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		if !c.Status.Recovery.InProgress() {
			if err := o.begin(cmd, c); err != nil {
				return err
			}
		}
		return followRecovery(cmd, c)
	})
}

// begin shows the members, obtains the plan and the user's confirmation, and starts the recovery.
func (o recoverOptions) begin(cmd *cobra.Command, c kube.Cluster) (err error) {
	ctx, out := cmd.Context(), cmd.OutOrStdout()
	progress := progressOf(cmd, c.Name)
	if err := c.AwaitLostQuorum(ctx, progress); err != nil {
		return err
	}

	fmt.Fprintf(out, "The operator cannot reach a quorum of %s.\n\n", c.Name)
	describeMembers(out, c.Status.Members, time.Now())

	// Show why members do not respond. Some causes, such as a bad image, can be fixed without a recovery.
	for _, m := range c.Inspect(ctx).Members {
		if m.NoAnswerReason != "" {
			warn(cmd, m.Name+": "+m.NoAnswerReason)
		}
	}

	defer func() {
		if err != nil {
			err = errors.Join(err, c.RemoveRecoveryRequest(ctx))
		}
	}()

	// PlanRecovery also refreshes c.Status, which then contains the plan.
	survivor, err := c.PlanRecovery(ctx, o.acceptDataLoss, progress)
	if err != nil {
		return fmt.Errorf("%s is unchanged: %w", c.Name, err)
	}
	fmt.Fprintf(out, "%s has the newest usable log. The other members will join it without their old data.\n",
		survivor.Name)
	fmt.Fprintf(out, "Possible data loss: %s.\n", c.Status.Recovery.MayBeLost)
	fmt.Fprintln(out, "If a majority can still return with their volumes, answer no and wait: then no write is lost.")

	question := fmt.Sprintf("Recover %s in namespace %s from %s?", c.Name, c.Namespace, survivor.Name)
	if !o.confirmed && !output.Confirm(cmd, question) {
		return fmt.Errorf("%s is unchanged: canceled at the confirmation prompt (--yes skips the prompt)", c.Name)
	}

	if err := c.BeginRecovery(ctx, progress); err != nil {
		return fmt.Errorf("%w\nThe cluster is not recovered yet. To continue: kubectl raft recover -n %s %s",
			err, c.Namespace, c.Name)
	}
	return nil
}

// followRecovery prints the progress until all members have rejoined the cluster.
func followRecovery(cmd *cobra.Command, c kube.Cluster) error {
	ctx, out := cmd.Context(), cmd.OutOrStdout()
	progress := progressOf(cmd, c.Name)

	fmt.Fprintln(out, operatorContinues)
	fmt.Fprintln(out, "All Pods now restart, so the members will not answer for a while.")
	if err := c.AwaitRecovery(ctx, progress); err != nil {
		return withStatusHint(err, c)
	}

	fmt.Fprintf(out, "%s serves clients again. Until the other members have joined, "+
		"new writes are stored on only one volume.\n",
		c.Name)
	if err := awaitMembers(cmd, c); err != nil {
		return err
	}

	fmt.Fprintf(out, "%s is recovered, and has the new cluster ID %s.\n", c.Name, c.Status.ClusterID)
	fmt.Fprintln(out, "Its revision was raised, and old leases will expire. Restart any kube-apiserver that uses it.")
	if !c.Archives() {
		fmt.Fprintln(out, "We recommend that you take a backup now: see docs/guides/backup.md")
	}
	return nil
}

// describeMembers prints a table of what is known about each member's data.
func describeMembers(w io.Writer, members []api.MemberStatus, now time.Time) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "MEMBER\tLAST TERM\tLAST INDEX\tREVISION\tSTATE")

	// A Pod with a new, empty volume is listed twice under the same name: as the old member, and as a new member that
	// has not joined (RoleUnjoined). Show only the old member, whose last known state is more useful.
	entries := map[string]int{}
	isEmpty := map[string]bool{}
	for _, m := range members {
		entries[m.Name]++
		isEmpty[m.Name] = isEmpty[m.Name] || m.Role == api.RoleUnjoined
	}

	for _, m := range members {
		if m.Role == api.RoleUnjoined && entries[m.Name] > 1 {
			continue
		}

		var state string
		switch {
		case isEmpty[m.Name]:
			state = "has an empty volume"
		case m.Role == api.RoleUnknown:
			state = "does not answer"
		case m.Role == api.RoleVoter, m.Role == api.RoleLearner:
			state = "has its data"
		default:
			state = fmt.Sprintf("cannot be used (%s)", m.Role)
		}

		figures := "-\t-\t-"
		if last := m.LastKnownState; last != nil && last.LastTerm > 0 {
			figures = fmt.Sprintf("%d\t%d\t%d", last.LastTerm, last.LastIndex, last.Revision)
			if last.LastSeenTime != nil {
				state += fmt.Sprintf("; the figures are %s old", output.Duration(now.Sub(last.LastSeenTime.Time)))
			}
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", m.Name, figures, state)
	}

	fmt.Fprintln(table)
	_ = table.Flush() // there is nowhere to report an output error
}
