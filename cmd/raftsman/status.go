package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/status"
	"raftsman.dev/node/backup/etcdclient"
)

// statusOptions holds the flags of `raftsman status`.
type statusOptions struct {
	client  clientFlags
	format  output.Format
	timeout time.Duration
}

// newStatusCommand returns `raftsman status`.
func newStatusCommand() *cobra.Command {
	var o statusOptions
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health, failure tolerance and members of a cluster",
		Long: `Show the health, failure tolerance and members of a cluster.

The command queries all members in parallel. An endpoint can be a member's client port or metrics
port. Use the metrics port if the operator manages the cluster. One endpoint is enough if this
machine can reach the other members at the hosts in their peer URLs. The default endpoints work with
raftsman node, raftsman local and the Compose sample.

If authentication is enabled, a client port requires a client certificate or --user. The login
token, or for a standby the password, is sent only to the endpoints and to the client URLs that the
members advertise.

` + status.ExitHelp,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}

	o.client.register(cmd, "user name", defaultEndpoint)
	endpoints := cmd.Flags().Lookup("endpoints")
	endpoints.Usage = "comma-separated URLs of the members' client ports or metrics ports; " +
		"overrides " + endpointsVariable
	endpoints.DefValue = "[]" // hide the default, because run also tries other ports
	cmd.Flags().Var(input.Duration(&o.timeout, status.Timeout), "request-timeout",
		"time to wait for the members to respond")
	o.format.Register(cmd)
	return cmd
}

func (o *statusOptions) run(cmd *cobra.Command) error {
	if err := o.client.resolve(cmd); err != nil {
		return err
	}

	cfg, err := o.client.config()
	if err != nil {
		return err
	}

	isDefault := !cmd.Flags().Changed("endpoints")
	if isDefault {
		cfg.Endpoints = localEndpoints()
	}
	urls := cfg.URLs(cfg.Endpoints...)

	login, err := logIn(cmd.Context(), cfg)
	if err != nil {
		return err
	}
	var client admin.Client
	if client.HTTP, err = cfg.HTTPClient(login); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
	defer cancel()

	var cluster *status.Cluster
	if isDefault {
		metricsURLs := cfg.URLs("127.0.0.1:2381", "127.0.0.1:2391", "127.0.0.1:2401")
		cluster, err = findCluster(ctx, client, metricsURLs, urls)
	} else {
		cluster, err = status.Discover(ctx, client, status.Endpoints{URLs: urls})
	}
	if err != nil {
		return err
	}
	cluster.Assess()

	if err := o.format.Write(cmd.OutOrStdout(), cluster, cluster.Write); err != nil {
		return err
	}
	return status.Exit(cluster)
}

// logIn logs in as cfg.User. The result is empty if there is no user, or if authentication is disabled. It tries all
// endpoints at once, so that an unresponsive member, which the user wants to find, does not fail the login.
func logIn(ctx context.Context, cfg etcdclient.Config) (etcdclient.Login, error) {
	if cfg.User == "" {
		return etcdclient.Login{}, nil
	}

	ctx, cancel := context.WithTimeout(ctx, etcdclient.RequestTimeout)
	defer cancel()

	type result struct {
		login etcdclient.Login
		err   error
	}
	results := make(chan result, len(cfg.Endpoints))
	for _, endpoint := range cfg.Endpoints {
		go func() {
			login, err := cfg.LogIn(ctx, endpoint)
			results <- result{login, err}
		}()
	}

	var firstErr error
	for range cfg.Endpoints {
		r := <-results
		switch {
		case r.err == nil || errors.Is(r.err, rpctypes.ErrAuthNotEnabled):
			return r.login, nil
		case errors.Is(r.err, rpctypes.ErrAuthFailed):
			return etcdclient.Login{}, fmt.Errorf("log in: %w", r.err)
		}
		firstErr = cmp.Or(firstErr, r.err)
	}
	return etcdclient.Login{}, fmt.Errorf("log in: %w: a login needs a client port and a quorum; "+
		"without a quorum, omit --user and specify the metrics ports (--listen-metrics-urls)", firstErr)
}

// findCluster looks for a cluster at the default URLs. It tries the metrics ports first, because they need no client
// certificate. A member with default settings has no metrics port, so findCluster uses the client ports instead if more
// members respond there.
func findCluster(ctx context.Context, client admin.Client, metricsURLs, clientURLs []string) (*status.Cluster, error) {
	first, firstErr := status.Discover(ctx, client, status.Endpoints{URLs: metricsURLs, Default: true})
	if firstErr == nil && len(first.Silent()) == 0 {
		return first, nil
	}

	second, err := status.Discover(ctx, client, status.Endpoints{URLs: clientURLs, Default: true})
	if firstErr != nil {
		return second, err
	}
	if err == nil && second.ClusterID == first.ClusterID && len(second.Silent()) < len(first.Silent()) {
		return second, nil
	}
	return first, nil
}
