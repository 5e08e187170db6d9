package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/backup"
)

// newBackupCommand is `raftsman backup`.
func newBackupCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Create, list and verify backups",
		Long: `Create, list and verify backups. ` + "`raftsman restore`" + ` restores them.

A location is the path of a directory, or a URL of the form s3://BUCKET/PREFIX?PARAMETER=VALUE&... with these
parameters:

  endpoint     URL of the server (default https://s3.amazonaws.com)
  region       region of the bucket (default: the server is asked)
  pathStyle    true puts the bucket into the path instead of the host name
  ca           file with the PEM roots of the server
  credentials  directory with the files AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (default: environment
               variables of these names, ~/.aws/credentials, or the identity of the Pod or the machine)
  lockMode     governance or compliance protects new objects with S3 Object Lock
  lockDays     for how many days`,
	}
	cmd.AddCommand(newBackupCreateCommand(), newBackupListCommand(), newBackupVerifyCommand())
	return cmd
}

// createOptions are the flags of `raftsman backup create`.
type createOptions struct {
	client     clientFlags
	repository repositoryFlags
	request    backup.Request
	keep       backup.Keep
	verify     bool
}

func newBackupCreateCommand() *cobra.Command {
	var o createOptions
	cmd := &cobra.Command{
		Use:   "create --to LOCATION",
		Short: "Back up a running cluster",
		Long: `Back up a running cluster: a compressed snapshot from a follower, and then a manifest.

With --schedule, --keep and --keep-for it then deletes older backups of the same cluster and schedule.`,
	}

	o.client.register(cmd)
	o.repository.register(cmd, "to")
	o.repository.registerIdentity(cmd)
	f := cmd.Flags()
	f.StringVar(&o.request.Name, "name", "", "name of the backup (default: the time)")
	f.StringVar(&o.request.RequestID, "request-id", "",
		"any unique text; if a backup with this name and ID exists, the command succeeds with it")
	f.StringArrayVar(&o.repository.keys.Recipients, "recipient", nil,
		"public key of age to which the backup is encrypted; repeat it for several")
	f.Int64Var(&o.request.BytesPerSecond, "bytes-per-second", 2<<20,
		"rate limit before compression; 0 is none, and lets the member work at full speed")
	f.BoolVar(&o.verify, "verify", false,
		"restore the backup into the temporary directory (TMPDIR) and compare it; it counts only if that succeeds")
	f.StringVar(&o.request.Schedule, "schedule", "",
		"name of the series to which the backup belongs; backups without one are never deleted")
	f.IntVar(&o.keep.Count, "keep", 0, "greatest number of backups of --schedule to keep")
	f.DurationVar(&o.keep.MaxAge, "keep-for", 0, "greatest age of the backups of --schedule to keep")
	return asJob(cmd, func(ctx context.Context) (admin.JobResult, error) { return o.run(ctx, cmd) })
}

// minBytesPerSecond is the lowest rate limit that a member accepts for a snapshot.
const minBytesPerSecond = 256 << 10

func (o *createOptions) validate() error {
	if rate := o.request.BytesPerSecond; rate != 0 && rate < minBytesPerSecond {
		return fmt.Errorf("--bytes-per-second is %d: it must be at least %d, or 0", rate, minBytesPerSecond)
	}

	keepsWithoutSchedule := o.keep != backup.Keep{} && o.request.Schedule == ""
	if o.keep.Count < 0 || o.keep.MaxAge < 0 || keepsWithoutSchedule {
		return errors.New("--keep and --keep-for must be positive, and need --schedule")
	}

	encrypted := len(o.repository.keys.Recipients) > 0
	if o.verify && encrypted && o.repository.keys.IdentityFile == "" {
		return errors.New("--verify needs --identity to read an encrypted backup")
	}
	return nil
}

func (o *createOptions) run(ctx context.Context, cmd *cobra.Command) (result admin.JobResult, err error) {
	if err := o.validate(); err != nil {
		return result, err
	}

	r, err := o.repository.open(cmd)
	if err != nil {
		return result, err
	}
	if o.request.Cluster, err = o.client.config(); err != nil {
		return result, err
	}

	o.request.Program = version
	if o.request.Name == "" {
		o.request.Name = time.Now().UTC().Format("20060102150405")
	}
	if o.verify {
		o.request.VerifyIn = os.TempDir()
	}

	m, err := r.Create(ctx, o.request)
	if err != nil {
		return result, err
	}

	fmt.Fprintf(cmd.OutOrStdout(), "backup %s of cluster %s at revision %d: %d bytes in %s\n",
		m.Name, m.ClusterID, m.Revision, m.Bytes, r.Location(m))

	result = admin.JobResult{
		Location:  r.Location(m),
		Revision:  m.Revision,
		ClusterID: m.ClusterID,
		Bytes:     m.Bytes,
		SHA256:    m.SHA256,
		Started:   m.Started,
		Finished:  m.Finished,
		Verified:  m.Verified,
	}

	if o.keep != (backup.Keep{}) {
		const mostNames = 20
		pruned, err := r.Prune(ctx, m, o.keep)
		result.Pruned = pruned.Backups[:min(len(pruned.Backups), mostNames)]
		result.Pruning = pruned.Describe(err) // the backup is complete anyway
		fmt.Fprintln(cmd.OutOrStdout(), result.Pruning)
	}

	return result, nil
}

func newBackupListCommand() *cobra.Command {
	var repository repositoryFlags
	cmd := &cobra.Command{
		Use:   "list --from LOCATION",
		Short: "List the backups and archives at a location",
		Args:  noArguments,
	}

	repository.register(cmd, "from")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		r, err := repository.open(cmd)
		if err != nil {
			return err
		}

		all, err := r.Catalogs(cmd.Context())
		if err == nil && len(all) == 0 {
			fmt.Fprintf(cmd.OutOrStdout(), "%s has no backup: check the location\n", r.Store)
		}

		out := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		for _, c := range all {
			fmt.Fprintf(out, "%s\n  NAME\tSTARTED\tREVISION\tBYTES\tENCRYPTED\tVERIFIED\tSCHEDULE\n", c)
			for _, m := range c.Backups {
				fmt.Fprintf(out, "  %s\t%s\t%d\t%d\t%v\t%v\t%s\n", m.Name, m.Started.Format(time.RFC3339), m.Revision,
					m.Bytes, len(m.Recipients) > 0, m.Verified, m.Schedule)
			}
		}

		return errors.Join(err, out.Flush())
	}

	return cmd
}

func newBackupVerifyCommand() *cobra.Command {
	var repository repositoryFlags
	var cluster, name string
	cmd := &cobra.Command{
		Use:   "verify --from LOCATION",
		Short: "Restore a backup into the temporary directory (TMPDIR), and compare its checksums",
	}
	repository.register(cmd, "from")
	repository.registerIdentity(cmd)
	cmd.Flags().StringVar(&name, "backup", "", "name of the backup (default: the newest one)")
	cmd.Flags().StringVar(&cluster, "from-cluster", "", "ID of the cluster, if the location has backups of several")

	return asJob(cmd, func(ctx context.Context) (result admin.JobResult, err error) {
		r, err := repository.open(cmd)
		if err != nil {
			return result, err
		}

		m, err := r.Find(ctx, cluster, name)
		if err != nil {
			return result, err
		}
		if err := r.Verify(ctx, m, os.TempDir()); err != nil {
			return result, err
		}

		fmt.Fprintf(cmd.OutOrStdout(),
			"backup %s of cluster %s restores to revision %d, with the checksum of the member\n",
			m.Name, m.ClusterID, m.Revision)
		return admin.JobResult{Location: r.Location(m), Revision: m.Revision, Verified: true}, nil
	})
}
