// Package secrets reads and writes the Secrets of a RaftCluster for package authority, creates the key that signs its
// backups, and holds the operator's own certificates. It reads the contents of Secrets only by name, through package
// readcache. Its errors are part of the observation: they never stop a reconcile.
package secrets

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/authority"
	"raftsman.dev/controllers/cluster/plan"
	"raftsman.dev/controllers/readcache"
	"raftsman.dev/controllers/resource"
)

// timeout bounds Load and Sync, so that a slow admission webhook or key management service does not block the
// reconcile.
const timeout = 15 * time.Second

// errForeign means that a Secret of another owner has a name that the operator needs.
var errForeign = errors.New("exists but does not belong to this RaftCluster")

// foreign returns the error for such a Secret. named is what its name comes from.
func foreign(name, named string) error {
	return fmt.Errorf("a Secret %s %w: delete it, or choose another name for %s", name, errForeign, named)
}

// Store gives access to the Secrets of RaftClusters. It is safe for concurrent use.
type Store struct {
	// Objects writes objects. Live reads from the API server, never from a cache.
	Objects client.Writer
	Live    client.Reader
	// Cache saves the reads of unchanged objects. It may be nil.
	Cache *readcache.Cache
	// Namespace is the operator's own, which holds the CAs.
	Namespace string
	// Metadata is added to the CAs and to ClusterTrustBundles. The metadata of a RaftCluster is not: other
	// controllers act on labels and annotations, and its owner has no rights outside its namespace.
	Metadata api.Metadata
	// Signer says that the operator signs Pod certificates. spec.access then needs a ClusterTrustBundle instead of
	// Secrets.
	Signer bool

	http httpClients
}

// Set is the Secrets of one RaftCluster during one reconcile.
type Set struct {
	// HTTP sends requests to the members, as the operator of this cluster.
	HTTP *http.Client

	// session performs all reads and writes of the Secrets. It writes nothing after an outdated read.
	session *readcache.Session
	store   *Store
	cluster *api.RaftCluster
	clients map[string]pki.Leaf
	// keyNames has an entry for each of the clients whose name the spec chooses.
	keyNames map[string]authority.KeyNames
	bundle   trustBundle
	// found are the existing Secrets with names that the operator uses, of any owner. own are those that the user
	// provides.
	found map[string]*corev1.Secret
	own   map[string]authority.Data
	// caSecret is the Secret that stores state. Each is nil if there is none.
	caSecret *corev1.Secret
	state    *authority.State
	// err is why the Secrets could not be read. Nothing is written then.
	err error
}

// Load reads the Secrets of a RaftCluster. If that fails, the operator connects to the members with the CAs that it
// has read before.
func (s *Store) Load(ctx context.Context, c *api.RaftCluster) *Set {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	set := &Set{store: s, cluster: c, found: map[string]*corev1.Secret{}, own: map[string]authority.Data{}}
	set.session = s.Cache.Session(s.Live, s.Objects)
	set.clients = map[string]pki.Leaf{
		resource.ClientSecretName(c.Name): userLeaf(api.RootUser),
		c.Name + "-metrics":               userLeaf("raftsman-metrics"),
	}
	set.keyNames = map[string]authority.KeyNames{}
	set.addChosenClients()
	set.addAccessClients()

	// The copies are read before the state. If another operator publishes a newer state, their resource versions then
	// keep this one from publishing an older state after it.
	copiesErr := set.read(ctx, append(slices.Sorted(maps.Keys(set.clients)), resource.MemberSecretName(c.Name)))
	set.bundle = set.readTrustBundle(ctx)
	caErr := set.readCAs(ctx)
	unwantedErr := set.read(ctx, set.unwanted())
	set.addAccessClients() // now those that a signer keeps
	set.readOwn(ctx)

	var err error
	set.HTTP, err = s.http.client(c, set.state, time.Now())
	set.err = errors.Join(copiesErr, caErr, unwantedErr, err)
	return set
}

// Confirm returns a conflict if a Secret was outdated in the cache, or the error of reading it again.
func (s *Set) Confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return s.session.Confirm(ctx)
}

// IsMissing reports whether a Secret in the cluster's namespace is known not to exist.
func (s *Set) IsMissing(ctx context.Context, name string) bool {
	secret, err := get(ctx, s.session, s.cluster.Namespace, name)
	return secret == nil && err == nil
}

func (s *Set) read(ctx context.Context, names []string) (err error) {
	for _, name := range names {
		if s.found[name], err = get(ctx, s.session, s.cluster.Namespace, name); err != nil {
			return err
		}
	}
	return nil
}

// readOwn reads the user's Secrets that the spec names. Package authority reports those that are missing.
func (s *Set) readOwn(ctx context.Context) {
	for _, name := range authority.OwnSecretNames(s.cluster) {
		if secret, _ := get(ctx, s.session, s.cluster.Namespace, name); secret != nil {
			s.own[name] = secret.Data
		}
	}
}

// readCAs reads the state. The state of a deleted RaftCluster of the same name counts only if its members' Secret was
// kept, as by kubectl delete --cascade=orphan. Otherwise the old cluster's certificates would give access to the new
// one. Labels do not prove that it was kept: the next owner of the namespace could set them, and would receive the keys
// of the previous one.
func (s *Set) readCAs(ctx context.Context) (err error) {
	s.caSecret, err = getCASecret(ctx, s.session, s.store.Namespace, client.ObjectKeyFromObject(s.cluster))
	if s.caSecret == nil {
		return err
	}

	state, member := authority.Decode(s.caSecret.Data), s.memberSecret()
	kept := state != nil && member != nil && bytes.Equal(member.Data[pki.FileMemberKey], state.Member.Key)
	if kept || s.caSecret.Labels[labelUID] == string(s.cluster.UID) {
		s.state = state
	}
	return nil
}

// unwanted returns the names of the client Secrets that are to be deleted.
func (s *Set) unwanted() (names []string) {
	if s.state != nil {
		for _, name := range slices.Sorted(maps.Keys(s.state.Clients)) {
			if _, wanted := s.clients[name]; !wanted {
				names = append(names, name)
			}
		}
	}
	return names
}

func (s *Set) memberSecret() *corev1.Secret {
	return s.owned(resource.MemberSecretName(s.cluster.Name))
}

// owned returns the Secret with a name if it belongs to this RaftCluster; otherwise nil.
func (s *Set) owned(name string) *corev1.Secret {
	if secret := s.found[name]; secret != nil && resource.BelongsTo(s.cluster, secret) {
		return secret
	}
	return nil
}

// input returns the input of package authority, including the writes so far.
func (s *Set) input(seen plan.Observation, now time.Time) authority.Input {
	in := authority.Input{
		Cluster:             s.cluster,
		Seen:                seen,
		Hosts:               resource.Hosts(s.cluster),
		Clients:             s.clients,
		Published:           map[string]authority.Data{},
		Own:                 s.own,
		Now:                 now,
		TrustBundleOutdated: s.trustBundleOutdated(),
	}
	for name := range s.found {
		secret := s.owned(name)
		if secret == nil {
			continue
		}
		if secret == s.memberSecret() {
			in.Directory = secret.Data
		} else {
			in.Published[name] = originalData(secret)
		}
	}
	return in
}

// get returns a Secret; nil if it does not exist.
func get(ctx context.Context, from client.Reader, namespace, name string) (*corev1.Secret, error) {
	secret := &corev1.Secret{}
	err := from.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, secret)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read Secret %s/%s: %w", namespace, name, err)
	}
	return secret, nil
}
