// Command kubectl-raft is the kubectl plugin of Raftsman: `kubectl raft`.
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
	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/release"
)

func main() {
	// The libraries would log errors that the commands explain themselves.
	klog.SetLogger(logr.Discard())
	log.SetLogger(logr.Discard())

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once

	root := newRootCommand(connect)
	root.SetArgs(arguments(os.Args))
	os.Exit(output.Finish(os.Stderr, "kubectl raft", root.ExecuteContext(ctx)))
}

// arguments returns the arguments for cobra. kubectl completes the arguments of a plugin by running
// kubectl_complete-raft, so a link with that name to this program is all that completion needs.
func arguments(command []string) []string {
	if strings.HasPrefix(filepath.Base(command[0]), "kubectl_complete-") {
		return append([]string{cobra.ShellCompRequestCmd}, command[1:]...)
	}
	return command[1:]
}

// connect returns the client for kubectl's flags.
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

// plugin is what all commands share.
type plugin struct {
	// client returns the client, once the flags are parsed.
	client func() (*kube.Client, error)
}

func newRootCommand(connect func(*genericclioptions.ConfigFlags) (*kube.Client, error)) *cobra.Command {
	flags := genericclioptions.NewConfigFlags(true)
	p := plugin{client: func() (*kube.Client, error) { return connect(flags) }}

	// Without a command, the plugin shows the status.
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
	root.CompletionOptions.DisableDefaultCmd = true // kubectl's own script calls the plugin

	flags.AddFlags(root.PersistentFlags())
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
		p.newRevertCommand(),
		p.newCloneCommand(),
		p.newRestoreCommand(),
		p.newRecoverCommand(),
		p.newRestartCommand(),
		p.newPauseCommand(),
		p.newResumeCommand(),
		p.newReplaceCommand(),
		p.newFinalizeCommand(),
	)
	reportUnknownCommands(root)
	help.Install(root)
	return root
}

// reportUnknownCommands explains a misspelled command, which the root command takes for the name of a cluster.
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
		if _, isVerdict := errors.AsType[output.ExitCode](err); err == nil || isVerdict || len(args) == 0 {
			return err
		}
		return errors.Join(err, help.Unknown(cmd, args[0]))
	}
}

// hideRareFlags leaves most of kubectl's flags out of the help, where they would hide the command's own flags.
func hideRareFlags(root *cobra.Command) {
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) {
		f.Hidden = f.Name != "namespace" && f.Name != "context" && f.Name != "kubeconfig"
	})
	root.SetUsageTemplate(root.UsageTemplate() + "\nThe other flags listed by `kubectl options`, such as --as, " +
		"are also supported.\n")
}

// action is the work of a command on one cluster. args are those after the cluster's name.
type action func(cmd *cobra.Command, c kube.Cluster, args []string) error

// onCluster sets the action of a command whose first argument, if any, is the name of a cluster.
func (p plugin) onCluster(cmd *cobra.Command, run action) *cobra.Command {
	cmd.ValidArgsFunction = p.completeCluster
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name := ""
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

// takes returns the check that a command has from least to most arguments.
func takes(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < least || len(args) > most {
			return fmt.Errorf("wrong number of arguments: use %s", cmd.UseLine())
		}
		return nil
	}
}

// warn writes a problem that does not end a command.
func warn(cmd *cobra.Command, problem any) { fmt.Fprintln(cmd.ErrOrStderr(), "warning:", problem) }
