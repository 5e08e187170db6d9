package main

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/node/server/certs"
)

// newCertsCommand is `raftsman certs`: it creates the certificates of a cluster outside Kubernetes.
func newCertsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "certs --dir DIR --hosts HOST,...",
		Short: "Create the certificates of a cluster without Kubernetes",
		Long: `Create a new directory with the certificates of one cluster. They are not renewed.
  member/    the TLS directory of every member (--tls-dir)
  operator/  the certificate for the admin port
  client/    the certificate of the user root
  roots/     both CAs with their keys; do not copy them to the members`,
		Args: noArguments,
	}

	f := cmd.Flags()
	dir := f.String("dir", "", "directory to create; it must not exist")
	cluster := f.String("cluster", "default", "name of the cluster in the certificates")
	hosts := f.StringSlice("hosts", []string{"localhost", "127.0.0.1"},
		"DNS names and IP addresses at which clients reach the members")
	lifetime := f.Duration("lifetime", 365*24*time.Hour, "how long the CAs and certificates are valid")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		now := time.Now()
		if err := certs.Create(*dir, *cluster, *hosts, now, *lifetime); err != nil {
			return err
		}

		client := certs.CredentialFiles(filepath.Join(*dir, certs.DirClient))
		_, err := fmt.Fprintf(cmd.OutOrStdout(),
			"members: raftsman node --tls-dir=%s\n"+
				"clients: etcdctl --cacert=%s --cert=%s --key=%s\n"+
				"replace the certificates before %s\n",
			filepath.Join(*dir, certs.DirMember), client.CA, client.Cert, client.Key,
			now.Add(*lifetime).UTC().Format(time.RFC3339))
		return err
	}

	return cmd
}
