package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/cmd/internal/revert"
)

// revertOptions holds the flags of `raftsman revert`.
type revertOptions struct {
	client clientFlags
	from   clientFlags
	revert revert.Options
}

// newRevertCommand returns `raftsman revert`.
func newRevertCommand() *cobra.Command {
	var o revertOptions
	cmd := &cobra.Command{
		Use:   "revert",
		Short: revert.Summary,
		Long:  revert.Help + "\n\nThe command needs permissions only for the selected keys, and also works on etcd.",
		Example: `  raftsman revert --prefix /shop/
  raftsman revert --prefix /shop/ --to-time 10m
  raftsman revert --prefix /shop/ --to-revision 8811
  raftsman revert --prefix /shop/ --from 127.0.0.1:12379 --deleted-only
  raftsman revert --prefix /shop/ --exclude-prefix /shop/carts/ --to-time 10m --dry-run -o json
  raftsman revert --kubernetes-namespace shop`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}

	o.client.register(cmd, "user with read and write access to the keys", defaultEndpoint)
	f := cmd.Flags()
	f.StringSliceVar(&o.from.endpoints, "from", nil,
		"client URLs of a restored copy from which to read the earlier state")
	f.StringVar(&o.from.certDir, "from-cert-dir", "", "overrides --cert-dir for --from")
	f.StringVar(&o.from.ca, "from-cacert", "", "overrides --cacert for --from")
	f.StringVar(&o.from.cert, "from-cert", "", "overrides --cert for --from")
	f.StringVar(&o.from.key, "from-key", "", "overrides --key for --from")
	f.StringVar(&o.from.user, "from-user", "", "overrides --user for --from")
	o.revert.Register(cmd)
	return cmd
}

func (o *revertOptions) run(cmd *cobra.Command) error {
	if err := o.client.resolve(cmd); err != nil {
		return err
	}

	ctx, stop := process.UntilSignal(cmd.Context())
	defer stop()
	cmd.SetContext(ctx)

	client, err := o.client.dial(ctx)
	if err != nil {
		return err
	}
	defer client.Close()

	target := revert.Cluster{Name: strings.Join(o.client.endpoints, ","), Conn: client.ActiveConnection()}
	if !cmd.Flags().Changed("from") {
		return o.revert.Run(cmd, target, nil)
	}

	if o.from.certDir == "" {
		files := o.client.files()
		o.from.ca = cmp.Or(o.from.ca, files.CA)
		o.from.cert = cmp.Or(o.from.cert, files.Cert)
		o.from.key = cmp.Or(o.from.key, files.Key)
	}
	o.from.user = cmp.Or(o.from.user, o.client.user)
	o.from.verbatim = o.client.verbatim
	o.from.warnAboutPlainText(cmd)

	source, err := o.from.dial(cmd.Context())
	if err != nil {
		return fmt.Errorf("--from: %w", err)
	}
	defer source.Close()

	from := revert.Cluster{Name: strings.Join(o.from.endpoints, ","), Conn: source.ActiveConnection()}
	return o.revert.Run(cmd, target, &from)
}
