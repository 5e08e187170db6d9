package main

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/shell"
)

// newCertsCommand returns `raftsman certs`, which creates the certificates for a cluster outside Kubernetes.
func newCertsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "certs --dir DIR [--from DIR] [--hosts HOST,... | --user NAME]",
		Short: "Generate or renew certificates for a cluster outside Kubernetes",
		Long: `Generate the certificates for a cluster in a new directory. Existing files are never overwritten.
  member/    the TLS directory for the members on the given hosts (--tls-dir)
  operator/  the certificate for the admin port
  client/    the client certificate for the root user
  ca/        two new CAs and their private keys; omitted with --from

To add a host or renew certificates, pass the original directory to --from. The existing CAs then
sign the new certificates, so that the running cluster accepts them.

To issue or renew the client certificate of a single user, combine --from with --user. The new
directory then contains only ca.crt, tls.crt and tls.key. The client commands accept either kind of
directory as --cert-dir.

The CA private keys grant full access to the cluster. Do not store them on the members' hosts, and
keep an encrypted copy of the original directory.`,
		Args: noArguments,
	}

	f := cmd.Flags()
	dir := f.String("dir", "", "directory to create; it must not exist")
	from := f.String("from", "", "sign with the CAs in this directory from an earlier run (default: generate new CAs)")
	cluster := f.String("cluster", "default", "name of the cluster in the certificates")
	hosts := f.StringSlice("hosts", []string{"localhost", "127.0.0.1"},
		"DNS names and IP addresses at which clients reach the members")
	user := f.String("user", "", "issue only a client certificate for this user; needs --from")
	lifetime := new(time.Duration)
	f.Var(input.Duration(lifetime, 365*24*time.Hour), "lifetime",
		"how long the certificates are valid; new CAs are valid for at least ten years")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		now := time.Now()

		var err error
		switch {
		case *user != "" && (*from == "" || f.Changed("hosts") || f.Changed("cluster")):
			err = errors.New("--user needs --from, and cannot be combined with --hosts or --cluster: " +
				"create the cluster's certificates first, and then issue the user's certificate from that directory")
		case *user != "":
			err = certs.IssueUser(*dir, *from, *user, now, *lifetime)
		case !f.Changed("from"):
			err = certs.Create(*dir, *cluster, *hosts, now, *lifetime)
		case f.Changed("cluster"):
			err = errors.New("--from keeps the name of the cluster: remove --cluster")
		case !f.Changed("hosts"): // renewing only for the default, localhost, would lock clients out
			err = errors.New("--from needs --hosts or --user: " +
				"list the hosts of all members that get the new certificates, or name a user")
		default:
			err = certs.Issue(*dir, *from, *hosts, now, *lifetime)
		}
		if err != nil {
			return err
		}

		_, err = fmt.Fprint(cmd.OutOrStdout(), describeCerts(*dir, cmp.Or(*from, *dir), *user, now.Add(*lifetime)))
		return err
	}

	return cmd
}

// describeCerts tells how to use and renew the new certificates in dir. user is empty unless they are a single user's.
func describeCerts(dir, caDir, user string, expiry time.Time) string {
	client := certs.ClientFiles(dir)
	clients := fmt.Sprintf("clients: raftsman status --cert-dir=%s\n         etcdctl --cacert=%s --cert=%s --key=%s\n",
		shell.Quote(dir), shell.Quote(client.CA), shell.Quote(client.Cert), shell.Quote(client.Key))
	renewal := fmt.Sprintf("before %s, with --from=%s", formatTime(expiry), shell.Quote(caDir))

	if user != "" {
		return fmt.Sprintf("%srenew the certificate %s --user=%s\n", clients, renewal, shell.Quote(user))
	}
	return fmt.Sprintf("members: raftsman node --tls-dir=%s\n%srenew the certificates %s\n"+
		"%s contains the CA private keys: do not copy it to the members, and keep an encrypted copy\n",
		shell.Quote(filepath.Join(dir, certs.DirMember)), clients, renewal, caDir)
}
