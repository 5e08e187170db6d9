package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/cmd/internal/role"
	"raftsman.dev/cmd/internal/status"
)

// newPromoteCommand returns `raftsman promote`.
func newPromoteCommand() *cobra.Command {
	var flags clientFlags
	var options role.Promotion
	cmd := &cobra.Command{
		Use:   "promote",
		Short: "Make a standby serve clients",
		Long: `Make a standby serve clients in place of the cluster that it follows.

` + role.PromotionHelp + `

If authentication is enabled, the command requires the root role. For a cluster that the operator
manages, use kubectl raft promote instead.`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withCluster(cmd, &flags, func(ctx context.Context, c role.Cluster) error {
				options.Confirmation = rand.Text()
				return options.Run(ctx, cmd, c)
			})
		},
	}

	flags.register(cmd, rootUser, defaultEndpoint)
	options.Register(cmd)
	return cmd
}

// newDemoteCommand returns `raftsman demote`.
func newDemoteCommand() *cobra.Command {
	var flags clientFlags
	var yes bool
	cmd := &cobra.Command{
		Use:   "demote",
		Short: "Stop serving clients, and become a standby",
		Long: `Begin a planned switchover. The cluster stops serving clients, archives its last revision, and
releases its backup location. It then follows whichever standby you promote. Until then, raftsman
promote on this cluster takes the switchover back.

If authentication is enabled, the command requires the root role. For a cluster that the operator
manages, set spec.standby to true instead.`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withCluster(cmd, &flags, func(ctx context.Context, c role.Cluster) error {
				return role.Demote(ctx, cmd, c, yes)
			})
		},
	}

	flags.register(cmd, rootUser, defaultEndpoint)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

// withCluster calls run with the cluster at the endpoints, and a context that a signal cancels.
func withCluster(cmd *cobra.Command, flags *clientFlags, run func(context.Context, role.Cluster) error) error {
	if err := flags.resolve(cmd); err != nil {
		return err
	}
	cfg, err := flags.config()
	if err != nil {
		return err
	}
	login, err := cfg.PasswordLogin()
	if err != nil {
		return err
	}
	client, err := cfg.HTTPClient(login)
	if err != nil {
		return err
	}

	ctx, stop := process.UntilSignal(cmd.Context())
	defer stop()
	c := &standaloneCluster{client: admin.Client{HTTP: client}, endpoints: cfg.URLs(cfg.Endpoints...)}
	if _, err := c.Leader(ctx); err != nil {
		return err
	}
	if err := c.checkOneCluster(ctx); err != nil {
		return err
	}
	return run(ctx, c)
}

// standaloneCluster implements role.Cluster through the members' client ports.
type standaloneCluster struct {
	client admin.Client
	// endpoints begins with the one that has answered last.
	endpoints []string
	clusterID string
}

// Leader implements role.Cluster. It also tries the client URLs that the leader advertises.
func (c *standaloneCluster) Leader(ctx context.Context) (*admin.Status, error) {
	var firstErr error
	for i := 0; i < len(c.endpoints); i++ {
		endpoint := c.endpoints[i]
		report, err := c.ask(ctx, endpoint)
		switch {
		case err != nil:
			firstErr = cmp.Or(firstErr, fmt.Errorf("%s: %w", endpoint, err))
			continue
		case cmp.Or(c.clusterID, report.ClusterID) != report.ClusterID:
			return nil, errSeveralClusters
		}

		c.clusterID = report.ClusterID
		if report.Role == admin.RoleLeader {
			c.endpoints[0], c.endpoints[i] = endpoint, c.endpoints[0]
			return &report, nil
		}
		c.addLeader(report)
	}
	return nil, cmp.Or(firstErr, errors.New("the leader is not among the endpoints: list all members"))
}

func (c *standaloneCluster) ask(ctx context.Context, endpoint string) (admin.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, status.Timeout)
	defer cancel()
	return c.client.RoleStatus(ctx, endpoint)
}

func (c *standaloneCluster) addLeader(report admin.Status) {
	if report.Membership == nil {
		return
	}
	for _, m := range report.Membership.Members {
		for _, url := range m.ClientURLs {
			if m.ID == report.Leader && !slices.Contains(c.endpoints, url) {
				c.endpoints = append(c.endpoints, url)
			}
		}
	}
}

// Request implements role.Cluster.
func (c *standaloneCluster) Request(ctx context.Context, request admin.RoleRequest) error {
	request.ClusterID = c.clusterID
	return c.client.SetRole(ctx, c.endpoints[0], request)
}

// checkOneCluster returns an error if another endpoint than the leader's belongs to a different cluster.
func (c *standaloneCluster) checkOneCluster(ctx context.Context) error {
	for _, endpoint := range c.endpoints[1:] {
		report, err := c.ask(ctx, endpoint)
		if err == nil && report.ClusterID != c.clusterID {
			return errSeveralClusters
		}
	}
	return nil
}

var errSeveralClusters = errors.New("the endpoints belong to different clusters: list the members of one cluster")
