package revert

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/output"
)

// Summary and Help are the short and long descriptions for commands that call Options.Run.
const (
	Summary = "Undo accidental writes or deletes of selected keys, without downtime"
	Help    = `Revert selected keys to an earlier state, without downtime. Without --to-time, --to-revision or
--from, the command only lists the latest changes of those keys, with their times. A series of
single-key deletes is shown as one line, with the changes just before it.

--kubernetes-namespace selects a namespace of an API server that uses this store. By default, it
reverts to the last revision before the namespace was marked for deletion.

--to-time undoes the changes from the start of that second on. A change has the time at which a
member received it, by the clocks of a majority of the members. etcd records no times.

The command prints a plan and asks for confirmation. A revert is not atomic: clients see the keys
change in several transactions. A key that needs reverting is skipped and reported if it has a
lease, had a lease in the earlier state, or was modified after the plan was made. If any key is
skipped, the exit code is 2, even with --dry-run.

The old values are buffered in a private temporary file in TMPDIR, so a compaction after the plan
was made does not affect the revert. Only --show-value prints values.`
)

const (
	// exitSkipped is the exit code if any key was skipped, or would be skipped in a dry run.
	exitSkipped = output.ExitCode(2)
	// progressInterval is the minimum interval between progress messages.
	progressInterval = 2 * time.Second
)

// Options holds the flags of the revert command.
type Options struct {
	selection   selection
	toRevision  int64
	toTime      time.Time
	keepAfter   int64
	deletedOnly bool
	dryRun      bool
	confirmed   bool
	showKeys    bool
	showValues  []string
	format      output.Format
	since       int64
	limit       int64

	// lists is set if the flags ask for the list of changes instead of a plan.
	lists bool
}

// Register adds the flags to cmd, and validates them in cmd.PreRunE. The caller must already have added a --from flag.
func (o *Options) Register(cmd *cobra.Command) {
	f := cmd.Flags()
	o.selection.register(f)
	f.Int64Var(&o.toRevision, "to-revision", 0, "revision to revert to, which is the last revision before the mistake")
	f.Var(input.Time(&o.toTime), "to-time",
		"time to revert to, such as 2026-12-24T14:05:00Z, or 10m for ten minutes ago")
	f.Int64Var(&o.keepAfter, "keep-after", 0, "keep changes made after this revision (default: the current revision)")
	f.BoolVar(&o.deletedOnly, "deleted-only", false, "only recreate deleted keys; do not modify existing keys")
	f.BoolVar(&o.dryRun, "dry-run", false, "print the plan without changing anything")
	f.BoolVarP(&o.confirmed, "yes", "y", false, "skip the confirmation prompt")

	f.BoolVar(&o.showKeys, "show-keys", false, fmt.Sprintf("list every key of the plan, even more than %d", fewKeys))
	f.StringArrayVar(&o.showValues, "show-value", nil,
		"print the current and the reverted value of this key; can be repeated")
	input.Verbatim(f, "show-value")
	f.StringVarP((*string)(&o.format), "output", "o", string(output.Text),
		"format of the plan: text, or json, which lists every key and needs --dry-run")

	f.Int64Var(&o.since, "since-revision", 0,
		fmt.Sprintf("list changes starting at this revision (default: the last %d revisions)", searchedRevisions))
	f.Int64Var(&o.limit, "limit", 10, "number of recent changes to list")

	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		return cmp.Or(o.selection.validate(cmd.Flags()), o.validate(cmd.Flags()))
	}
}

func (o *Options) validate(f *pflag.FlagSet) error {
	for _, name := range []string{"to-revision", "keep-after", "since-revision", "limit"} {
		if value, _ := f.GetInt64(name); f.Changed(name) && value < 1 {
			return fmt.Errorf("--%s is %d: it must be at least 1", name, value)
		}
	}

	fromHistory := o.toRevision > 0 || f.Changed("to-time")
	hasListFlags := f.Changed("since-revision") || f.Changed("limit")
	hasPlanFlags := o.confirmed || o.deletedOnly || o.keepAfter > 0 || o.showKeys || len(o.showValues) > 0
	o.lists = !fromHistory && !f.Changed("from") && (hasListFlags || !o.selection.namespace.isSet())

	switch {
	case fromHistory && f.Changed("from"):
		return errors.New("--from uses the current state of that cluster: remove --to-revision or --to-time")
	case o.toRevision > 0 && f.Changed("to-time"):
		return errors.New("set either --to-time or --to-revision")
	case o.toTime.After(time.Now()):
		return fmt.Errorf("--to-time is in the future: it is now %s, so check the time zone",
			time.Now().UTC().Format(time.RFC3339))
	case o.format != output.Text && o.format != output.JSON:
		return fmt.Errorf("--output is %q: use text or json", o.format)
	case o.lists && o.format == output.JSON:
		return errors.New("only a plan can be printed as JSON: set --to-time, --to-revision or --from, and --dry-run")
	case o.lists && hasPlanFlags:
		return errors.New("the state to revert to is missing: set --to-time, --to-revision or --from")
	case !o.lists && hasListFlags:
		return errors.New("--since-revision and --limit apply only to the list of changes: remove them")
	case o.keepAfter > 0 && o.keepAfter <= o.toRevision:
		return errors.New("--keep-after must be above --to-revision: the changes between them are undone")
	case o.format == output.JSON && !o.dryRun:
		return errors.New("--output json only prints the plan: add --dry-run")
	}
	return nil
}

// run is one execution of the command.
type run struct {
	*Options
	cluster Cluster
	target  *store
	hints   hints
	// out receives the plan. notes receives all other text, which goes to stderr if the plan is JSON.
	out, notes *printer

	// old is the state to return to, and oldRevision is its revision in the target's history, or 0 with --from.
	old         state
	oldRevision int64
	// temporary is the restored copy that holds old, or nil.
	temporary *Copy
}

// Run lists the recent changes in the cluster or reverts them, depending on the flags. from is a restored copy that
// contains the old state, or nil to read the old state from the cluster's own history. Run returns output.ExitCode(2)
// if it skipped keys. Other errors include advice for the user.
func (o *Options) Run(cmd *cobra.Command, cluster Cluster, from *Cluster) error {
	ctx := cmd.Context()
	target, err := open(ctx, cluster, &o.selection)
	if err != nil {
		return err
	}
	if named := max(o.toRevision, o.keepAfter, o.since); named > target.revision {
		return fmt.Errorf("revision %d is in the future: %s is at revision %d", named, target.name, target.revision)
	}

	r := &run{Options: o, cluster: cluster, target: target, hints: newHints(cmd, cluster, o.toTime)}
	r.out = &printer{Writer: cmd.OutOrStdout(), stderr: cmd.ErrOrStderr(), lastProgress: time.Now()}
	r.notes = r.out
	if o.format == output.JSON {
		r.notes = &printer{Writer: cmd.ErrOrStderr(), stderr: cmd.ErrOrStderr()}
	}
	if o.lists {
		return r.out.buffered(func() error { return r.list(ctx) })
	}

	p := &plan{run: r}
	defer p.spool.close()
	err = r.findOldState(ctx, from)
	if err == nil {
		err = r.out.buffered(func() error { return p.make(ctx) })
	}
	// The spool has the old values, so the copy need not wait for the confirmation.
	if err := errors.Join(err, r.removeCopy()); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	return p.confirmAndApply(cmd)
}

func (p *plan) confirmAndApply(cmd *cobra.Command) error {
	writes, skips := p.counts.writes(), p.counts.skips()
	switch {
	case writes+skips == 0:
		fmt.Fprintln(p.notes, "There is nothing to revert.")
		if p.compared == 0 {
			fmt.Fprintf(p.notes, "Neither state has a key %v, so check the spelling.\n", &p.selection)
		}
		return nil
	case writes == 0:
		fmt.Fprintln(p.notes, "Nothing can be reverted: each key that differs is skipped.")
		return exitSkipped
	case p.dryRun && skips > 0:
		return exitSkipped
	case p.dryRun:
		return nil
	case !p.confirmed && !output.Confirm(cmd, "Revert "+output.Count(writes, "key")+"?"):
		return errors.New("nothing was changed: canceled at the confirmation prompt (--yes skips the prompt)")
	}
	return p.apply(cmd.Context())
}

// printer writes the command's output. Always print keys with %q, because they may contain terminal escape sequences.
type printer struct {
	io.Writer
	stderr       io.Writer
	lastProgress time.Time
}

// buffered buffers the output while write runs, because a line may be printed for each key. It also returns any error
// from writing the output, so that a plan that was not shown is not applied.
func (p *printer) buffered(write func() error) error {
	unbuffered := p.Writer
	buffer := bufio.NewWriterSize(unbuffered, bufferBytes)
	p.Writer = buffer
	defer func() { p.Writer = unbuffered }()

	err := write()
	return cmp.Or(err, buffer.Flush())
}

// progressf prints a progress message to stderr, at most once per progressInterval.
func (p *printer) progressf(format string, args ...any) {
	if time.Since(p.lastProgress) >= progressInterval {
		p.lastProgress = time.Now()
		fmt.Fprintf(p.stderr, format+"\n", args...)
	}
}
