package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/grpclog"

	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/cmd/internal/settings"
	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/config/memorylimit"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/server/listen"
)

// newNodeCommand returns `raftsman node`, which runs one member.
func newNodeCommand() *cobra.Command {
	cmd := newMemberCommand(os.Args[0])
	settings.AddRejected(cmd.Flags(), "version", "run `raftsman version`")
	return cmd
}

// newMemberCommand returns the command that runs a member, for a program that was invoked under the given name.
func newMemberCommand(program string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "node",
		Short: "Run one member",
		Long: `Run one member of a Raftsman cluster.

Without flags, the command runs a single-member cluster on the loopback interface. For a larger
cluster, pass the same --initial-cluster to all members and start them in any order. Use the same
command line for every restart. If a member has no data and the cluster already exists, the member
waits and logs the command that adds it. With --managed, the operator handles these steps.`,
		Args: noArguments,
	}
	cmd.Long += `

You can set every flag except --check with an environment variable, such as RAFTSMAN_DATA_DIR. Flags
take precedence over these variables. etcd's variables, such as ETCD_DATA_DIR, are treated like the
corresponding flags. An etcd flag that is not listed here is ignored with a warning if Raftsman does
not need it. Otherwise, the member fails to start. To validate new settings before a restart, add
--check to the member's command line.`

	s := settings.Register(cmd, settings.Program{
		Path:            program,
		AsEtcd:          isEtcd(program),
		ClientVariables: clientVariables(),
	})
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return s.Explain(runMember(cmd, s)) }
	return cmd
}

// runMember runs the member until it fails or the process receives a shutdown signal. With --check, it only
// checks the configuration with which the member would start.
func runMember(cmd *cobra.Command, s *settings.Settings) error {
	socketMode := keepPrivate() // as in etcd, the inherited umask controls access to Unix sockets
	ignoreHangupWithoutTerminal()

	cfg, err := s.Config()
	if err != nil {
		return err
	}

	s.Warn(cfg.Log)
	if cfg.ListenClient == "" && runsInContainer() {
		logging.Warn(cfg.Log, "listening only on loopback, which a published port does not reach: "+
			"with -p 127.0.0.1:2379:2379, add `node --listen-client-urls http://0.0.0.0:2379 "+
			"--advertise-client-urls http://127.0.0.1:2379 --insecure` after the image's name. "+
			"With another -p or the host's network, that gives full access to other machines: "+
			"use TLS there (docs/guides/standalone.md)")
	}
	cfg.Bind = listen.System(socketMode)
	notifySystemd(&cfg)

	memory, err := process.LimitMemory(cfg.Log)
	if err != nil {
		return err
	}
	if memory.Memory < config.MinMemory {
		logging.Warn(cfg.Log, "this member has less memory than it needs: raise its memory limit",
			"usable", memory.Memory, "needed", config.MinMemory)
	}
	cfg.Sizes = config.SizesWithin(memory)
	cfg.YieldMemory = memory.Yield
	cfg.ReleaseMemory = new(memorylimit.Releaser).Check
	if s.CheckOnly {
		return checkMember(cmd.OutOrStdout(), cfg)
	}

	// gRPC and its JSON gateway log client errors as server errors, in their own format. Demote them to debug level.
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, debugLines{cfg.Log}))

	ctx, stop := process.UntilSignal(cmd.Context())
	defer stop()
	err = node.Run(ctx, cfg)
	if cfg.Managed {
		return errors.Join(err, reportRefusedData(terminationLog, err))
	}
	return err
}

// checkMember implements --check. Its result says what remains unchecked, because a start can still fail for that.
func checkMember(out io.Writer, cfg node.Config) error {
	if err := node.Check(cfg); err != nil {
		return err
	}

	_, err := fmt.Fprintf(out, "the settings of member %s and the files that they specify are valid\n"+
		"not checked: whether the ports can be opened, the data in %s, other members, and backup locations\n",
		cfg.Name, cfg.DataDir)
	return err
}

// ignoreHangupWithoutTerminal ignores SIGHUP if the member runs as a service. Certificate renewal and log rotation
// hooks send SIGHUP to request a reload, which a member does automatically. If there is a terminal, SIGHUP means that
// the user has closed it, and still stops the member.
func ignoreHangupWithoutTerminal() {
	terminal, err := os.Open("/dev/tty")
	if err != nil {
		signal.Ignore(syscall.SIGHUP)
		return
	}
	_ = terminal.Close() // nothing was written
}

// runsInContainer reports whether this process is PID 1 of a container, or runs under Docker's --init.
func runsInContainer() bool {
	_, err := os.Stat("/sbin/docker-init")
	return os.Getpid() == 1 || err == nil
}

// debugLines is an io.Writer that logs each line at debug level.
type debugLines struct{ log logr.Logger }

// Write logs one line. It never fails.
func (d debugLines) Write(line []byte) (int, error) {
	d.log.V(1).Info("gRPC reports an error", "error", strings.TrimSpace(string(line)))
	return len(line), nil
}
