package main

import (
	"context"
	"crypto/tls"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/status"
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
port. Use the metrics port if the operator manages the cluster, or if authentication is enabled and
you have no client certificate. One endpoint is enough if this machine can reach the other members
at the hosts in their peer URLs. The default endpoints work with raftsman node, raftsman local and
the Compose sample.

` + status.ExitHelp,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}

	cmd.Flags().StringSliceVar(&o.client.endpoints, "endpoints", []string{defaultEndpoint},
		"comma-separated URLs of the members' client ports or metrics ports; overrides "+endpointsVariable)
	cmd.Flags().Lookup("endpoints").DefValue = "[]" // hide the default, because run also tries other ports
	cmd.Flags().DurationVar(&o.timeout, "request-timeout", status.Timeout, "time to wait for the members to respond")
	o.client.registerTLS(cmd)
	o.format.Register(cmd)
	return cmd
}

func (o *statusOptions) run(cmd *cobra.Command) error {
	if err := o.client.resolveEndpoints(cmd); err != nil {
		return err
	}

	cfg, err := o.client.config()
	if err != nil {
		return err
	}
	tlsConfig, err := cfg.TLS()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
	defer cancel()

	client := admin.Client{HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig}}}
	var cluster *status.Cluster
	if cmd.Flags().Changed("endpoints") {
		cluster, err = status.Discover(ctx, client, status.Endpoints{URLs: withScheme(tlsConfig, cfg.Endpoints...)})
	} else {
		metricsURLs := withScheme(tlsConfig, "127.0.0.1:2381", "127.0.0.1:2391", "127.0.0.1:2401")
		clientURLs := withScheme(tlsConfig, defaultEndpoint, "127.0.0.1:2389", "127.0.0.1:2399")
		cluster, err = findCluster(ctx, client, metricsURLs, clientURLs)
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

// withScheme adds a scheme to the endpoints that have none: https if tlsConfig is set, and http otherwise.
func withScheme(tlsConfig *tls.Config, endpoints ...string) (urls []string) {
	scheme := "http://"
	if tlsConfig != nil {
		scheme = "https://"
	}

	for _, endpoint := range endpoints {
		if !strings.Contains(endpoint, "://") {
			endpoint = scheme + endpoint
		}
		urls = append(urls, endpoint)
	}
	return urls
}
