package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/migrate"
	"raftsman.dev/node/progress"
	"raftsman.dev/node/raft"
)

// `raftsman migrate` performs a live migration. It copies a running source cluster into the first member of a new
// cluster, and keeps replicating changes until the cut-over. The cut-over freezes the source, so that the source
// rejects all writes, and then copies the remaining changes.

// cutOverWord is the input line with which the user requests the cut-over.
const cutOverWord = "cut over"

// migrateOptions holds the flags of `raftsman migrate`.
type migrateOptions struct {
	source clientFlags
	target targetFlags
	atOnce bool

	acceptAuthBypass bool
}

// newMigrateCommand returns `raftsman migrate`.
func newMigrateCommand() *cobra.Command {
	var o migrateOptions
	cmd := &cobra.Command{
		Use:   "migrate --endpoints URLS --data-dir DIR --name NAME --initial-advertise-peer-urls URL",
		Short: "Migrate a running etcd or Raftsman cluster to a new cluster",
		Long: `Copy a running etcd or Raftsman cluster into the first member of a new cluster, including its
revisions, leases, users and roles. If the source is etcd, the history is also copied.

The command replicates changes until you type "` + cutOverWord + `".
It then freezes the source by raising the CORRUPT alarm, so that the source rejects all writes.
Finally, it copies the remaining changes and exits.

Start the new member with ` + "`raftsman node`" + `
immediately, and point your clients to it. The source keeps its data, and
` + "`etcdctl alarm disarm`" + ` unfreezes it.

If the command fails, is interrupted or is killed, the source keeps working and you can run the
command again. However, if the machine that runs the command fails during the cut-over, the source
stays frozen until you run the command again.`,
	}

	o.source.register(cmd, rootUser, defaultEndpoint)
	cmd.Flags().Lookup("endpoints").Usage = "comma-separated client URLs of the source cluster's members"
	o.target.register(cmd)
	cmd.Flags().BoolVar(&o.atOnce, "cut-over", false,
		"cut over as soon as the copy is complete, without waiting for input")
	cmd.Flags().BoolVar(&o.acceptAuthBypass, "accept-auth-bypass", false,
		"allow migrating from etcd older than 3.5.36 with authentication enabled, "+
			"although anyone can disable its authentication once it is frozen")
	return asJob(cmd, func(ctx context.Context) (admin.JobResult, error) { return o.run(ctx, cmd) })
}

func (o *migrateOptions) run(ctx context.Context, cmd *cobra.Command) (result admin.JobResult, err error) {
	// Do not apply endpointsVariable, because it may point to the new cluster, which the cut-over would then freeze.
	// Falling back to the default endpoint is not safe either, because the user may expect the variable to apply.
	for _, variable := range []string{endpointsVariable, etcdctlEndpointsVariable} {
		if os.Getenv(variable) != "" && !cmd.Flags().Changed("endpoints") {
			return result, fmt.Errorf("%s is set, but this command does not read it: "+
				"specify the source cluster with --endpoints", variable)
		}
	}
	if err := o.source.resolve(cmd); err != nil {
		return result, err
	}

	source, err := o.source.config()
	if err := errors.Join(err, o.target.check()); err != nil {
		return result, err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	report := progress.New(cmd.ErrOrStderr())
	var requested atomic.Bool
	requested.Store(o.atOnce)
	if !o.atOnce {
		go func() {
			if !awaitCutOver(cmd.InOrStdin(), report) {
				cancel(errors.New("the input has ended: use a terminal, or --cut-over"))
				return
			}
			requested.Store(true)
		}()
	}

	// The guard is a watchdog process that unfreezes the source if this process dies during the cut-over. Choose the
	// cluster ID in advance, so that the guard can recognize a completed copy by it.
	o.target.Cluster = raft.ClusterID(datadir.RandomID())
	guard := guard{config: guardConfig{Source: source, Target: o.target.Target}, report: report}
	printer := migrationPrinter{report: report, requested: requested.Load}
	result.Revision, err = migrate.Run(ctx, migrate.Config{
		Source:  source,
		Target:  o.target.Target,
		CutOver: requested.Load,
		Report: func(m admin.Migration) {
			printer.print(m)
			if m.Phase == admin.MigrationCuttingOver {
				guard.start()
			}
		},
		Progress:         report,
		AcceptAuthBypass: o.acceptAuthBypass,
	})
	guard.dismiss() // not deferred, because the guard must stay alive if Run panics

	if errors.Is(err, datadir.ErrForeign) {
		return result, fmt.Errorf("%w; if an earlier migration has filled this directory and the source is still "+
			"frozen, start the member instead", err)
	}
	if err != nil {
		return result, err
	}

	fmt.Fprintf(cmd.OutOrStdout(),
		"the source is frozen at revision %d, and %s has all its data: start %[2]s now, and stop the source\n",
		result.Revision, o.target.Name)
	return result, nil
}

// awaitCutOver reads lines from in until the user requests the cut-over. It returns false if the input ends first.
func awaitCutOver(in io.Reader, report *progress.Reporter) bool {
	for lines := bufio.NewScanner(in); lines.Scan(); {
		if strings.TrimSpace(lines.Text()) == cutOverWord {
			return true
		}
		report.Printf("type %q to cut over, or press Ctrl-C to cancel", cutOverWord)
	}
	return false
}

// migrationPrinter prints the migration's state whenever the phase changes, and every five seconds. During the copy and
// compare phases it prints only problems, because those phases have their own progress meters.
type migrationPrinter struct {
	report    *progress.Reporter
	requested func() bool // reports whether the cut-over has been requested
	last      admin.Migration
	printed   time.Time
}

func (p *migrationPrinter) print(m admin.Migration) {
	// Findings are warnings from the pre-flight checks. The list only grows, so print the new ones.
	for _, finding := range m.Findings[len(p.last.Findings):] {
		p.report.Printf("note: %s", finding)
	}

	due := m.Phase != p.last.Phase || time.Since(p.printed) > 5*time.Second
	metered := m.Phase == admin.MigrationCopying || m.Phase == admin.MigrationComparing
	if due && (!metered || m.Problem != "") {
		text := m.Describe()
		if m.Phase == admin.MigrationFollowing && !p.requested() {
			text += fmt.Sprintf("; type %q", cutOverWord)
		}
		p.report.Printf("%s", text)
		p.printed = time.Now()
	}
	p.last = m
}
