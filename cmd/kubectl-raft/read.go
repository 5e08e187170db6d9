package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/kube"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/page"
	"raftsman.dev/cmd/internal/release"
	"raftsman.dev/cmd/internal/status"
	"raftsman.dev/cmd/internal/usage"
)

// This file defines the read-only commands ui, logs, usage and report.

func (p plugin) newUICommand() *cobra.Command {
	var port int
	var noBrowser bool
	cmd := &cobra.Command{
		Use:   "ui [NAME]",
		Short: "Open the live page of a cluster in a browser",
		Long: `Serve a web UI for a cluster on 127.0.0.1 and open it in a browser. The command runs until you
interrupt it. The page shows members, logs, elections and load. It is read-only and does not display
keys.`,
		Args: argsBetween(0, 1),
	}
	cmd.Flags().IntVar(&port, "port", 0, "port to listen on at 127.0.0.1 (default: any free port)")
	cmd.Flags().BoolVar(&noBrowser, "no-browser", false, "print the URL without opening a browser")

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		source, err := c.PageSource(cmd.Context())
		if err != nil {
			return err
		}
		server, err := page.Listen(page.Config{Source: source, Port: port})
		if err != nil {
			return err
		}

		fmt.Fprintf(cmd.OutOrStdout(), "The page of %s is at %s\nPress Ctrl-C to stop.\n", c.Name, server.URL())
		if !noBrowser {
			if err := page.OpenBrowser(server.URL()); err != nil {
				warn(cmd, err)
			}
		}
		return server.Serve(cmd.Context())
	})
}

func (p plugin) newLogsCommand() *cobra.Command {
	var o kube.LogOptions
	var format output.Format
	cmd := &cobra.Command{
		Use:   "logs [NAME]",
		Short: "Print the member and operator logs in chronological order",
		Long: `Print the logs of all members, merged in chronological order with the operator's log lines for this
cluster. With --follow, the command streams new lines, even across Pod restarts. Otherwise, the
exit code is 2 if only some of the logs can be read.`,
		Args: argsBetween(0, 1),
	}

	f := cmd.Flags()
	f.BoolVarP(&o.Follow, "follow", "f", false, "stream new lines until interrupted")
	f.Var(input.Duration(&o.Since, 0), "since", "show only lines newer than this duration, such as 10m")
	f.Int64Var(&o.Tail, "tail", 1000, "number of lines to read from the end of each log; -1 reads all lines")
	f.BoolVarP(&o.Previous, "previous", "p", false, "show the logs of the previous instance of each container")
	cmd.MarkFlagsMutuallyExclusive("follow", "previous")
	format.Register(cmd)

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		width := max(len("operator"), len(c.Name+"-0"))
		emit := func(line kube.LogLine) {
			// Ignore write errors. If the reader has closed the pipe, SIGPIPE terminates the process.
			if format == output.JSON {
				_ = json.NewEncoder(cmd.OutOrStdout()).Encode(line) // one object per line
				return
			}
			_ = format.Write(cmd.OutOrStdout(), line, func(w io.Writer) {
				fmt.Fprintf(w, "%-*s %s\n", width, line.Source, line.Text)
			})
		}

		incomplete := false
		err := c.Logs(cmd.Context(), o, emit, func(err error) {
			incomplete = true
			warn(cmd, err)
		})
		if err == nil && incomplete && !o.Follow { // --follow retries the logs that it could not read
			return output.ExitPartial
		}
		return err
	})
}

func (p plugin) newUsageCommand() *cobra.Command {
	var o usage.Options
	var member string
	cmd := &cobra.Command{
		Use:   "usage [NAME]",
		Short: "Show storage usage by key prefix",
		Long:  usage.Help + " It authenticates with the NAME-client Secret.",
		Example: `  kubectl raft usage demo
  kubectl raft usage demo --prefix /registry/events/ --depth 1 --top 30`,
		Args: argsBetween(0, 1),
	}
	o.Register(cmd)
	cmd.Flags().StringVar(&member, "member", "", "member on which to run the scan (default: a follower)")
	_ = cmd.RegisterFlagCompletionFunc("member", p.completeMember) // fails only for an unknown flag

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) (err error) {
		ctx := cmd.Context()
		if member == "" {
			if member, err = c.ChooseMember(ctx, status.RoleVoter); err != nil {
				return err
			}
		}

		conn, err := c.DialRoot(ctx, member)
		if err != nil {
			return err
		}
		defer conn.Close()

		return o.Run(ctx, cmd, conn, member)
	})
}

func (p plugin) newReportCommand() *cobra.Command {
	var path string
	cmd := &cobra.Command{
		Use:   "report [NAME]",
		Short: "Collect diagnostics in a zip file for a bug report",
		Long: `Collect the status, Kubernetes objects, events, logs and metrics of a cluster in a zip file.

The file contains no keys, values or Secrets. However, it does contain IP addresses and the names of
nodes, users and buckets, so review it before you share it.

If some information cannot be read, the command writes the rest, and the exit code is 2.`,
		Args: argsBetween(0, 1),
	}
	cmd.Flags().StringVar(&path, "file", "", "file to create (default: raftsman-NAME-TIME.zip)")

	return p.onCluster(cmd, func(cmd *cobra.Command, c kube.Cluster, _ []string) error {
		if path == "" {
			path = fmt.Sprintf("raftsman-%s-%s.zip", c.Name, time.Now().UTC().Format("20060102-150405"))
		}
		file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return fmt.Errorf("%w: choose another --file", err)
		}

		missing, err := c.Report(cmd.Context(), file, release.Version)
		if err := errors.Join(err, file.Close(), cmd.Context().Err()); err != nil {
			return fmt.Errorf("write %s: %w", path, errors.Join(err, os.Remove(path)))
		}

		for _, problem := range missing {
			warn(cmd, problem)
		}
		fmt.Fprintln(cmd.OutOrStdout(), "wrote", path)
		if len(missing) > 0 {
			return output.ExitPartial
		}
		return nil
	})
}
