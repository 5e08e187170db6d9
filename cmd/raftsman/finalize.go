package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/node/server/certs"
)

// finalizeTimeout is longer than a member waits for the outcome of a command.
const finalizeTimeout = 30 * time.Second

// finalizeOptions are the flags of `raftsman finalize-upgrade`.
type finalizeOptions struct {
	client   clientFlags
	endpoint string
}

// newFinalizeCommand is `raftsman finalize-upgrade`.
func newFinalizeCommand() *cobra.Command {
	var o finalizeOptions
	cmd := &cobra.Command{
		Use:   "finalize-upgrade",
		Short: "Raise the cluster version to the release that all members run",
		Long: `Raise the cluster version to the release that all members run.

After an upgrade to a new minor version, the members keep the rules and formats of the previous one, so that you can go
back. This command switches to the new ones. It cannot be undone. It changes nothing unless all members are running and
have the new release.

It calls the admin port of one member. With certificates of raftsman certs, use the files in the directory operator.
Under the operator, use kubectl raft finalize-upgrade instead.`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}

	cmd.Flags().StringVar(&o.endpoint, "admin-endpoint", "127.0.0.1:2382", "URL of the admin port of any member")
	o.client.registerTLS(cmd)
	return cmd
}

func (o *finalizeOptions) run(cmd *cobra.Command) error {
	tlsConfig, err := o.tlsConfig()
	if err != nil {
		return err
	}
	client := admin.Client{HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig}}}
	base := withScheme(o.endpoint, tlsConfig)

	ctx, cancel := context.WithTimeout(cmd.Context(), finalizeTimeout)
	defer cancel()

	member, err := client.Status(ctx, base, admin.StatusOptions{})
	if err != nil {
		return fmt.Errorf("%w: check --admin-endpoint and, if the member uses TLS, --cacert, --cert and --key", err)
	}
	if member.State != admin.StateJoined {
		return fmt.Errorf("member %s is %s: set --admin-endpoint to another member", member.Name, member.State)
	}

	to := newestRelease(member)
	if err := client.Finalize(ctx, base, admin.FinalizeRequest{ClusterID: member.ClusterID, Version: to}); err != nil {
		return fmt.Errorf("member %s: %w", member.Name, err)
	}

	if member.ClusterVersion == to {
		fmt.Fprintf(cmd.OutOrStdout(), "Nothing to finalize: the members and the cluster have version %s.\n", to)
		return nil
	}
	fmt.Fprintf(cmd.OutOrStdout(), "Raised the cluster version from %s to %s.\n", member.ClusterVersion, to)
	return nil
}

// newestRelease returns the version to which the cluster is being upgraded. If the member itself still has the previous
// release, that is the version of another one. The request then fails, instead of reporting that all is done.
func newestRelease(member admin.Status) string {
	if member.Supports.Highest != member.ClusterVersion || member.Membership == nil {
		return member.Supports.Highest
	}

	for _, x := range member.Membership.Members {
		if v := x.Supports.Highest; v != "" && v != member.ClusterVersion {
			return v
		}
	}
	return member.ClusterVersion
}

// tlsConfig returns nil for plain text. With an operator's certificate it verifies the identity of the member, and with
// any other its host name.
func (o *finalizeOptions) tlsConfig() (*tls.Config, error) {
	c := o.client
	if pair, err := tls.LoadX509KeyPair(c.cert, c.key); err == nil && c.ca != "" {
		if _, ok := pki.IdentityOf(pair.Leaf); ok {
			return certs.OperatorConfig(certs.Files{Cert: c.cert, Key: c.key, CA: c.ca})
		}
	}

	c.endpoints = []string{o.endpoint}
	cfg, err := c.config()
	if err != nil {
		return nil, err
	}
	return cfg.TLS()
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
