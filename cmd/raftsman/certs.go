package main

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/node/server/certs"
)

// newCertsCommand returns `raftsman certs`, which creates the certificates for a cluster outside Kubernetes.
func newCertsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "certs --dir DIR --hosts HOST,... [--from DIR]",
		Short: "Generate or renew certificates for a cluster outside Kubernetes",
		Long: `Generate the certificates for a cluster in a new directory. Existing files are never overwritten.
  member/    the TLS directory for the members on the given hosts (--tls-dir)
  operator/  the certificate for the admin port
  client/    the client certificate for the root user
  ca/        two new CAs and their private keys; omitted with --from

To add a host or renew certificates, pass the original directory to --from. The existing CAs then
sign the new certificates, so that the running cluster accepts them.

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
	lifetime := f.Duration("lifetime", 365*24*time.Hour,
		"how long the certificates are valid; new CAs are valid for at least ten years")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		now := time.Now()

		var err error
		switch {
		case !f.Changed("from"):
			err = certs.Create(*dir, *cluster, *hosts, now, *lifetime)
		case f.Changed("cluster"):
			err = errors.New("--from keeps the name of the cluster: remove --cluster")
		case !f.Changed("hosts"): // renewing only for the default, localhost, would lock clients out
			err = errors.New("--from needs --hosts: list the hosts of all members that get the new certificates")
		default:
			err = certs.Issue(*dir, *from, *hosts, now, *lifetime)
		}
		if err != nil {
			return err
		}

		client := certs.CredentialFiles(filepath.Join(*dir, certs.DirClient))
		_, err = fmt.Fprintf(cmd.OutOrStdout(),
			"members: raftsman node --tls-dir=%s\nclients: etcdctl --cacert=%s --cert=%s --key=%s\n"+
				"renew the certificates before %s, with --from=%s\n"+
				"%[6]s contains the CA private keys: do not copy it to the members, and keep an encrypted copy\n",
			filepath.Join(*dir, certs.DirMember), client.CA, client.Cert, client.Key,
			now.Add(*lifetime).UTC().Format(time.RFC3339), cmp.Or(*from, *dir))
		return err
	}

	return cmd
}
