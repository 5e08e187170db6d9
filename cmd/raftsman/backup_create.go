package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/release"
	"raftsman.dev/node/backup"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/prune"
	"raftsman.dev/node/disk/extsort"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/store/kv"
)

// createOptions holds the flags of `raftsman backup create`.
type createOptions struct {
	client         clientFlags
	dataDir        string
	repository     repositoryFlags
	request        backup.Request
	bytesPerSecond int64
	keepFor        keepForFlag
	startBefore    time.Time
	verify         bool
	salvage        bool

	// partlyFailed is set by run if it has stored the backup, but data is lost, the archive is unproven, or pruning
	// has failed.
	partlyFailed bool
}

func newBackupCreateCommand() *cobra.Command {
	var o createOptions
	cmd := &cobra.Command{
		Use:   "create --to LOCATION",
		Short: "Back up a running cluster or a stopped member",
		Long: `Back up a running cluster. The command stores a compressed snapshot from a follower, and then writes
a manifest.

Use --data-dir to back up a stopped member instead. This works without a quorum and does not modify
the data directory. If the directory is damaged, add --salvage to back up the data up to the first
gap in the log, and to list what is missing. The backup is then marked as salvaged.

With --verify, the command restores the backup in the temporary directory. If the location has an
archive, the command also replays it since the previous verified backup, and compares the result
with the new backup. The manifest records the proven period and any damage.

To apply a retention policy, combine --schedule with --keep or --keep-for. After the backup, the
command deletes older backups of the same schedule, including the backups of clusters that this
cluster has replaced. To keep all backups and the whole archive, specify --keep 0.

The exit code is 1 if no backup was stored. It is 2 if the backup was stored, but data of the stopped
member is lost, the archive is damaged or could not be tested, pruning has failed or found damage,
or the retention policy of --schedule is missing or ambiguous.`,
	}

	o.client.register(cmd, rootUser, defaultEndpoint)
	o.repository.register(cmd, "to")
	o.repository.registerIdentity(cmd)
	f := cmd.Flags()
	f.StringVar(&o.dataDir, "data-dir", "",
		"data directory of a stopped member, instead of --endpoints; it is copied to the temporary directory (TMPDIR)")
	f.BoolVar(&o.salvage, "salvage", false,
		"back up the readable data of a damaged --data-dir under a new cluster ID, and list the unreadable data")
	f.StringVar(&o.request.Name, "name", "", "name of the backup (default: the current time)")
	f.StringVar(&o.request.RequestID, "request-id", "",
		"unique ID that makes retries idempotent: the command succeeds if a backup with this name and ID exists")
	f.StringArrayVar(&o.repository.keys.Recipients, "recipient", nil,
		"age public key with which to encrypt the backup; can be repeated")
	f.StringVar(&o.repository.signingKey, "signing-key", "",
		"file with the private key that signs the backup; see raftsman backup keygen")
	f.Var(input.Bytes(&o.bytesPerSecond), "bytes-per-second", "rate limit before compression (default: none)")
	f.BoolVar(&o.verify, "verify", false,
		"verify the backup and the archive before it with test restores into the temporary directory (TMPDIR); "+
			"the backup is valid only if its own test succeeds")
	f.StringVar(&o.request.Schedule, "schedule", "",
		"name of the series that the backup belongs to, such as daily, not a cron expression; "+
			"backups without a schedule are never pruned")
	f.IntVar(&o.request.Keep.Count, "keep", 0, "maximum number of backups to keep for --schedule; 0 means no limit")
	f.Var(&o.keepFor, "keep-for",
		"maximum age of the backups to keep for --schedule, such as 36h, 30d or 4w; 0 means no limit")
	f.Var(input.Time(&o.startBefore), "start-before",
		"deadline in RFC 3339 format; the command fails if it is started later")
	cmd.MarkFlagsMutuallyExclusive("salvage", "schedule")
	cmd.MarkFlagsMutuallyExclusive("data-dir", "endpoints")
	cmd.MarkFlagsMutuallyExclusive("data-dir", "bytes-per-second")

	// This runs after the result file has been written, which must describe the stored backup.
	cmd.PostRunE = func(*cobra.Command, []string) error {
		if o.partlyFailed {
			return output.ExitPartial
		}
		return nil
	}
	return asJob(cmd, func(ctx context.Context) (admin.JobResult, error) { return o.run(ctx, cmd) })
}

// minBytesPerSecond is the lowest rate limit that a member accepts for a snapshot.
const minBytesPerSecond = 256 << 10

func (o *createOptions) validate() error {
	if !o.startBefore.IsZero() && time.Now().After(o.startBefore) {
		return fmt.Errorf("this request expired at %s (--start-before): nothing was stored or deleted; "+
			"request a new backup", formatTime(o.startBefore))
	}

	if rate := o.bytesPerSecond; rate != 0 && rate < minBytesPerSecond {
		return fmt.Errorf("--bytes-per-second is %d: it must be at least %d, or 0", rate, minBytesPerSecond)
	}

	if o.salvage && o.dataDir == "" {
		return errors.New("--salvage needs --data-dir: stop the member first")
	}

	if err := checkScheduleName(o.request.Schedule); err != nil {
		return err
	}

	keep := o.request.Keep
	keepsWithoutSchedule := keep != prune.Keep{} && o.request.Schedule == ""
	if keep.Count < 0 || keep.MaxAge < 0 {
		return errors.New("--keep and --keep-for must not be negative")
	}
	if keepsWithoutSchedule {
		return errors.New("--keep and --keep-for need --schedule, which names the series of backups to prune")
	}

	encrypted := len(o.repository.keys.Recipients) > 0
	if o.verify && encrypted && o.repository.keys.IdentityFile == "" {
		return errors.New("--verify needs --identity to read an encrypted backup")
	}
	return nil
}

func (o *createOptions) run(ctx context.Context, cmd *cobra.Command) (admin.JobResult, error) {
	o.request.Keep.MaxAge = o.keepFor.period
	if err := o.validate(); err != nil {
		return admin.JobResult{}, err
	}
	if o.keepFor.ambiguity() != "" {
		o.request.Keep = prune.Keep{} // the manifest must not record it either, because the leader prunes by that
	}
	if o.dataDir == "" {
		if err := o.client.resolve(cmd); err != nil {
			return admin.JobResult{}, err
		}
	}

	r, err := o.repository.open(cmd)
	if err != nil {
		return admin.JobResult{}, err
	}
	r.Verdicts = &catalog.Verdicts{} // cache check results, so that pruning does not download the new backup

	o.request.Program = release.Version
	if o.request.Name == "" {
		o.request.Name = time.Now().UTC().Format("20060102150405")
	}
	if o.verify {
		o.request.VerifyIn = os.TempDir()
		// The backup of a stopped member is urgent, and may be behind the archive.
		o.request.SkipArchive = o.dataDir != ""
		o.request.ProveUntil = o.proofDeadline(time.Now())
	}

	create := o.createFromCluster
	if o.dataDir != "" {
		create = func(ctx context.Context, r catalog.Repository) (backup.Created, []string, error) {
			return o.createFromDirectory(ctx, r, cmd.OutOrStdout())
		}
	}
	created, warnings, err := create(ctx, r)
	if err != nil {
		return admin.JobResult{}, err
	}

	m := created.Manifest
	if created.Diverged {
		warnings = append(warnings, fmt.Sprintf("%s has a different history of this cluster, "+
			"for example because its volumes were rolled back: started branch %s", r.Store, m.BranchID()))
	}
	if created.OwnerProblem != nil {
		warnings = append(warnings, created.OwnerProblem.Error())
	}
	fmt.Fprintf(cmd.OutOrStdout(), "backup %s of cluster %s at revision %d: %d bytes in %s\n",
		m.Name, m.ClusterID, m.Revision, m.Bytes, r.Location(m))
	printAll(cmd, "warning", warnings)

	result := admin.JobResult{
		Location:  r.Location(m),
		Branch:    m.BranchID(),
		Revision:  m.Revision,
		ClusterID: m.ClusterID,
		Bytes:     m.Bytes,
		SHA256:    m.SHA256,
		Started:   m.Started,
		Finished:  m.Finished,
		Verified:  m.Verified,
		Warnings:  firstSentences(warnings, 3),
	}

	reportProof(cmd.OutOrStdout(), m, &result)
	o.prune(ctx, cmd, r, m, &result)
	o.partlyFailed = o.partlyFailed || result.ArchiveProblem != "" || result.PruningFailed
	return result, nil
}

// maxProofTime limits the test of the archive, because the backup does not exist until that test has ended. The first
// verified backup may find weeks of changes to replay.
const maxProofTime = 4 * time.Hour

// proofDeadline returns when the test of the archive must stop. For a scheduled RaftBackup, --start-before is the end
// of its timeout, so the test leaves half of the remaining time for reaching the next backup.
func (o *createOptions) proofDeadline(now time.Time) time.Time {
	if o.startBefore.IsZero() {
		return now.Add(maxProofTime)
	}
	return now.Add(min(maxProofTime, o.startBefore.Sub(now)/2))
}

// reportProof prints what the verification of m has found out about the archive, and adds that to result.
func reportProof(out io.Writer, m format.Manifest, result *admin.JobResult) {
	result.ArchiveProof = admin.Unchecked
	if m.Proof == nil {
		return
	}

	proof := catalog.Summarize(*m.Proof)
	result.ArchiveProof = proof.Describe()
	result.ArchiveProblem = proof.Problem
	fmt.Fprintln(out, "the archive is", result.ArchiveProof)

	switch {
	case proof.Problem != "":
		fmt.Fprintf(out, "problem: the backup is stored, but %s; "+
			"raftsman backup list shows the states that can be restored\n", proof.Problem)
	case proof.Damage != "":
		fmt.Fprintln(out, "warning: as reported before,", proof.Damage)
	}
}

// prune applies the retention policy, if any, after the backup m. It prints the outcome, and adds it to result. It
// returns no error, because the backup is complete in any case.
func (o *createOptions) prune(
	ctx context.Context, cmd *cobra.Command, r catalog.Repository, m format.Manifest, result *admin.JobResult,
) {
	hasPolicy := cmd.Flags().Changed("keep") || cmd.Flags().Changed("keep-for")
	switch {
	case o.request.Keep != prune.Keep{}:
		const mostNames = 20
		pruned, err := prune.Apply(ctx, r, m, o.request.Keep)
		result.Pruned = pruned.Backups[:min(len(pruned.Backups), mostNames)]
		result.Pruning = pruned.Describe(r, err)
		result.PruningFailed = err != nil || pruned.HasProblems()
		if m.Proof != nil && pruned.Deltas > 0 {
			result.Pruning += "; the deleted period can no longer be restored, even if it was proven"
		}
	// In the next two cases, rejecting the command would leave an unattended script without any backups.
	case o.keepFor.ambiguity() != "":
		result.Pruning = o.keepFor.ambiguity()
		result.PruningFailed = true
	case o.request.Schedule != "" && !hasPolicy:
		result.Pruning = "the backups and the archive grow without limit, because the schedule has no retention " +
			"policy: specify --keep or --keep-for, or --keep 0 to keep everything"
		result.PruningFailed = true
	default:
		return
	}
	fmt.Fprintln(cmd.OutOrStdout(), result.Pruning)
}

// createFromCluster backs up a running cluster through its client API.
func (o *createOptions) createFromCluster(
	ctx context.Context, r catalog.Repository,
) (_ backup.Created, warnings []string, _ error) {
	config, err := o.client.config()
	if err != nil {
		return backup.Created{}, nil, err
	}

	o.request.Source = &backup.ClusterSource{Config: config, BytesPerSecond: o.bytesPerSecond}
	created, err := backup.Create(ctx, r, o.request)
	return created, nil, err
}

// stoppedSortBytes is the memory budget for sorting the keys of a stopped member.
const stoppedSortBytes = 64 << 20

// openDirectory opens the stopped member's data directory. With --salvage, it prints a line to out for each piece of
// data that is lost.
func (o *createOptions) openDirectory(out io.Writer) (*newcluster.Stopped, error) {
	if !o.salvage {
		return newcluster.OpenStopped(o.dataDir, os.TempDir())
	}

	listsKeys := false
	member, err := newcluster.Salvage(o.dataDir, os.TempDir(), func(loss kv.Loss) {
		listsKeys = listsKeys || loss.Text == ""
		fmt.Fprintln(out, loss)
	})
	if err == nil && listsKeys {
		member.Warnings = append(member.Warnings,
			"save the lines that begin with lost or uncertain, because the backup does not record the key names")
	}
	return member, err
}

// hasLostData reports whether the stopped member had data that cannot be read. Without a salvage, the only warning is
// about a missing log.
func hasLostData(member *newcluster.Stopped) bool {
	if member.Salvage == nil {
		return len(member.Warnings) > 0
	}
	return len(member.Salvage.Lacks) > 0
}

// createFromDirectory backs up the data directory of a stopped member.
func (o *createOptions) createFromDirectory(
	ctx context.Context, r catalog.Repository, out io.Writer,
) (_ backup.Created, warnings []string, _ error) {
	r.Progress.Printf("reading %s", o.dataDir)
	member, err := o.openDirectory(out)
	if err != nil {
		return backup.Created{}, nil, err
	}
	defer member.Close()

	o.partlyFailed = hasLostData(member)
	o.request.Salvage = member.Salvage
	o.request.Source = backup.StoreSource{
		Store:     member.Store,
		Cluster:   member.Identity.Cluster.String(),
		Member:    o.dataDir,
		SortBytes: stoppedSortBytes,
		Scratch:   &extsort.Scratch{FS: vfs.OS(), Dir: os.TempDir()},
		StoppedAt: member.LastWrite,
	}
	created, err := backup.Create(ctx, r, o.request)
	if err != nil && member.Store.Damage() != nil {
		err = fmt.Errorf("%w; %s", err, newcluster.SalvageAdvice("raftsman", o.dataDir))
	}

	if member.Salvage != nil {
		return created, slices.Insert(member.Warnings, 0, created.DescribeSalvage()), err
	}

	name := cmp.Or(member.Identity.Name, "the member")
	warnings = append(member.Warnings, fmt.Sprintf("the backup contains the data that %s had on disk, "+
		"last modified at %s: other members may have later writes", name, formatTime(member.LastWrite)))
	if member.Uncommitted > 0 {
		warnings = append(warnings, fmt.Sprintf("it includes writes that the member had not recorded as committed (%d)",
			member.Uncommitted))
	}
	return created, warnings, err
}
