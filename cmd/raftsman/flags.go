package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/settings"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/progress"
	"raftsman.dev/node/raft"
)

// This file defines the flag types and the groups of flags that several commands share.

// idFlag is a flag value that holds a member ID or a cluster ID.
type idFlag[ID raft.MemberID | raft.ClusterID] struct{ id ID }

func (f *idFlag[ID]) Set(text string) error {
	id, err := input.ParseID(text)
	f.id = ID(id)
	return err
}

func (f *idFlag[ID]) String() string {
	if f.id == 0 {
		return ""
	}
	return fmt.Sprintf("%016x", uint64(f.id))
}

func (*idFlag[ID]) Type() string { return "ID" }

// registerPeerURL adds --initial-advertise-peer-urls to a command that writes a data directory. The directory stores
// only the address, so the URL's scheme has no effect.
func registerPeerURL(cmd *cobra.Command, address *string) {
	cmd.Flags().Var(settings.PeerAddress(address), "initial-advertise-peer-urls",
		"peer URL that this member advertises to the other members")
}

// targetFlags holds the flags that describe the first member of a new cluster.
type targetFlags struct{ newcluster.Target }

func (t *targetFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&t.DataDir, "data-dir", "", "data directory for the member; must be empty or not exist")
	f.StringVar(&t.Name, "name", "", "name of the member")
	input.Verbatim(f, "name") // as for `raftsman node`, which must start with the same name
	registerPeerURL(cmd, &t.PeerAddress)

	for _, name := range []string{"initial-cluster", "initial-cluster-token"} {
		settings.AddRejected(f, name,
			"run this command for one member only, and start the others with empty data directories")
	}
}

func (t *targetFlags) check() error {
	if t.DataDir == "" || t.Name == "" || t.PeerAddress == "" {
		return errors.New("--data-dir, --name and --initial-advertise-peer-urls are required: " +
			"set them to the values with which the member will start")
	}
	return nil
}

// repositoryFlags holds the flags that specify a backup location and its encryption and signing keys.
type repositoryFlags struct {
	location string
	keys     format.Keys
	// signingKey and publicKeys are file paths.
	signingKey, publicKeys string
}

func (r *repositoryFlags) register(cmd *cobra.Command, name string) {
	cmd.Flags().StringVar(&r.location, name, "",
		"backup location: a directory, s3://BUCKET/PREFIX or azblob://CONTAINER/PREFIX; see raftsman backup --help")
	_ = cmd.MarkFlagRequired(name) // fails only for an unknown flag
}

func (r *repositoryFlags) registerIdentity(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.keys.IdentityFile, "identity", "",
		"file containing age private keys for decrypting backups")
}

func (r *repositoryFlags) registerPublicKey(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.publicKeys, "public-key", "",
		"file containing one or more public keys, or the signing key itself; "+
			"only backups and deltas with a matching signature are used")
}

func (r *repositoryFlags) open(cmd *cobra.Command) (catalog.Repository, error) {
	if r.keys.IdentityFile != "" {
		if _, err := os.Stat(r.keys.IdentityFile); err != nil {
			return catalog.Repository{}, fmt.Errorf("--identity must be a file that contains age private keys: %w", err)
		}
	}

	if err := errors.Join(r.keys.ReadSigningKey(r.signingKey), r.keys.ReadPublicKeys(r.publicKeys)); err != nil {
		return catalog.Repository{}, err
	}

	store, err := objectstore.Open(r.location)
	return catalog.Repository{Store: store, Keys: r.keys, Progress: progress.New(cmd.ErrOrStderr())}, err
}

// registerPoint adds the flags that select a cluster, a branch and a backup.
func registerPoint(cmd *cobra.Command, p *catalog.Point) {
	f := cmd.Flags()
	f.StringVar(&p.Cluster, "from-cluster", "",
		"cluster ID, if the location contains several clusters; "+
			"includes clusters that were restored or recovered from that cluster")
	f.StringVar(&p.Branch, "branch", "", "ID of a single branch, as shown by raftsman backup list")
	f.StringVar(&p.Backup, "backup", "",
		"name of a backup; if used alone, selects that backup without replaying the archive")
}

// bumpFlag is the value of --bump-revision, the amount by which a new cluster's revision is raised.
type bumpFlag struct{ bump *newcluster.Bump }

// registerBump adds --bump-revision, and sets bump to its default. whenZero completes the help text by stating when a
// value of 0 is safe.
func registerBump(cmd *cobra.Command, bump *newcluster.Bump, whenZero string) {
	*bump = newcluster.BumpByClock
	cmd.Flags().Var(bumpFlag{bump}, "bump-revision",
		"amount to add to the revision; auto exceeds the revisions of all earlier clusters; use 0 only if "+whenZero)
}

func (f bumpFlag) Set(text string) error {
	if text == "auto" {
		*f.bump = newcluster.BumpByClock
		return nil
	}

	number, err := strconv.ParseInt(text, 10, 64)
	if err != nil || number < 0 || number > newcluster.MaxRevision {
		return fmt.Errorf("it must be auto, or between 0 and %d", int64(newcluster.MaxRevision))
	}
	*f.bump = newcluster.Bump(number)
	return nil
}

func (f bumpFlag) String() string {
	if *f.bump == newcluster.BumpByClock {
		return "auto"
	}
	return fmt.Sprint(int64(*f.bump))
}

func (bumpFlag) Type() string { return "number" }
