package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/server/certs"
)

// This file has the flags with which the client commands connect to a cluster, and their environment variables.

const (
	// endpointsVariable sets --endpoints.
	endpointsVariable = "RAFTSMAN_ENDPOINTS"

	// passwordVariable holds the password for --user. A flag would expose the password to other users of the machine.
	passwordVariable = "RAFTSMAN_PASSWORD"

	// etcdctlEndpointsVariable is never used as an endpoint. It is only checked because a user who has set it probably
	// does not want the default endpoint.
	etcdctlEndpointsVariable = "ETCDCTL_ENDPOINTS"
)

// The connection flags other than --endpoints. Each has a variable: see variableOf.
var (
	loginFlags = []string{"user", "verbatim-password", "cert-dir"}
	fileFlags  = []string{"cacert", "cert", "key"}
)

// variableOf returns the environment variable that sets a connection flag, such as RAFTSMAN_CERT_DIR for --cert-dir.
func variableOf(flag string) string {
	return "RAFTSMAN_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// clientVariables returns all environment variables that the client commands read.
func clientVariables() []string {
	names := []string{endpointsVariable, passwordVariable}
	for _, flag := range slices.Concat(loginFlags, fileFlags) {
		names = append(names, variableOf(flag))
	}
	return names
}

// clientFlags holds the flags for connecting to a cluster. They are modeled on etcdctl's.
type clientFlags struct {
	endpoints []string
	certDir   string
	ca        string
	cert      string
	key       string
	user      string
	verbatim  bool
}

// defaultEndpoint is the same as etcdctl's. It has no scheme, so that setting the certificate flags enables TLS.
const defaultEndpoint = "127.0.0.1:2379"

// localEndpoints returns the client ports of raftsman local.
func localEndpoints() []string { return []string{defaultEndpoint, "127.0.0.1:2389", "127.0.0.1:2399"} }

// rootUser describes --user for the commands that administer a cluster.
const rootUser = "user with the root role"

// register adds the connection flags. user describes which user the command needs.
func (c *clientFlags) register(cmd *cobra.Command, user string, defaultEndpoints ...string) {
	f := cmd.Flags()
	f.StringSliceVar(&c.endpoints, "endpoints", defaultEndpoints,
		"comma-separated client URLs of the members; overrides "+endpointsVariable)
	f.StringVar(&c.certDir, "cert-dir", "",
		"directory from raftsman certs, or any other with ca.crt, tls.crt and tls.key")
	f.StringVar(&c.ca, "cacert", "", "PEM CA bundle for verifying the members' certificates")
	f.StringVar(&c.cert, "cert", "", "PEM client certificate")
	f.StringVar(&c.key, "key", "", "PEM private key of --cert")
	f.StringVar(&c.user, "user", "", user+", whose password is read from "+passwordVariable)
	f.BoolVar(&c.verbatim, "verbatim-password", false, "keep a newline or spaces around the password")

	for _, name := range slices.Concat(loginFlags, fileFlags) {
		f.Lookup(name).Usage += "; overrides " + variableOf(name)
	}
}

// resolve sets the connection flags that were not given from their variables, and warns about endpoints that conflict
// with the TLS flags. A value from a variable then counts as if it were on the command line. resolve returns an error
// if a variable is empty or invalid, or if the endpoints are specified only in etcdctl's variable.
func (c *clientFlags) resolve(cmd *cobra.Command) error {
	flags := cmd.Flags()
	names := append([]string{"endpoints"}, loginFlags...)
	// The files override the directory, so the variables of root's files would otherwise defeat `--cert-dir shop`.
	if !flags.Changed("cert-dir") {
		names = append(names, fileFlags...)
	}

	for _, name := range names {
		value, isSet := os.LookupEnv(variableOf(name))
		if !isSet || flags.Changed(name) {
			continue
		}
		if value == "" { // it usually comes from a template, and must not turn TLS off or select another cluster
			return fmt.Errorf("%s is empty: specify a value, or remove the variable", variableOf(name))
		}
		if err := flags.Set(name, value); err != nil {
			return fmt.Errorf("%s: %w", variableOf(name), err)
		}
	}

	if os.Getenv(etcdctlEndpointsVariable) != "" && !flags.Changed("endpoints") {
		return fmt.Errorf("%s is set, but this command does not read etcdctl's variables: "+
			`add --endpoints "$%[1]s", or set %s`, etcdctlEndpointsVariable, endpointsVariable)
	}

	c.warnAboutPlainText(cmd)
	return nil
}

// warnAboutPlainText warns if TLS flags are combined with an http:// endpoint. The scheme takes precedence, so the user
// would otherwise believe that the connection is encrypted.
func (c *clientFlags) warnAboutPlainText(cmd *cobra.Command) {
	if c.files() == (certs.Files{}) {
		return
	}

	for _, endpoint := range c.endpoints {
		if address, ok := strings.CutPrefix(endpoint, "http://"); ok {
			cmd.PrintErrf("warning: TLS flags are set, but %s is a plain-text endpoint: use https://%s for TLS\n",
				endpoint, address)
		}
	}
}

// files returns the paths of the certificate files. The flag for a single file overrides --cert-dir.
func (c *clientFlags) files() certs.Files {
	var inDir certs.Files
	if c.certDir != "" {
		inDir = certs.ClientFiles(c.certDir)
	}
	return certs.Files{CA: cmp.Or(c.ca, inDir.CA), Cert: cmp.Or(c.cert, inDir.Cert), Key: cmp.Or(c.key, inDir.Key)}
}

// config reads the password and the certificate files, and returns the client configuration.
func (c *clientFlags) config() (etcdclient.Config, error) {
	cfg := etcdclient.Config{
		Endpoints: c.endpoints,
		User:      c.user,
		Password:  os.Getenv(passwordVariable),
		Verbatim:  c.verbatim,
	}

	for _, endpoint := range c.endpoints {
		if len(strings.Fields(endpoint)) > 1 && !strings.HasPrefix(endpoint, "unix") {
			return cfg, fmt.Errorf("the endpoint %q contains a space: separate the endpoints with commas", endpoint)
		}
	}

	// This also rejects etcdctl's form --user NAME:PASSWORD, which exposes the password.
	if c.user != "" && cfg.Password == "" {
		return cfg, fmt.Errorf("--user takes only a name, and needs its password in the environment variable %s",
			passwordVariable)
	}

	var firstErr error
	read := func(what, path string) []byte {
		if path == "" {
			return nil
		}
		content, err := os.ReadFile(path)
		if err != nil && firstErr == nil {
			firstErr = fmt.Errorf("read %s: %w", what, err)
		}
		return content
	}
	files := c.files()
	cfg.CA = read("the CA (--cacert or --cert-dir)", files.CA)
	cfg.Cert = read("the client certificate (--cert or --cert-dir)", files.Cert)
	cfg.Key = read("the private key (--key or --cert-dir)", files.Key)
	return cfg, firstErr
}

// dial returns a client for all endpoints. Unless the client has to log in, it connects on first use.
func (c *clientFlags) dial(ctx context.Context) (*clientv3.Client, error) {
	cfg, err := c.config()
	if err != nil {
		return nil, err
	}

	client, err := cfg.Dial(c.endpoints...)
	if errors.Is(err, context.DeadlineExceeded) {
		err = cmp.Or(cfg.CheckNotStandby(ctx), err)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", strings.Join(c.endpoints, ","), err)
	}
	return client, nil
}
