// Command kubectl-raft is Raftsman's kubectl plugin, which users run as `kubectl raft`.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/genericclioptions"
	_ "k8s.io/client-go/plugin/pkg/client/auth" // the providers that a kubeconfig may name
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/release"
)

func main() {
	// Silence the client libraries, which would log errors that the commands already report.
	klog.SetLogger(logr.Discard())
	log.SetLogger(logr.Discard())

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	context.AfterFunc(ctx, stop) // let a second signal terminate the process immediately

	root := newRootCommand(connect)
	root.SetArgs(arguments(os.Args))
	output.EscapeOutput(root)
	os.Exit(output.Finish(os.Stderr, "kubectl raft", root.ExecuteContext(ctx)))
}

// arguments returns the arguments for cobra. For shell completion, kubectl runs a program named kubectl_complete-raft.
// If this program is invoked under that name, through a symlink, the arguments become a cobra completion request.
func arguments(command []string) []string {
	if strings.HasPrefix(filepath.Base(command[0]), "kubectl_complete-") {
		return append([]string{cobra.ShellCompRequestCmd}, command[1:]...)
	}
	return command[1:]
}

// connect creates a client from the standard kubectl flags and the kubeconfig.
func connect(flags *genericclioptions.ConfigFlags) (*kube.Client, error) {
	config, err := flags.ToRESTConfig()
	if err != nil {
		return nil, fmt.Errorf("read the kubeconfig: %w", err)
	}
	config.UserAgent = "kubectl-raft/" + release.Version

	namespace, _, err := flags.ToRawKubeConfigLoader().Namespace()
	if err != nil {
		return nil, fmt.Errorf("read the namespace from the kubeconfig: %w", err)
	}
	return kube.New(config, namespace)
}

// plugin holds the state that all commands share.
type plugin struct {
	// client creates the Kubernetes client. Call it only after the flags have been parsed.
	client func() (*kube.Client, error)
}

func newRootCommand(connect func(*genericclioptions.ConfigFlags) (*kube.Client, error)) *cobra.Command {
	flags := genericclioptions.NewConfigFlags(true)
	p := plugin{client: func() (*kube.Client, error) { return connect(flags) }}

	// Without a subcommand, the plugin shows the status.
	root := p.newStatusCommand()
	root.Use = "kubectl-raft [NAME]"
	root.Short = "Inspect and operate RaftClusters"
	root.Long = `Inspect and operate RaftClusters. The default command is status.

For read-only commands, you can omit NAME if the namespace contains only one RaftCluster.`
	root.Example = ""
	root.Annotations = map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl raft"}
	root.Version = release.Version
	root.SilenceUsage = true
	root.SilenceErrors = true
	root.PersistentPreRunE = trimNames
	root.CompletionOptions.DisableDefaultCmd = true // kubectl's own completion script calls the plugin

	flags.AddFlags(root.PersistentFlags())
	input.AllowEmpty(root.PersistentFlags(), "cache-dir") // as in kubectl, this turns the cache off
	hideRareFlags(root)

	help.AddCommands(root, "Diagnostic",
		p.newStatusCommand(),
		p.newCheckCommand(),
		p.newUICommand(),
		p.newLogsCommand(),
		p.newUsageCommand(),
		p.newReportCommand(),
	)
	help.AddCommands(root, "Management",
		p.newEtcdctlCommand(),
		p.newBackupCommand(),
		p.newListBackupsCommand(),
		p.newVerifyCommand(),
		p.newDeleteBackupCommand(),
		p.newTakeOverCommand(),
		p.newPromoteCommand(),
		p.newRevertCommand(),
		p.newCloneCommand(),
		p.newExportCommand(),
		p.newRestoreCommand(),
		p.newRecoverCommand(),
		p.newRestartCommand(),
		p.newPauseCommand(),
		p.newResumeCommand(),
		p.newReplaceCommand(),
		p.newFinalizeCommand(),
	)
	reportUnknownCommands(root)
	help.Instead(root, "version", "run `kubectl raft --version`")
	help.Install(root)
	input.Install(root)
	return root
}

// reportUnknownCommands adds a suggestion to the error for a misspelled subcommand, which the root command would
// otherwise report only as an unknown cluster name.
func reportUnknownCommands(root *cobra.Command) {
	root.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 {
			return help.Unknown(cmd, args[0])
		}
		return nil
	}

	showStatus := root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		err := showStatus(cmd, args)
		// An ExitCode is the status command's verdict on a cluster that it has found, so the name was no typo.
		if _, isVerdict := errors.AsType[output.ExitCode](err); err == nil || isVerdict || len(args) == 0 {
			return err
		}
		return errors.Join(err, help.Unknown(cmd, args[0]))
	}
}

// trimNames removes the spaces around the arguments, in place, and rejects an empty argument. The arguments before --
// are names of clusters or members, and an empty name would select the only cluster of the namespace.
func trimNames(cmd *cobra.Command, args []string) error {
	if cmd.Name() == cobra.ShellCompRequestCmd { // its last argument is the word to complete, which may be empty
		return nil
	}
	if dash := cmd.ArgsLenAtDash(); dash >= 0 {
		args = args[:dash]
	}

	for i := range args {
		args[i] = strings.TrimSpace(args[i])
		if args[i] == "" {
			return fmt.Errorf("an argument is empty: use %s", cmd.UseLine())
		}
	}
	return nil
}

// hideRareFlags omits most of the standard kubectl flags from the help, so that the command's own flags stand out.
func hideRareFlags(root *cobra.Command) {
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) {
		f.Hidden = f.Name != "namespace" && f.Name != "context" && f.Name != "kubeconfig"
	})
	root.SetUsageTemplate(root.UsageTemplate() + "\nThe other flags listed by `kubectl options`, such as --as, " +
		"are also supported.\n")
}

// action runs a command on one cluster. args are the arguments after the cluster name.
type action func(cmd *cobra.Command, c kube.Cluster, args []string) error

// onCluster makes cmd look up the cluster that its optional first argument specifies, and then call run.
func (p plugin) onCluster(cmd *cobra.Command, run action) *cobra.Command {
	cmd.ValidArgsFunction = p.completeCluster
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := ""
		// If the arguments begin with --, they belong to another program, and there is no cluster name.
		if len(args) > 0 && cmd.ArgsLenAtDash() != 0 {
			name, args = args[0], args[1:]
		}

		c, err := p.cluster(cmd.Context(), name)
		if err != nil {
			return err
		}
		return run(cmd, c, args)
	}
	return cmd
}

func (p plugin) cluster(ctx context.Context, name string) (kube.Cluster, error) {
	client, err := p.client()
	if err != nil {
		return kube.Cluster{}, err
	}
	return client.Get(ctx, name)
}

// argsBetween returns a validator that accepts between least and most arguments.
func argsBetween(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least || len(args) > most {
			return fmt.Errorf("wrong number of arguments: use %s", cmd.UseLine())
		}
		return nil
	}
}

// warn prints a non-fatal problem to stderr.
func warn(cmd *cobra.Command, problem any) { fmt.Fprintln(cmd.ErrOrStderr(), "warning:", problem) }
