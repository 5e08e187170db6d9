package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/node/server/certs"
)

// This file adapts the rules of package input to etcd's flags.

// emptyInEtcd lists the supported etcd flags for which etcd accepts an empty value. Templates use it to mean "not set".
var emptyInEtcd = []string{
	"data-dir", "config-file", "log-level", "initial-cluster", "auto-compaction-retention", "auth-token",
	"listen-client-urls", "listen-client-http-urls", "listen-peer-urls", "listen-metrics-urls",
	"advertise-client-urls", "initial-advertise-peer-urls",
	"cert-file", "key-file", "trusted-ca-file", "client-crl-file", "tls-min-version",
	"peer-cert-file", "peer-key-file", "peer-trusted-ca-file",
	"peer-cert-allowed-cn", "peer-cert-allowed-hostname",
}

// installInputRules applies the rules of package input to root and its subcommands. The unsupported etcd flags
// keep their own type, by which usedEtcdFlags finds them.
func installInputRules(root *cobra.Command) {
	for _, cmd := range help.All(root) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if value, isUnsupported := f.Value.(*etcdValue); isUnsupported {
				input.Verbatim(cmd.Flags(), f.Name)
				value.harmless = ignoringSpaces(value.harmless)
			}
		})
	}
	input.Install(root)
}

// ignoringSpaces makes the check of an unsupported etcd flag ignore the spaces around a value.
func ignoringSpaces(harmless func(string) bool) func(string) bool {
	return func(text string) bool {
		text = strings.TrimSpace(text)
		return text == "" || harmless(text)
	}
}

// checkEmptyFlags rejects the empty etcd flags with which a member would admit clients or peers that etcd rejects. It
// records a warning for the others, because an unset variable may have removed a setting such as --trusted-ca-file.
func (o *nodeOptions) checkEmptyFlags(flags *pflag.FlagSet) error {
	hasPeerTLS := o.cfg.TLS().Files(certs.Peer).Enabled()
	for _, name := range emptyInEtcd {
		f := flags.Lookup(name)
		switch {
		case !f.Changed || f.Value.String() != "":
		case name == "auth-token":
			return errors.New("--auth-token is empty, which in etcd turns logins with passwords off: " +
				"remove the flag, and create the users with --no-password")
		case f.Value.Type() == "names" && hasPeerTLS:
			return fmt.Errorf("--%s is empty: list the allowed names, or remove the flag to allow all names", name)
		default:
			o.env.ignore("--"+name, "its value is empty, so the default applies: specify a value, or remove the flag")
		}
	}
	return nil
}
