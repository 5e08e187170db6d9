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

// statusOptions are the flags of `raftsman status`.
type statusOptions struct {
	client  clientFlags
	format  output.Format
	timeout time.Duration
}

// newStatusCommand is `raftsman status`.
func newStatusCommand() *cobra.Command {
	var o statusOptions
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show whether a cluster serves, how many failures it survives, and each member",
		Long: `Show whether a cluster serves, how many failures it survives, and each member.

The command asks the metrics ports of all members at the same time. One endpoint is enough if the metrics port of
every member is at the same distance from its peer port. The default endpoints match raftsman local and raftsman node.
Without the operator, client ports answer too, unless authentication is enabled and you have no certificate.

` + status.ExitHelp,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}

	local := []string{"127.0.0.1:2381", "127.0.0.1:2391", "127.0.0.1:2401"}
	cmd.Flags().StringSliceVar(&o.client.endpoints, "metrics-endpoints", local,
		"comma-separated URLs of the members' metrics ports")
	cmd.Flags().Lookup("metrics-endpoints").DefValue = "[]" // too long for a line of the help, which describes it
	cmd.Flags().DurationVar(&o.timeout, "request-timeout", status.Timeout, "how long the members have to answer")
	o.client.registerTLS(cmd)
	o.format.Register(cmd)
	return cmd
}

func (o *statusOptions) run(cmd *cobra.Command) error {
	cfg, err := o.client.config()
	if err != nil {
		return err
	}
	tlsConfig, err := cfg.TLS()
	if err != nil {
		return err
	}

	for i, endpoint := range cfg.Endpoints {
		cfg.Endpoints[i] = withScheme(endpoint, tlsConfig)
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), o.timeout)
	defer cancel()

	client := admin.Client{HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig}}}
	cluster, err := status.Discover(ctx, client, cfg.Endpoints)
	if err != nil && !cmd.Flags().Changed("metrics-endpoints") {
		// A member with default settings has no metrics port.
		cluster, err = status.Discover(ctx, client, []string{withScheme(defaultEndpoint, tlsConfig)})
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

// withScheme returns the URL of an endpoint that may lack its scheme.
func withScheme(endpoint string, tlsConfig *tls.Config) string {
	switch {
	case strings.Contains(endpoint, "://"):
		return endpoint
	case tlsConfig != nil:
		return "https://" + endpoint
	}
	return "http://" + endpoint
}
