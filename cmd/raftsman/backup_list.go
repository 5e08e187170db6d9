package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/progress"
)

func newBackupListCommand() *cobra.Command {
	var repository repositoryFlags
	var checkMiB uint32
	cmd := &cobra.Command{
		Use:   "list --from LOCATION",
		Short: "List the branches and backups in a location, and report missing or damaged data",
		Long: `List the branches and backups at a location, and what is missing or damaged.

A branch is one history of a cluster. A cluster begins another one if its volumes were rolled back, and so does a
cluster that was restored or recovered from it.

The command compares the size of every object, and the checksums of the newest ones. ` + "`raftsman backup verify`" + `
reads all of them. If the command reports a problem or finds no usable backup, the exit code is 2.`,
		Args: noArguments,
	}

	repository.register(cmd, "from")
	repository.registerPublicKey(cmd)
	cmd.Flags().Uint32Var(&checkMiB, "check-mib", 256,
		"amount of the most recent data, in MiB, whose checksums are verified")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		r, err := repository.open(cmd)
		if err != nil {
			return err
		}
		all, err := r.Catalogs(cmd.Context())
		if err != nil {
			return err
		}
		findings, err := r.Check(cmd.Context(), all, int64(checkMiB)<<20)
		if err != nil {
			return err
		}

		lineages := catalog.Lineages(all)
		if len(lineages) == 0 {
			reason := r.ExplainNoBackup(cmd.Context(), all)
			if errors.Is(reason, catalog.ErrUnreachable) {
				return reason
			}
			fmt.Fprintln(cmd.OutOrStdout(), reason)
		}
		if len(all) == 0 {
			return output.ExitPartial
		}

		if err := printLineages(cmd.OutOrStdout(), lineages); err != nil {
			return err
		}
		owner, err := r.Owner(cmd.Context())
		if err != nil {
			return err
		}
		printOwner(cmd, r, owner)
		printFindings(cmd, findings)
		warnIfUnverified(cmd, r)
		if len(findings.Problems) > 0 || len(lineages) == 0 {
			return output.ExitPartial
		}
		return nil
	}
	return cmd
}

// printLineages prints the branches of each cluster, grouped by lineage. Package catalog explains both terms.
func printLineages(to io.Writer, lineages []catalog.Lineage) error {
	out := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	for _, lineage := range lineages {
		for _, c := range lineage {
			fmt.Fprintf(out, "cluster %s", c.Cluster)
			if ancestors := c.Ancestors(); len(ancestors) > 0 {
				fmt.Fprintf(out, ", which continues cluster %s", ancestors[0])
			}
			fmt.Fprintln(out)

			for _, b := range c.Branches {
				printBranch(out, b, lineage)
			}
		}
		fmt.Fprintln(out)
	}
	return out.Flush()
}

// printBranch prints the restorable revision ranges of a branch, and a table of its backups.
func printBranch(out io.Writer, b *catalog.Branch, lineage catalog.Lineage) {
	fmt.Fprintf(out, "  branch %s: %s\n", b.ID, lineage.DescribeBranch(b))
	if b.Number > 1 {
		revision, began := b.Beginning()
		fmt.Fprintf(out,
			"    began at revision %d (%s), because the location had a different history, "+
				"for example after a rollback\n",
			revision, formatTime(began))
	}

	restorable := int64(0)
	ranges := b.Ranges()
	for i, r := range ranges {
		if i > 0 && len(b.Deltas) > 0 { // without an archive, only the backups are expected to be restorable
			fmt.Fprintf(out, "    gap: the states after %s and before %s cannot be restored\n",
				formatTime(ranges[i-1].Until), formatTime(r.From))
		}
		fmt.Fprintf(out, "    restorable: %v\n", r)
		for _, period := range b.Unmarked(r) {
			fmt.Fprintf(out, "      only by revision: after %s and before %s, because no times were recorded\n",
				formatTime(period[0]), formatTime(period[1]))
		}
		restorable = r.Last
	}
	if len(b.Deltas) > 0 {
		fmt.Fprintln(out, "    times are exact to the second; to select a single write, restore to its revision")
	}
	if b.End.Revision > restorable {
		fmt.Fprintf(out, "    not restorable: the later states up to revision %d\n", b.End.Revision)
	} else {
		replay := b.Replay()
		fmt.Fprintf(out, "    a restore of the newest state loads backup %s (%s), and replays %s\n",
			replay.Base.Name, progress.FormatBytes(replay.Base.SnapshotBytes), progress.FormatBytes(replay.Bytes))
	}

	for i, m := range b.OwnBackups() {
		if i == 0 {
			fmt.Fprintln(out, "    NAME\tSTARTED\tREVISION\tBYTES\tINTACT\tENCRYPTED\tSIGNED\tTESTED\tSCHEDULE")
		}

		schedule := m.Schedule
		if schedule == format.AnySchedule {
			schedule = "(archive)"
		}
		fmt.Fprintf(out, "    %s\t%s\t%d\t%d\t%v\t%v\t%v\t%v\t%s\n", m.Name, formatTime(m.Started), m.Revision, m.Bytes,
			describeIntact(m), len(m.Recipients) > 0, m.Signed(), m.Verified, schedule)
		printSalvage(out, "    ", m.DescribeSalvage())
	}
}

// describeIntact returns the value for the INTACT column. A salvaged backup must not look like a complete backup.
func describeIntact(m format.Manifest) string {
	if m.Intact() && m.Salvage != nil {
		return "salvaged"
	}
	return fmt.Sprint(m.Intact())
}

// printSalvage prints the result of Manifest.DescribeSalvage, unless it is empty.
func printSalvage(out io.Writer, indent, description string) {
	if description != "" {
		fmt.Fprintf(out, "%swarning: %s\n", indent, description)
	}
}

func printFindings(cmd *cobra.Command, f catalog.Findings) {
	printAll(cmd, "problem", f.Problems)
	printAll(cmd, "warning", f.Warnings)

	switch {
	case f.Objects == 0:
	case f.Read == f.Objects:
		fmt.Fprintf(cmd.OutOrStdout(), "compared the checksums of all %d objects\n", f.Objects)
	default:
		fmt.Fprintf(cmd.OutOrStdout(), "compared the sizes of %d objects, and the checksums of %d: "+
			"raftsman backup verify reads all objects\n", f.Objects, f.Read)
	}
}

func warnIfUnverified(cmd *cobra.Command, r catalog.Repository) {
	if !r.Keys.Verifies() {
		fmt.Fprintln(cmd.OutOrStdout(), "warning: no signature was verified, because --public-key is not set")
	}
}

func newBackupVerifyCommand() *cobra.Command {
	var repository repositoryFlags
	var point catalog.Point
	cmd := &cobra.Command{
		Use:   "verify --from LOCATION",
		Short: "Verify all backups and the archive, and test a restore of the latest state",
		Long: `Verify all backups and the archive, and test a restore of the latest state in the temporary
directory (TMPDIR).

The command verifies the checksum of every stored object of the cluster. It then restores the latest
backup, checks all keys against the checksum that the member computed, and replays the archive. The
command fails if anything is missing or damaged. Use --backup to verify a single backup.`,
	}
	repository.register(cmd, "from")
	repository.registerIdentity(cmd)
	repository.registerPublicKey(cmd)
	registerPoint(cmd, &point)

	return asJob(cmd, func(ctx context.Context) (admin.JobResult, error) {
		r, err := repository.open(cmd)
		if err != nil {
			return admin.JobResult{}, err
		}

		v, err := restore.Verify(ctx, r, point, os.TempDir())
		printFindings(cmd, v.Findings)
		if err != nil {
			return admin.JobResult{}, err
		}

		out, m := cmd.OutOrStdout(), v.Backup
		fmt.Fprintf(out, "backup %s of cluster %s restores to revision %d, and matches the member's checksum\n",
			m.Name, m.ClusterID, m.Revision)
		if v.Restored.Revision > m.Revision {
			fmt.Fprintf(out, "the archive can be replayed from that backup to revision %d of %s\n",
				v.Restored.Revision, formatTime(v.Restored.Time))
		}
		printSalvage(out, "", m.DescribeSalvage())
		warnIfUnverified(cmd, r)
		return admin.JobResult{
			Location: r.Location(m),
			Revision: v.Restored.Revision,
			Verified: true,
			Salvage:  m.DescribeSalvage(),
		}, nil
	})
}
