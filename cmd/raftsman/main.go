// Command raftsman is the single binary of Raftsman: the operator, the members and their tools.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/output"
)

func main() {
	os.Exit(output.Finish(os.Stderr, "raftsman", newRootCommand().Execute()))
}

func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "raftsman",
		Short:         "A replicated key-value store with the etcd v3 API, and its Kubernetes operator",
		Version:       version,
		SilenceUsage:  true,
		SilenceErrors: true,
	}

	help.AddCommands(root, "Server",
		newNodeCommand(),
		newLocalCommand(),
		newOperatorCommand(),
		newCertsCommand(),
		newFinalizeCommand(),
	)
	help.AddCommands(root, "Diagnostic", newStatusCommand(), newUsageCommand(), newInspectCommand())
	help.AddCommands(root, "Data",
		newBackupCommand(),
		newRestoreCommand(),
		newSnapshotCommand(),
		newMigrateCommand(),
		newNewClusterCommand(),
	)
	root.AddCommand(newVersionCommand(), newGuardCommand())

	for _, name := range []string{"get", "put", "del", "watch", "member", "endpoint"} {
		help.Instead(root, name, "use `etcdctl "+name+"`")
	}
	help.Install(root)
	return root
}

// noArguments rejects arguments of commands that accept only flags.
func noArguments(cmd *cobra.Command, args []string) error {
	if len(args) > 0 && cmd.HasSubCommands() {
		return help.Unknown(cmd, args[0])
	}
	if len(args) > 0 {
		return fmt.Errorf("%s accepts only flags, but got the argument %q: see %s --help",
			cmd.CommandPath(), args[0], cmd.CommandPath())
	}
	return nil
}

// untilSignal returns the command's context, which also ends when the process receives a signal to stop.
func untilSignal(cmd *cobra.Command, further ...os.Signal) (context.Context, context.CancelFunc) {
	signals := append([]os.Signal{os.Interrupt, syscall.SIGTERM}, further...)
	if !signal.Ignored(syscall.SIGHUP) { // under nohup it must stay ignored
		signals = append(signals, syscall.SIGHUP)
	}
	return signal.NotifyContext(cmd.Context(), signals...)
}

// untilInterrupted is untilSignal for a command that must clean up, whatever ends it. If the reader of its output goes
// away, the command goes on without output.
func untilInterrupted(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	signal.Ignore(syscall.SIGPIPE)
	return untilSignal(cmd, syscall.SIGQUIT, syscall.SIGABRT)
}

// keepPrivate sets the umask so that no other user of this machine can read files that this process creates, including
// those that libraries create.
func keepPrivate() { syscall.Umask(0o077) }

func newVersionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  noArguments,
		Run:   func(cmd *cobra.Command, _ []string) { fmt.Fprintln(cmd.OutOrStdout(), version) },
	}
}
