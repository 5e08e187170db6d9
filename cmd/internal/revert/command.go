package revert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/output"
)

// Summary and Help are the short and long descriptions for commands that call Options.Run.
const (
	Summary = "Undo accidental writes or deletes under a key prefix, without downtime"
	Help    = `Revert the keys under a prefix to an earlier state, without downtime. Without --to-time,
--to-revision or --from, the command only lists the latest changes under the prefix, with their
times. A series of single-key deletes is shown as one line.

--to-time undoes the changes from the start of that second on. A change has the time at which a
member received it, by that member's clock. etcd records no times.

The command prints a plan and asks for confirmation. A revert is not atomic: clients see the keys
change in several transactions. A key that needs reverting is skipped and reported if it has a
lease, had a lease in the earlier state, or was modified after the plan was made. If any key is
skipped, the exit code is 2, even with --dry-run.

The old values are buffered in a private temporary file in TMPDIR, so a compaction after the plan
was made does not affect the revert. The command never prints values.`
)

const (
	// exitSkipped is the exit code if any key was skipped, or would be skipped in a dry run.
	exitSkipped = output.ExitCode(2)
	// progressInterval is the minimum interval between progress messages.
	progressInterval = 2 * time.Second
)

// Options holds the flags of the revert command.
type Options struct {
	prefix      string
	allKeys     bool
	toRevision  int64
	toTime      time.Time
	keepAfter   int64
	deletedOnly bool
	dryRun      bool
	confirmed   bool
	since       int64
	limit       int64
}

// Register adds the flags to cmd, and validates them in cmd.PreRunE. The caller must already have added a --from flag.
func (o *Options) Register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.prefix, "prefix", "", "include only keys with this prefix")
	f.BoolVar(&o.allKeys, "all-keys", false, "include all keys in the store, instead of a --prefix")
	f.Int64Var(&o.toRevision, "to-revision", 0, "revision to revert to, which is the last revision before the mistake")
	f.TimeVar(&o.toTime, "to-time", time.Time{}, []string{time.RFC3339},
		"time to revert to, such as 2026-12-24T14:05:00Z, or 10m for ten minutes ago")
	f.Int64Var(&o.keepAfter, "keep-after", 0, "keep changes made after this revision (default: the current revision)")
	f.BoolVar(&o.deletedOnly, "deleted-only", false, "only recreate deleted keys; do not modify existing keys")
	f.BoolVar(&o.dryRun, "dry-run", false, "print the plan without changing anything")
	f.BoolVarP(&o.confirmed, "yes", "y", false, "skip the confirmation prompt")
	f.Int64Var(&o.since, "since-revision", 0,
		fmt.Sprintf("list changes starting at this revision (default: the last %d revisions)", searchedRevisions))
	f.Int64Var(&o.limit, "limit", 10, "number of recent changes to list")
	input.Verbatim(f, "prefix")

	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return o.validate(cmd) }
}

func (o *Options) validate(cmd *cobra.Command) error {
	f := cmd.Flags()
	for _, name := range []string{"to-revision", "keep-after", "since-revision", "limit"} {
		if value, _ := f.GetInt64(name); f.Changed(name) && value < 1 {
			return fmt.Errorf("--%s is %d: it must be at least 1", name, value)
		}
	}

	fromHistory := o.toRevision > 0 || f.Changed("to-time")
	reverts := fromHistory || f.Changed("from")
	switch {
	case o.allKeys == (o.prefix != ""): // an unset variable in a script must not select the whole store
		return errors.New("set either a non-empty --prefix, or --all-keys")
	case fromHistory && f.Changed("from"):
		return errors.New("--from uses the current state of that cluster: remove --to-revision or --to-time")
	case o.toRevision > 0 && f.Changed("to-time"):
		return errors.New("set either --to-time or --to-revision")
	case o.toTime.After(time.Now()):
		return fmt.Errorf("--to-time is in the future: it is now %s, so check the time zone",
			time.Now().UTC().Format(time.RFC3339))
	case !reverts && (o.confirmed || o.deletedOnly || o.keepAfter > 0):
		return errors.New("the state to revert to is missing: set --to-time, --to-revision or --from")
	case reverts && (f.Changed("since-revision") || f.Changed("limit")):
		return errors.New("--since-revision and --limit apply only to the list of changes: remove them")
	case o.keepAfter > 0 && o.keepAfter <= o.toRevision:
		return errors.New("--keep-after must be above --to-revision: the changes between them are undone")
	}
	return nil
}

// Run lists the recent changes in the cluster or reverts them, depending on the flags. from is a restored copy that
// contains the old state, or nil to read the old state from the cluster's own history. Run returns output.ExitCode(2)
// if it skipped keys. Other errors include advice for the user.
func (o *Options) Run(cmd *cobra.Command, cluster Cluster, from *Cluster) error {
	ctx := cmd.Context()
	target, err := open(ctx, cluster, o.prefix)
	if err != nil {
		return err
	}
	if named := max(o.toRevision, o.keepAfter, o.since); named > target.revision {
		return fmt.Errorf("revision %d is in the future: %s is at revision %d", named, target.name, target.revision)
	}

	out := &printer{Writer: cmd.OutOrStdout(), stderr: cmd.ErrOrStderr(), lastProgress: time.Now()}
	next := newHints(cmd, cluster, o.toTime)
	if !o.toTime.IsZero() {
		if err := o.resolveTime(ctx, target, out, &next); err != nil {
			return fmt.Errorf("nothing was changed: %w", err)
		}
	}
	if o.toRevision == 0 && from == nil {
		return o.list(ctx, target, out, next)
	}

	p := &plan{
		source:       target,
		target:       target,
		oldRevision:  o.toRevision,
		baseRevision: cmp.Or(o.keepAfter, target.revision),
		deletedOnly:  o.deletedOnly,
		dryRun:       o.dryRun,
		out:          out,
		hints:        next,
	}
	defer p.spool.close()

	if from != nil {
		if p.source, err = openCopy(ctx, *from, target); err != nil {
			return err
		}
		p.oldRevision = p.source.revision
	}

	if err := p.compare(ctx); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	p.print()

	switch {
	case p.writes()+p.skips() == 0:
		fmt.Fprintln(out, "There is nothing to revert.")
		return nil
	case p.writes() == 0:
		fmt.Fprintln(out, "Nothing can be reverted: each key that differs is skipped.")
		return exitSkipped
	case o.dryRun && p.skips() > 0:
		return exitSkipped
	case o.dryRun:
		return nil
	case !o.confirmed && !output.Confirm(cmd, "Revert "+output.Count(p.writes(), "key")+"?"):
		return errors.New("nothing was changed: canceled at the confirmation prompt (--yes skips the prompt)")
	}
	return p.apply(ctx)
}

// resolveTime sets o.toRevision according to o.toTime. The command that resumes the revert gets that revision, because
// a relative time would mean another state by then.
func (o *Options) resolveTime(ctx context.Context, target *store, out *printer, next *hints) error {
	revision, err := target.chooseRevision(ctx, o.toTime, out, *next)
	if err != nil {
		return err
	}
	if o.keepAfter > 0 && o.keepAfter <= revision {
		return fmt.Errorf("--keep-after must be above revision %d: the changes between them are undone", revision)
	}

	// A member whose clock is behind may have written a revision before that time since target was opened.
	target.revision = max(target.revision, revision)
	o.toRevision = revision
	next.resume += fmt.Sprint(" --to-revision ", revision)
	return nil
}

// openCopy opens the cluster given by --from, and rejects it if it is the target itself or has no keys.
func openCopy(ctx context.Context, from Cluster, target *store) (*store, error) {
	source, err := open(ctx, from, target.prefix)
	switch {
	case err != nil:
		return nil, fmt.Errorf("--from: %w", err)
	case source.clusterID == target.clusterID:
		return nil, fmt.Errorf("%s and %s have the same cluster ID: --from must specify a restored copy (restore a "+
			"copy of etcd with another --initial-cluster-token)", source.name, target.name)
	case source.keys == 0: // the plan would be to delete everything
		return nil, fmt.Errorf("%s has no key below %q: check the prefix, "+
			"and restore to a point in time before the mistake",
			source.name, source.prefix)
	}
	return source, nil
}

// printer writes the command's output. Always print keys with %q, because they may contain terminal escape sequences.
type printer struct {
	io.Writer
	stderr       io.Writer
	lastProgress time.Time
}

// progressf prints a progress message to stderr, at most once per progressInterval.
func (p *printer) progressf(format string, args ...any) {
	if time.Since(p.lastProgress) >= progressInterval {
		p.lastProgress = time.Now()
		fmt.Fprintf(p.stderr, format+"\n", args...)
	}
}
