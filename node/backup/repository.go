package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"raftsman.dev/node/backup/objectstore"
)

// The directories of a cluster.
const (
	manifestDir = "backups"
	dataDir     = "data"
	archiveDir  = "archive"
)

// layoutVersion is the version of manifests and of what they refer to.
const layoutVersion = 1

// maxManifestBytes bounds the size of a manifest that is read.
const maxManifestBytes = 1 << 20

var (
	clusterPattern = regexp.MustCompile(`^[0-9a-f]{16}$`)
	namePattern    = regexp.MustCompile(`^[a-zA-Z0-9][-._a-zA-Z0-9]{0,127}$`)
)

// Manifest describes a backup.
type Manifest struct {
	Version   int    `json:"version"`
	ClusterID string `json:"clusterID"`
	Name      string `json:"name"`
	// RequestID tells a repeated attempt from another backup of the same name.
	RequestID string `json:"requestID,omitempty"`
	// Schedule is the schedule that may prune the backup, or AnySchedule. A backup without one is never pruned.
	Schedule string `json:"schedule,omitempty"`
	// Member is the endpoint that has sent the snapshot, and Program the version that has stored it.
	Member  string `json:"member"`
	Program string `json:"program"`
	// Revision is that of the snapshot. It has all writes that were acknowledged before Started.
	Revision int64     `json:"revision"`
	Started  time.Time `json:"started"`
	Finished time.Time `json:"finished"`
	// Data is the name of the object in the directory data. Bytes and SHA256 are those of the object.
	Data   string `json:"data"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
	// SnapshotBytes is the size before compression. KeysSum is the member's etcdfile.KeysSum.
	SnapshotBytes int64  `json:"snapshotBytes"`
	KeysSum       string `json:"keysSum"`
	// Recipients are the public keys to which the data is encrypted.
	Recipients []string `json:"recipients,omitempty"`
	// Verified says that the backup was restored and compared before the manifest was written.
	Verified bool `json:"verified,omitempty"`

	// stored is when the manifest was written, by the clock of the store.
	stored time.Time
}

// AnySchedule is the Manifest.Schedule of a backup that was made for the archive. Every schedule prunes it, but does
// not count it.
const AnySchedule = "*"

func manifestPath(cluster, name string) string { return path.Join(cluster, manifestDir, name+".json") }

func (m Manifest) dataPath() string { return path.Join(m.ClusterID, dataDir, m.Data) }

// Repository is a location with backups and archives.
type Repository struct {
	Store objectstore.Store
	Keys  Keys
	// Progress receives a line about each step, and every few seconds during a long one.
	Progress io.Writer
}

// Location returns where the snapshot of a backup is stored.
func (r Repository) Location(m Manifest) string { return r.Store.String() + "/" + m.dataPath() }

func (r Repository) printf(format string, args ...any) {
	if r.Progress != nil {
		fmt.Fprintf(r.Progress, format+"\n", args...)
	}
}

// Clusters returns the IDs of the clusters that have a directory. Errors are those of the store.
func (r Repository) Clusters(ctx context.Context) ([]string, error) {
	all, err := r.Store.List(ctx, "")
	if err != nil {
		return nil, err
	}

	var ids []string
	for _, o := range all {
		if o.IsDir && clusterPattern.MatchString(o.Name) {
			ids = append(ids, o.Name)
		}
	}
	return ids, nil
}

// errDamagedManifest matches the error for a manifest that cannot be decoded.
var errDamagedManifest = errors.New("the manifest is damaged, or of a newer version of Raftsman: use another backup")

// Backups returns the backups of a cluster, sorted by revision and then by age. It skips damaged manifests, and reports
// them to Progress: one of them must not prevent the use of all others. Errors are those of the store.
func (r Repository) Backups(ctx context.Context, cluster string) ([]Manifest, error) {
	all, _, err := r.manifests(ctx, cluster)
	return all, err
}

// manifests is Backups. It also returns the damaged manifests.
func (r Repository) manifests(
	ctx context.Context, cluster string,
) (all []Manifest, damaged []objectstore.Object, err error) {
	objects, err := r.Store.List(ctx, path.Join(cluster, manifestDir))
	if err != nil {
		return nil, nil, err
	}

	for _, o := range objects {
		name, isManifest := strings.CutSuffix(o.Name, ".json")
		if !isManifest {
			continue
		}

		m, err := r.manifest(ctx, cluster, name)
		switch {
		case errors.Is(err, objectstore.ErrNotFound):
			// It was pruned after the listing.
		case errors.Is(err, errDamagedManifest):
			r.printf("skipping %v", err)
			damaged = append(damaged, o)
		case err != nil:
			return nil, nil, err
		default:
			m.stored = o.Modified
			all = append(all, m)
		}
	}

	slices.SortStableFunc(all, func(a, b Manifest) int {
		return cmp.Or(cmp.Compare(a.Revision, b.Revision), a.stored.Compare(b.stored))
	})
	return all, damaged, nil
}

// manifest reads one manifest. The error matches objectstore.ErrNotFound or errDamagedManifest, unless the store fails.
func (r Repository) manifest(ctx context.Context, cluster, name string) (Manifest, error) {
	object := manifestPath(cluster, name)
	in, err := r.Store.Get(ctx, object)
	if err != nil {
		return Manifest{}, err
	}
	defer in.Close()

	m, err := decodeManifest(in, cluster, name)
	if err != nil {
		return Manifest{}, fmt.Errorf("%s/%s: %w", r.Store, object, err)
	}
	return m, nil
}

// decodeManifest decodes the manifest that is stored for a cluster under a name.
func decodeManifest(in io.Reader, cluster, name string) (Manifest, error) {
	text, err := io.ReadAll(io.LimitReader(in, maxManifestBytes))
	if err != nil {
		return Manifest{}, err
	}
	var m Manifest
	if err := json.Unmarshal(text, &m); err != nil {
		return Manifest{}, errDamagedManifest
	}

	inPlace := m.ClusterID == cluster && m.Name == name
	complete := m.Revision >= 1 && m.SHA256 != ""
	dataIsName := m.Data == path.Base(m.Data) // a path could lead to any object
	if m.Version != layoutVersion || !inPlace || !complete || !dataIsName {
		return Manifest{}, errDamagedManifest
	}
	return m, nil
}

// progressInterval is the time between two lines about the same step.
const progressInterval = 5 * time.Second

// meter reports the progress of a long step.
type meter struct {
	r           Repository
	verb        string
	done, total int64 // bytes
	printed     time.Time
}

func (r Repository) meter(verb string, total int64) *meter {
	return &meter{r: r, verb: verb, total: total, printed: time.Now()}
}

// Write counts bytes.
func (m *meter) Write(p []byte) (int, error) {
	m.add(len(p))
	return len(p), nil
}

func (m *meter) add(bytes int) {
	m.done += int64(bytes)
	if time.Since(m.printed) > progressInterval {
		m.printed = time.Now()
		m.r.printf("%s %d of about %d MiB", m.verb, m.done>>20, max(m.total, m.done)>>20)
	}
}
