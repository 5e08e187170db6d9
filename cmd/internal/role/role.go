// Package role makes a cluster a standby, and promotes a standby. It is the part of `raftsman promote`,
// `raftsman demote` and `kubectl raft promote` that does not depend on how the cluster is reached.
package role

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/node/wait"
)

// Cluster is the cluster whose role is changed.
type Cluster interface {
	// Leader returns the leader's report.
	Leader(ctx context.Context) (*admin.Status, error)
	// Request asks for a role. It need not wait until the request is in force.
	Request(ctx context.Context, request admin.RoleRequest) error
}

const (
	pollInterval = 100 * time.Millisecond
	// detailInterval is the shortest time between two lines about the same stage. The error of a retried request may
	// differ each time, for example in a port number or in the name of a temporary file.
	detailInterval = time.Minute
	// requestTimeout also applies to the request that cleans up after an interruption.
	requestTimeout = 10 * time.Second
)

var errCanceled = errors.New("nothing was changed: canceled at the confirmation prompt (--yes skips the prompt)")

// PromotionHelp explains a promotion.
const PromotionHelp = `After a planned switchover, no write is lost. Otherwise the command states which
writes may be lost, and asks for confirmation. The revision is then raised, as after a restore. The
standby refuses if the backup location shows that the cluster that it follows is alive.`

// Promotion holds the options of a promotion.
type Promotion struct {
	// Confirmation is the text that is sent once the user has confirmed (see admin.RoleRequest).
	Confirmation string

	yes, detach, waits bool
}

// Register adds the flags to cmd.
func (p *Promotion) Register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVarP(&p.yes, "yes", "y", false, "skip the confirmation prompt")
	f.BoolVar(&p.detach, "detach", false, "make the standby an independent copy, to rehearse a failover")
	f.BoolVar(&p.waits, "wait", false, "wait until the source has been made a standby, so that no write is lost")
	cmd.MarkFlagsMutuallyExclusive("wait", "yes")
	cmd.MarkFlagsMutuallyExclusive("wait", "detach")
}

// Run promotes c, and waits until it serves clients. After a refusal or an interruption it withdraws the request, so
// that no promotion happens at an unexpected later time.
func (p *Promotion) Run(ctx context.Context, cmd *cobra.Command, c Cluster) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	s := leader.Standby
	switch {
	case s == nil && p.detach:
		return fmt.Errorf("cluster %s is not a standby: check that you have chosen the rehearsal", leader.ClusterID)
	case s == nil:
		fmt.Fprintf(cmd.OutOrStdout(), "Cluster %s is not a standby, so nothing was changed.\n", leader.ClusterID)
		return nil
	case s.IsMigration:
		return errors.New("the cluster is being migrated: set spec.bootstrap.migration.cutOver instead")
	case s.Revision == 0 && !p.waits:
		return fmt.Errorf("the standby has no complete state yet: %s", s.Describe())
	}

	request, err := p.request(cmd, leader)
	if err != nil {
		return err
	}
	leader, err = change(ctx, cmd, c, request, func(s *admin.Standby) bool {
		return s == nil || (s.IsRefused && s.Confirmation == p.Confirmation)
	})
	if err == nil && leader.Standby != nil {
		err = errors.New(leader.Promotion)
	}
	if err != nil {
		return errors.Join(err, withdraw(ctx, cmd, c))
	}

	fmt.Fprintf(cmd.OutOrStdout(), "Cluster %s serves clients: %s.\n", leader.ClusterID, leader.Promotion)
	return nil
}

// request returns the request to send, and asks the user if it may lose writes.
func (p *Promotion) request(cmd *cobra.Command, leader *admin.Status) (admin.RoleRequest, error) {
	s := leader.Standby
	losesNothing := s.IsReleased || s.Phase == admin.StandbyHandingOver || s.Phase == admin.StandbyHandedOver
	if p.waits || (losesNothing && !p.yes && !p.detach) {
		return admin.RoleRequest{AwaitsRelease: true}, nil
	}

	question := fmt.Sprintf("Promote cluster %s? Unless its source has been made a standby, %s.",
		leader.ClusterID, admin.DescribeLoss(s.Revision, s.Until))
	if p.detach {
		question = fmt.Sprintf("Make cluster %s an independent copy at revision %d? It cannot follow its source again.",
			leader.ClusterID, s.Revision)
	}
	if !p.yes && !output.Confirm(cmd, question) {
		return admin.RoleRequest{}, errCanceled
	}
	return admin.RoleRequest{Confirmation: p.Confirmation, Detach: p.detach}, nil
}

// withdraw ends a request for a promotion. It leaves a cluster alone that is serving clients by now.
//
// The operator only knows the wanted role, so withdrawing is the same as demoting. If the promotion ends between the
// two requests here, the cluster closes again without a loss, and the error says how to reopen it.
func withdraw(ctx context.Context, cmd *cobra.Command, c Cluster) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()

	before, err := c.Leader(ctx)
	if err == nil && before.Standby == nil {
		return errors.New("the cluster has been promoted all the same")
	}
	var after *admin.Status
	if err == nil {
		isWithdrawn := func(s *admin.Standby) bool { return s != nil && !s.Promote }
		after, err = change(ctx, cmd, c, admin.RoleRequest{Standby: true}, isWithdrawn)
	}

	switch {
	case err != nil:
		return fmt.Errorf("the promotion may still be requested: %w", err)
	case after.Promotion != before.Promotion:
		return fmt.Errorf("the cluster is a standby now, but the request had been decided (%s): "+
			"run the command again to make it serve clients", after.Promotion)
	}
	return nil
}

// Demote makes c a standby, and waits until it has released its location or follows another cluster.
func Demote(ctx context.Context, cmd *cobra.Command, c Cluster, yes bool) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	question := fmt.Sprintf("Make cluster %s a standby? It stops serving clients at once.", leader.ClusterID)
	if leader.Standby == nil && !yes && !output.Confirm(cmd, question) {
		return errCanceled
	}

	leader, err = change(ctx, cmd, c, admin.RoleRequest{Standby: true}, func(s *admin.Standby) bool {
		hasFailed := s != nil && (s.Phase == admin.StandbyDiverged || s.Phase == admin.StandbyStalled)
		return hasFailed || (s != nil && !s.Promote && s.IsSettled())
	})
	if err != nil {
		return err
	}

	fmt.Fprintf(cmd.OutOrStdout(), "Cluster %s is a standby: %s.\n", leader.ClusterID, leader.Standby.Describe())
	if !leader.Standby.IsSettled() {
		return output.ExitPartial
	}
	return nil
}

// stage is what a waiting command reports at once when it changes.
type stage struct {
	phase                   admin.StandbyPhase
	isReleased              bool
	hasProblem, hasObstacle bool
}

func stageOf(s *admin.Standby) stage {
	return stage{
		phase:       s.Phase,
		isReleased:  s.IsReleased,
		hasProblem:  s.Problem != "",
		hasObstacle: s.Obstacle != "",
	}
}

// change sends the request, and shows the progress until the leader's report isDone.
func change(
	ctx context.Context, cmd *cobra.Command, c Cluster, request admin.RoleRequest, isDone func(*admin.Standby) bool,
) (*admin.Status, error) {
	sending, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.Request(sending, request); err != nil {
		return nil, err
	}

	var shown struct {
		state string
		stage stage
		at    time.Time
	}
	for wait.Sleep(ctx, pollInterval) == nil {
		leader, err := c.Leader(ctx)
		state := "waiting until the request has reached the cluster"
		var current stage
		switch {
		case ctx.Err() != nil:
			continue
		case err != nil: // the cluster may be electing a leader
			state = err.Error()
			current.hasProblem = true
		case isDone(leader.Standby):
			return leader, nil
		case leader.Standby != nil && leader.Standby.Promote != request.Standby:
			state = leader.Standby.Describe()
			current = stageOf(leader.Standby)
		}

		isDue := current != shown.stage || time.Since(shown.at) >= detailInterval
		if isDue && state != shown.state {
			fmt.Fprintln(cmd.ErrOrStderr(), state)
			shown.state = state
			shown.stage = current
			shown.at = time.Now()
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, errors.New("the request has not reached the cluster in time: check its status")
	}
	return nil, errors.New("the command was interrupted")
}
