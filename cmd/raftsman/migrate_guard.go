package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/backup/migrate"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/progress"
	"raftsman.dev/node/disk/datadir"
)

const (
	// guardCommand is the hidden command that a guard runs.
	guardCommand = "guard-migration"
	// guardTimeout is how long a guard waits for the source. Meanwhile the migration cannot be run again.
	guardTimeout = time.Minute
)

// guard is a second process that unfreezes the source if the migration cannot: after SIGKILL, a crash, or a lack of
// memory. It waits for the end of a pipe, which the kernel closes however the migration's process ends.
type guard struct {
	order  guardOrder
	report *progress.Reporter

	started bool
	process *exec.Cmd // nil unless it runs; it keeps the pipe open
}

// guardOrder is what a guard reads from its pipe. Arguments would show the credentials to other users.
type guardOrder struct {
	Source etcdclient.Config
	Target newcluster.Target
}

// start starts the guard, unless that was tried before, and says what to do if both processes die.
func (g *guard) start() {
	if g.started {
		return
	}
	g.started = true

	// Ctrl-Z, or output in the background, would suspend the process while the source is frozen.
	signal.Ignore(syscall.SIGTSTP, syscall.SIGTTOU)

	const remedy = "the source may stay frozen: in that case, run the command again with the same directory"
	if err := g.startProcess(); err != nil {
		g.report.Printf("cannot start the process that guards the cut-over: %v; if this process is killed, %s",
			err, remedy)
		return
	}
	g.report.Printf("process %d unfreezes the source if this process is killed; if both are killed, %s",
		g.process.Process.Pid, remedy)
}

func (g *guard) startProcess() error {
	program, err := os.Executable()
	if err != nil {
		return err
	}

	process := exec.Command(program, guardCommand)
	process.Stderr = os.Stderr
	process.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // no signal for the terminal or the group reaches it
	pipe, err := process.StdinPipe()
	if err != nil {
		return err
	}
	if err := process.Start(); err != nil {
		return err
	}

	g.process = process
	return json.NewEncoder(pipe).Encode(g.order)
}

// dismiss ends the guard, which then does nothing.
func (g *guard) dismiss() {
	if g.process != nil {
		_ = g.process.Process.Kill() // it may have ended by itself
		_ = g.process.Wait()         // reports the signal
	}
}

func newGuardCommand() *cobra.Command {
	return &cobra.Command{
		Use:    guardCommand,
		Short:  "Unfreeze the source if raftsman migrate dies; only that command runs it",
		Hidden: true,
		Args:   noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			keepPrivate()
			signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)

			var order guardOrder
			if err := json.NewDecoder(cmd.InOrStdin()).Decode(&order); err != nil {
				return fmt.Errorf("read which migration to guard: %w", err)
			}
			if _, err := io.Copy(io.Discard, cmd.InOrStdin()); err != nil {
				return fmt.Errorf("wait for the end of the migration: %w", err)
			}

			result := order.release(cmd.Context())
			fmt.Fprintln(cmd.ErrOrStderr(), "raftsman migrate has died during the cut-over;", result)
			return nil
		},
	}
}

// release unfreezes the source, and returns what a person must do next.
func (o guardOrder) release(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, guardTimeout)
	defer cancel()

	err := migrate.Release(ctx, o.Source, o.Target)
	switch {
	case err == nil:
		return "its alarm is removed from the source: run the migration again"
	case errors.Is(err, datadir.ErrImported):
		return fmt.Sprintf("the copy was complete, and the source is frozen: start %s now", o.Target.Name)
	}
	return fmt.Sprintf("the source may be frozen: run the migration again with the same directory: %v", err)
}
