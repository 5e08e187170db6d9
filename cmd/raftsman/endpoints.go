package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
)

const (
	// endpointsVariable is the environment variable that client commands use if --endpoints is not set.
	endpointsVariable = "RAFTSMAN_ENDPOINTS"

	// etcdctlEndpointsVariable is never used as an endpoint. It is only checked because a user who has set it probably
	// does not want the default endpoint.
	etcdctlEndpointsVariable = "ETCDCTL_ENDPOINTS"
)

// resolveEndpoints sets --endpoints from endpointsVariable if the flag was not given, and warns about endpoints that
// conflict with the TLS flags. A value from the variable then counts as if it were on the command line.
// resolveEndpoints returns an error if the endpoints are specified only in etcdctl's variable.
func (c *clientFlags) resolveEndpoints(cmd *cobra.Command) error {
	if value := os.Getenv(endpointsVariable); value != "" && !cmd.Flags().Changed("endpoints") {
		if err := cmd.Flags().Set("endpoints", value); err != nil {
			return fmt.Errorf("%s: %w", endpointsVariable, err)
		}
	}

	if os.Getenv(etcdctlEndpointsVariable) != "" && !cmd.Flags().Changed("endpoints") {
		return fmt.Errorf("%s is set, but this command does not read etcdctl's variables: "+
			`add --endpoints "$%[1]s", or set %s`, etcdctlEndpointsVariable, endpointsVariable)
	}

	c.warnAboutPlainText(cmd)
	return nil
}

// warnAboutPlainText warns if TLS flags are combined with an http:// endpoint. The scheme takes precedence, so the user
// would otherwise believe that the connection is encrypted.
func (c *clientFlags) warnAboutPlainText(cmd *cobra.Command) {
	if c.ca == "" && c.cert == "" && c.key == "" {
		return
	}

	for _, endpoint := range c.endpoints {
		if address, ok := strings.CutPrefix(endpoint, "http://"); ok {
			cmd.PrintErrf("warning: TLS flags are set, but %s is a plain-text endpoint: use https://%s for TLS\n",
				endpoint, address)
		}
	}
}
