package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/config"
	"raftsman.dev/node/progress"
	"raftsman.dev/node/raft"
)

// This file defines the flag types and the groups of flags that several commands share.

// idFlag is a flag value that holds a member ID or a cluster ID.
type idFlag[ID raft.MemberID | raft.ClusterID] struct{ id ID }

func (f *idFlag[ID]) Set(text string) error {
	id, err := strconv.ParseUint(text, 16, 64)
	f.id = ID(id)
	if err != nil || len(text) != 16 || id == 0 {
		return errors.New("specify the ID as 16 hex digits")
	}
	return nil
}

func (f *idFlag[ID]) String() string {
	if f.id == 0 {
		return ""
	}
	return fmt.Sprintf("%016x", uint64(f.id))
}

func (*idFlag[ID]) Type() string { return "ID" }

// urlsFlag is a flag value that holds comma-separated URLs. As in etcd, repeating the flag replaces the earlier value.
type urlsFlag []config.URL

func (f *urlsFlag) Set(text string) (err error) {
	if text == "" { // the default
		*f = nil
		return nil
	}

	*f, err = config.ParseListenURLs(text)
	return err
}

func (f *urlsFlag) String() string {
	var all []string
	for _, u := range *f {
		all = append(all, u.String())
	}
	return strings.Join(all, ",")
}

func (*urlsFlag) Type() string { return "URLs" }

// allowListFlag is a flag value that holds a comma-separated allow list. As in etcd, repeating the flag replaces the
// earlier value.
type allowListFlag []string

// Set rejects a list of empty names, which would allow everything. Unset variables in a template could produce one.
// checkEmptyFlags handles an empty text.
func (f *allowListFlag) Set(text string) error {
	*f = config.SplitList(text)
	if len(*f) == 0 && text != "" {
		return errors.New("list the allowed names, or remove the flag")
	}
	return nil
}

func (f *allowListFlag) String() string { return strings.Join(*f, ",") }

func (*allowListFlag) Type() string { return "names" }

// peerURLFlag is the value of --initial-advertise-peer-urls.
type peerURLFlag struct {
	address *string // receives host:port
	tls     bool
}

// registerPeerURL adds --initial-advertise-peer-urls to a command that writes a data directory. The directory stores
// only the address, so the URL's scheme has no effect.
func registerPeerURL(cmd *cobra.Command, address *string) {
	cmd.Flags().Var(&peerURLFlag{address: address}, "initial-advertise-peer-urls",
		"peer URL that this member advertises to the other members")
}

func (f *peerURLFlag) Set(text string) error {
	if text == "" { // the default
		*f.address = ""
		return nil
	}

	urls, err := config.ParseURLs(text)
	if err != nil {
		return err
	}
	if len(urls) > 1 {
		return errors.New("a member has one peer address: specify only the URL that all other members reach")
	}

	*f.address = urls[0].Address
	f.tls = urls[0].TLS
	return nil
}

func (f *peerURLFlag) url() config.URL { return config.URL{Address: *f.address, TLS: f.tls} }

func (f *peerURLFlag) String() string {
	if *f.address == "" {
		return ""
	}
	return f.url().String()
}

func (*peerURLFlag) Type() string { return "URL" }

// millisecondsFlag is a flag value that holds a duration. As in etcd, a number without a unit is in milliseconds.
type millisecondsFlag time.Duration

func (f *millisecondsFlag) Set(text string) error {
	if _, err := strconv.ParseUint(text, 10, 64); err == nil {
		text += "ms"
	}

	d, err := input.ParseDuration(text)
	if err != nil || d <= 0 {
		return errors.New("specify a positive number of milliseconds, such as 1000, or a duration, such as 1s")
	}
	*f = millisecondsFlag(d)
	return nil
}

func (f *millisecondsFlag) String() string { return fmt.Sprint(time.Duration(*f).Milliseconds()) }

func (*millisecondsFlag) Type() string { return "ms" }

// targetFlags holds the flags that describe the first member of a new cluster.
type targetFlags struct{ newcluster.Target }

func (t *targetFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&t.DataDir, "data-dir", "", "data directory for the member; must be empty or not exist")
	f.StringVar(&t.Name, "name", "", "name of the member")
	input.Verbatim(f, "name") // as for `raftsman node`, which must start with the same name
	registerPeerURL(cmd, &t.PeerAddress)

	for _, name := range []string{"initial-cluster", "initial-cluster-token"} {
		addEtcdFlag(f, name, "run this command for one member only, and start the others with empty data directories",
			never)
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
