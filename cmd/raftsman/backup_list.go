package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/check"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/restore"
	"raftsman.dev/node/progress"
)

func newBackupListCommand() *cobra.Command {
	var repository repositoryFlags
	var checkMiB uint32
	var outputFormat output.Format
	cmd := &cobra.Command{
		Use:   "list --from LOCATION",
		Short: "List the branches and backups in a location, and report missing or damaged data",
		Long: `List the branches and backups at a location, and what is missing or damaged.

A branch is one history of a cluster. A cluster begins another one if its volumes were rolled back, and so does a
cluster that was restored or recovered from it.

The command compares the size of every object, and the checksums of the newest ones. A backup that it has not read is
shown as unchecked, and so are the states that no verified backup has replayed. ` + "`raftsman backup verify`" + `
tests all of them. If the command reports a problem or finds no usable backup, the exit code is 2.`,
		Args: noArguments,
	}

	repository.register(cmd, "from")
	repository.registerPublicKey(cmd)
	outputFormat.Register(cmd)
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
		findings, err := check.Catalogs(cmd.Context(), r, all, int64(checkMiB)<<20)
		if err != nil {
			return err
		}

		lineages := catalog.Lineages(all)
		var noBackup error
		if len(lineages) == 0 {
			noBackup = r.ExplainNoBackup(cmd.Context(), all)
		}
		if errors.Is(noBackup, catalog.ErrUnreachable) {
			return noBackup
		}

		owner, err := r.Owner(cmd.Context())
		if err != nil {
			return err
		}

		listed := newListing(lineages, findings)
		listed.Owner = catalog.DescribeOwner(owner)
		if caveat := r.OwnerCaveat(owner); caveat != "" {
			listed.Warnings = append(listed.Warnings, caveat)
		}
		if noBackup != nil {
			listed.Problems = append(listed.Problems, noBackup.Error())
		}
		listed.SignaturesVerified = r.Keys.Verifies()
		err = outputFormat.Write(cmd.OutOrStdout(), listed, func(out io.Writer) {
			if noBackup != nil {
				fmt.Fprintln(out, noBackup)
			}
			if len(all) > 0 {
				printLineages(out, lineages, findings)
				printOwner(out, r, owner)
				printFindings(out, findings)
				warnIfUnverified(out, r)
			}
		})
		if err == nil && len(listed.Problems) > 0 {
			return output.ExitPartial
		}
		return err
	}
	return cmd
}

// printLineages prints the branches of each cluster, grouped by lineage. Package catalog explains both terms.
func printLineages(to io.Writer, lineages []catalog.Lineage, f check.Findings) {
	out := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	for _, lineage := range lineages {
		for _, c := range lineage {
			fmt.Fprintf(out, "cluster %s", c.Cluster)
			if ancestors := c.Ancestors(); len(ancestors) > 0 {
				fmt.Fprintf(out, ", which continues cluster %s", ancestors[0])
			}
			fmt.Fprintln(out)

			for _, b := range c.Branches {
				printBranch(out, b, lineage, f)
			}
		}
		fmt.Fprintln(out)
	}
	_ = out.Flush() // output.Format.Write reports write errors
}

// printBranch prints the restorable revision ranges of a branch, and a table of its backups.
func printBranch(out io.Writer, b *catalog.Branch, lineage catalog.Lineage, f check.Findings) {
	fmt.Fprintf(out, "  branch %s: %s\n", b.ID, lineage.DescribeBranch(b))
	if b.Number > 1 {
		revision, began := b.Beginning()
		fmt.Fprintf(out,
			"    began at revision %d (%s), after a promotion, or because the location had a different history, "+
				"for example after a rollback\n",
			revision, formatTime(began))
	}

	restorable := int64(0)
	ranges, proof := b.Ranges(), b.Proof()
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
		if len(b.Deltas) > 0 {
			printProof(out, r, proof)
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

		row := newListedBackup(m, f)
		fmt.Fprintf(out, "    %s\t%s\t%d\t%d\t%v\t%v\t%v\t%v\t%s\n", row.Name, formatTime(row.Started), row.Revision,
			row.Bytes, row.Intact, row.Encrypted, row.Signed, row.Tested, row.Schedule)
		printSalvage(out, "    ", m.DescribeSalvage())
	}
}

// printProof prints which parts of the restorable range r have been replayed, and which of its times are damaged.
// Damaged changes are not in any range.
func printProof(out io.Writer, r catalog.Range, proof format.Proof) {
	isInRange := func(p format.Period) bool { return r.First <= p.First && p.Last <= r.Last }
	for _, d := range proof.Damage {
		if d.Snapshot == "" && d.First == d.Last && isInRange(d.Period) {
			fmt.Fprintf(out, "      damaged: %s cannot be restored, except by revision\n", d.Extent())
		}
	}

	unchecked := "no verified backup has replayed these states"
	for _, p := range proof.Proven {
		if !isInRange(p.Period) {
			continue
		}

		fmt.Fprintf(out, "      proven: %v\n", p)
		if p.Contains(r.Period()) {
			return
		}
		unchecked = "the other states of this range"
	}
	fmt.Fprintf(out, "      %s: %s\n", admin.Unchecked, unchecked)
}

// printSalvage prints the result of Manifest.DescribeSalvage, unless it is empty.
func printSalvage(out io.Writer, indent, description string) {
	if description != "" {
		fmt.Fprintf(out, "%swarning: %s\n", indent, description)
	}
}

func printFindings(out io.Writer, f check.Findings) {
	for _, problem := range f.Problems {
		fmt.Fprintln(out, "problem:", problem)
	}
	for _, warning := range f.Warnings {
		fmt.Fprintln(out, "warning:", warning)
	}

	switch {
	case f.Objects == 0:
	case f.Read == f.Objects:
		fmt.Fprintf(out, "compared the checksums of all %d objects\n", f.Objects)
	default:
		fmt.Fprintf(out, "%d of %d objects are %s, except for their sizes: "+
			"to read all objects, run raftsman backup verify or kubectl raft verify\n",
			f.Objects-f.Read, f.Objects, admin.Unchecked)
	}
}

func warnIfUnverified(out io.Writer, r catalog.Repository) {
	if !r.Keys.Verifies() {
		fmt.Fprintln(out, "warning: no signature was verified, because --public-key is not set")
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
backup, checks all keys against the checksum that the member computed, and replays the archive. It
also replays the older archive, and compares the result with the backups. It prints how long the
restore of the latest state took. The command fails if anything is missing or damaged, and it
changes nothing in the location. Use --backup to verify a single backup.`,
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

		out, began := cmd.OutOrStdout(), time.Now()
		v, err := restore.Verify(ctx, r, point, os.TempDir())
		printFindings(out, v.Findings)
		for _, p := range v.Proven {
			fmt.Fprintln(out, "proven:", p)
		}
		if err != nil {
			fmt.Fprintf(out, "the test has failed after %v\n", roundDuration(time.Since(began)))
			return admin.JobResult{}, err
		}

		m := v.Backup
		fmt.Fprintf(out, "backup %s of cluster %s restores to revision %d, and matches the member's checksum\n",
			m.Name, m.ClusterID, m.Revision)
		if v.Restored.Revision > m.Revision {
			fmt.Fprintf(out, "the archive can be replayed from that backup to revision %d of %s\n",
				v.Restored.Revision, formatTime(v.Restored.Time))
		}
		printSalvage(out, "", m.DescribeSalvage())
		warnIfUnverified(out, r)
		fmt.Fprintf(out, "the test took %v, of which restoring revision %d took %v\n",
			roundDuration(time.Since(began)), v.Restored.Revision, roundDuration(v.RestoreTime))
		return admin.JobResult{
			Location: r.Location(m),
			Revision: v.Restored.Revision,
			Verified: true,
			Salvage:  m.DescribeSalvage(),
		}, nil
	})
}

func roundDuration(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }
