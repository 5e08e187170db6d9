// Command raftsman runs a member of a Raftsman cluster, and provides the tools for managing clusters and backups. It
// does not link a Kubernetes client. The operator is a separate command, raftsman-operator.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/cmd/internal/release"
	"raftsman.dev/cmd/internal/settings"
	"raftsman.dev/node/config/memorylimit"
)

func main() {
	root, err := commandFor(os.Args[0], os.Args[1:])
	if err == nil {
		output.EscapeOutput(root)
		err = root.Execute()
	}
	if err != nil && isEtcd(os.Args[0]) {
		err = renamedError{error: err, program: os.Args[0]}
	}
	os.Exit(output.Finish(os.Stderr, "raftsman", err))
}

// commandFor returns the root command for a command line, ready to be executed.
func commandFor(program string, args []string) (*cobra.Command, error) {
	if isEtcd(program) {
		root := newEtcdCommand(program)
		if len(args) > 0 && strings.HasPrefix(args[0], "-") {
			args = settings.WithTwoDashes(root.Flags(), args)
		}
		root.SetArgs(args)
		return root, nil
	}

	root := newRootCommand()
	if cmd, _, err := root.Find(args); err == nil && cmd.Name() == "node" {
		args = settings.WithTwoDashes(cmd.Flags(), args)
	}
	root.SetArgs(args)
	return root, rejectStartAsEtcd(root, args)
}

// rejectStartAsEtcd returns an error if member settings are given without a subcommand. This happens if only the
// program name is replaced in etcd's systemd unit. Printing the help and exiting with 0 would look like success there.
func rejectStartAsEtcd(root *cobra.Command, args []string) error {
	if cmd, _, err := root.Find(args); err != nil || cmd.HasParent() {
		return nil
	}

	isFlag := func(arg string) bool { return strings.HasPrefix(arg, "--name") || strings.HasPrefix(arg, "--data-dir") }
	hasFlags := slices.ContainsFunc(args, isFlag)
	hasVariables := len(args) == 0 && os.Getenv("ETCD_NAME")+os.Getenv("ETCD_DATA_DIR") != ""
	if hasFlags || hasVariables {
		return errors.New("the command is missing: to start a member with these settings, run `raftsman node`")
	}
	return nil
}

func newRootCommand() *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:     "raftsman",
		Short:   "A replicated key-value store with the etcd v3 API",
		Version: release.Version,
	})
}

// withSubcommands adds all subcommands and the shared settings to root.
func withSubcommands(root *cobra.Command) *cobra.Command {
	root.SilenceUsage = true
	root.SilenceErrors = true
	root.PersistentPreRun = applyMemoryLimit

	help.AddCommands(root, "Server",
		newNodeCommand(),
		newLocalCommand(),
		newCertsCommand(),
		newFinalizeCommand(),
		newPromoteCommand(),
		newDemoteCommand(),
	)
	help.AddCommands(root, "Key", newPutCommand(), newGetCommand(), newDelCommand(), newWatchCommand())
	help.AddCommands(root, "Diagnostic", newStatusCommand(), newUsageCommand(), newInspectCommand())
	help.AddCommands(root, "Data",
		newBackupCommand(),
		newRestoreCommand(),
		newRevertCommand(),
		newSnapshotCommand(),
		newMigrateCommand(),
		newCheckConversionCommand(),
		newNewClusterCommand(),
	)
	root.AddCommand(newVersionCommand(), newGuardCommand())

	for _, name := range []string{"txn", "lease", "member", "endpoint"} {
		help.Instead(root, name, "use `etcdctl "+name+"`")
	}
	help.Instead(root, "set", "use `raftsman put`")
	help.Instead(root, "delete", "use `raftsman del` for a key, or `raftsman backup delete` for a backup")
	help.Instead(root, "operator", "run `raftsman-operator`, which is in the same image; `make image` builds it")
	help.Install(root)
	input.Install(root)
	return root
}

// applyMemoryLimit makes the garbage collector respect the container's memory limit. If the limit cannot be read, the
// command runs without one.
func applyMemoryLimit(cmd *cobra.Command, _ []string) {
	// A member sets the limit itself, and would mistake a limit set here for the user's GOMEMLIMIT.
	if isMember := cmd.Name() == "node" || !cmd.HasParent(); isMember {
		return
	}

	if limit, err := memorylimit.Measure(); err == nil {
		limit.Apply()
	}
}

// noArguments is the argument validator for commands that accept only flags.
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

// untilInterrupted is like process.UntilSignal, for commands that must clean up however they are stopped. It also
// handles SIGQUIT and SIGABRT, and ignores SIGPIPE so that the command continues if its output pipe is closed.
func untilInterrupted(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	signal.Ignore(syscall.SIGPIPE)
	return process.UntilSignal(cmd.Context(), syscall.SIGQUIT, syscall.SIGABRT)
}

// keepPrivate sets the umask so that no other user of this machine can read files that this process creates, including
// those that libraries create. It returns the permissions that the previous umask allowed.
func keepPrivate() os.FileMode { return os.ModePerm &^ os.FileMode(syscall.Umask(0o077)) }

func newVersionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  noArguments,
		Run:   func(cmd *cobra.Command, _ []string) { fmt.Fprintln(cmd.OutOrStdout(), release.Version) },
	}
}
