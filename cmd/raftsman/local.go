package main

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/local"
	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/cmd/internal/settings"
)

// newLocalCommand returns `raftsman local`, which runs a whole cluster on the loopback interface.
func newLocalCommand() *cobra.Command {
	cfg := local.Config{}
	cmd := &cobra.Command{
		Use:   "local [--members N] [--data-dir DIR] [-- FLAGS FOR EVERY MEMBER]",
		Short: "Run a whole cluster on this machine, and show it on a live page",
		Long: `Run a cluster on this machine until you interrupt the command. The members run as child processes on
the loopback interface. A live web page shows the cluster and lets you kill, freeze, start, add and
remove members.

By default, the data is temporary and the page opens in your browser. With --data-dir, the first run
creates the cluster and later runs resume it, and the URL of the page is printed instead of opened.
A resumed cluster keeps its members, unless you pass --members with a larger number.

For tests, use --members 1 --base-port 0, which chooses free ports and opens no browser. Once the
cluster serves clients, the command prints the line "endpoints: URL,URL,...".

Member i uses four consecutive ports starting at base-port + 10*i: client, peer, metrics and admin.
The peer and admin ports use TLS, with certificates in DIR/tls. The client and metrics ports use
plain text. Flags after -- are passed to every member.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() == 0 {
				return nil // all arguments follow --, and are passed to the members
			}
			return noArguments(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			settings.UnsetVariables()

			binary, err := os.Executable()
			if err != nil {
				return fmt.Errorf("find the path of this program to start the members: %w", err)
			}
			cfg.Binary = binary
			cfg.Args = args
			cfg.KeepSize = !cmd.Flags().Changed("members")
			cfg.Out = cmd.OutOrStdout()
			if !cmd.Flags().Changed("open-browser") {
				cfg.OpenBrowser = cfg.DataDir == "" && cfg.BasePort != 0
			}

			// A script may stop reading once it has the endpoints. By default, the next line of output would then kill
			// this process before it has deleted the temporary data. signal.Ignore would also affect the members.
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)

			ctx, stop := process.UntilSignal(cmd.Context())
			defer stop()
			return local.Run(ctx, cfg)
		},
	}

	f := cmd.Flags()
	f.IntVar(&cfg.Members, "members", 3, "number of members of a new cluster, or to which an existing cluster grows")
	f.StringVar(&cfg.DataDir, "data-dir", "",
		"directory for the members' data and logs (default: a temporary directory)")
	f.IntVar(&cfg.BasePort, "base-port", 2379, "client port of the first member, or 0 to choose free ports")
	f.BoolVar(&cfg.Plain, "plain", false, "disable TLS on the peer and admin ports")
	f.IntVar(&cfg.PagePort, "page-port", 0, "port of the live page on 127.0.0.1 (default: any free port)")
	f.BoolVar(&cfg.OpenBrowser, "open-browser", false,
		"open the live page (default: only without --data-dir, and with a fixed base port)")
	return cmd
}
