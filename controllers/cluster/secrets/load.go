// Package secrets reads and writes the Secrets of a RaftCluster for package authority, creates the key that signs its
// backups, and holds the operator's own certificates. Its errors are part of the observation: they never stop a
// reconcile.
//
// The state (CAs, certificates and hashes of passwords) is one Secret in the operator's namespace. It is always read
// from the API server, so an outdated cache cannot bring back an old CA or password. The user's Secrets are read there
// too, because they have no label by which a cache could select them. The copies of the state in the cluster's
// namespace come from the cache while they match the state.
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
	// Objects reads from the cache, and writes. Live reads from the API server.
	Objects client.Client
	Live    client.Reader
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
	// unreadable says for some of the user's Secrets why they could not be read.
	unreadable map[string]error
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

	set := s.readState(ctx, c, s.Objects)
	if !set.copiesMatchState() {
		// A copy needs a write, or the cache is behind, or a Secret lacks the label. Only the API server can say which.
		set = s.readState(ctx, c, s.Live)
	}
	set.readOwn(ctx)

	var err error
	set.HTTP, err = s.http.client(c, set.state, time.Now())
	set.err = errors.Join(set.err, err)
	return set
}

// readState reads the state from the API server, and its copies from the given reader.
func (s *Store) readState(ctx context.Context, c *api.RaftCluster, copies client.Reader) *Set {
	set := &Set{store: s, cluster: c, found: map[string]*corev1.Secret{}, own: map[string]authority.Data{}}
	set.clients = map[string]pki.Leaf{
		resource.ClientSecretName(c.Name): userLeaf(api.RootUser),
		c.Name + "-metrics":               userLeaf("raftsman-metrics"),
	}
	set.keyNames = map[string]authority.KeyNames{}
	set.addChosenClients()
	set.addAccessClients()

	// The copies are read before the state. If another operator publishes a newer state, their resource versions then
	// keep this operator from publishing an older state after it.
	names := append(slices.Sorted(maps.Keys(set.clients)), resource.MemberSecretName(c.Name))
	copiesErr := set.read(ctx, copies, names)
	set.bundle = set.readTrustBundle(ctx, copies)
	caErr := set.readCAs(ctx)
	unwantedErr := set.read(ctx, s.Live, set.unwanted())
	set.addAccessClients() // now those that a signer keeps

	set.err = errors.Join(copiesErr, caErr, unwantedErr)
	return set
}

// copiesMatchState reports whether this RaftCluster has a state of its own, and every copy exists and has its contents.
func (s *Set) copiesMatchState() bool {
	if s.err != nil || s.state == nil || s.caSecret.Labels[labelUID] != string(s.cluster.UID) {
		return false
	}

	for name := range s.found {
		if s.owned(name) == nil {
			return false
		}
	}
	return len(s.damaged()) == 0 && !s.trustBundleOutdated()
}

// IsMissing reports whether a Secret in the cluster's namespace is known not to exist.
func (s *Set) IsMissing(ctx context.Context, name string) bool {
	secret, err := get(ctx, s.store.Live, s.cluster.Namespace, name)
	return secret == nil && err == nil
}

func (s *Set) read(ctx context.Context, from client.Reader, names []string) (err error) {
	for _, name := range names {
		if s.found[name], err = get(ctx, from, s.cluster.Namespace, name); err != nil {
			return err
		}
	}
	return nil
}

// readOwn reads the user's Secrets that the spec names. Package authority reports those that are missing.
func (s *Set) readOwn(ctx context.Context) {
	s.unreadable = map[string]error{}
	for _, name := range authority.OwnSecretNames(s.cluster) {
		secret, err := get(ctx, s.store.Live, s.cluster.Namespace, name)
		if secret != nil {
			s.own[name] = secret.Data
		}
		s.unreadable[name] = err
	}
}

// readCAs reads the state. The state of a deleted RaftCluster of the same name counts only if its members' Secret was
// kept, as by kubectl delete --cascade=orphan. Otherwise the old cluster's certificates would give access to the new
// cluster. Labels do not prove that it was kept: the next owner of the namespace could set them, and would receive the
// keys of the previous owner.
func (s *Set) readCAs(ctx context.Context) (err error) {
	s.caSecret, err = getCASecret(ctx, s.store.Live, s.store.Namespace, client.ObjectKeyFromObject(s.cluster))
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
		Unreadable:          s.unreadable,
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
