// Package secrets reads and writes the Secrets of a RaftCluster. It supplies the input for package authority and stores
// the results, creates the backup signing key, and holds the operator's own client certificates. Errors are reported as
// part of the observation, and never stop a reconcile.
//
// The state (CAs, certificates and password hashes) is stored in one Secret in the operator's namespace, the CA Secret.
// The members' Secret and the client Secrets, in the cluster's namespace, are copies of parts of the state. Each kind
// is read from a different source:
//
//	Secret           source        reason
//	CA Secret        API server    an outdated cache must not bring back an old CA or password
//	copies           cache         cheaper; if they differ from the state, they are read again from the API server
//	user-provided    API server    they have no label by which a cache could select them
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
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// timeout limits the duration of Load and Sync, so that a slow admission webhook or key management service does not
// block the reconcile.
const timeout = 15 * time.Second

// errForeign means that the operator needs a Secret name that is taken by a Secret with another owner.
var errForeign = errors.New("exists but does not belong to this RaftCluster")

// foreignSecretError returns an errForeign for the named Secret. named describes what the user can rename to avoid the
// collision.
func foreignSecretError(name, named string) error {
	return fmt.Errorf("a Secret %s %w: choose another name for %s", name, errForeign, named)
}

// Store gives access to the Secrets of RaftClusters. It is safe for concurrent use.
type Store struct {
	// Objects reads from the cache and performs all writes. Live reads from the API server.
	Objects client.Client
	Live    client.Reader
	// Namespace is the operator's namespace, which holds the CA Secrets.
	Namespace string
	// Metadata is added to the CA Secrets and ClusterTrustBundles. A RaftCluster's spec.commonMetadata is not added to
	// them, because other controllers act on labels and annotations, and the RaftCluster's owner has no rights outside
	// its namespace.
	Metadata api.Metadata
	// Signer is true if the operator signs Pod certificates. The ServiceAccounts in spec.access then need a
	// ClusterTrustBundle instead of Secrets.
	Signer bool

	http httpClients
}

// Set holds the Secrets of one RaftCluster during one reconcile.
type Set struct {
	// HTTP sends requests to the members, authenticated as the operator of this cluster.
	HTTP *http.Client

	store   *Store
	cluster *api.RaftCluster
	// clients holds the client certificates that should exist, by Secret name.
	clients map[string]pki.Leaf
	// keyNames holds the data keys of each client Secret whose name is specified in the spec.
	keyNames map[string]authority.KeyNames
	bundle   trustBundle
	// found holds the Secret, of any owner, for each name that the operator uses. The value is nil if the Secret does
	// not exist. userSecrets holds the data of the user-provided Secrets.
	found       map[string]*corev1.Secret
	userSecrets map[string]authority.Data
	// unreadable holds the error for each user-provided Secret that could not be read.
	unreadable map[string]error
	// caSecret is the Secret that stores state. Either may be nil.
	caSecret *corev1.Secret
	state    *authority.State
	pending  pendingImport
	// err is the error from reading the Secrets. If it is set, nothing is written.
	err error
}

// Load reads the Secrets of cluster c. If that fails, Set.HTTP still connects to the members with the CAs that were
// read earlier.
func (s *Store) Load(ctx context.Context, c *api.RaftCluster) *Set {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	set := s.readState(ctx, c, s.Objects)
	if !set.copiesMatchState() {
		// Either a copy needs to be written, or the cache is behind, or a Secret lacks the label that the cache
		// selects. Read from the API server to find out.
		set = s.readState(ctx, c, s.Live)
	}
	set.readUserSecrets(ctx)
	set.err = errors.Join(set.err, set.readImport(ctx))

	var err error
	set.HTTP, err = s.http.client(c, set.state, time.Now())
	set.err = errors.Join(set.err, err)
	return set
}

// readState reads the state from the API server, and its copies from the given reader.
func (s *Store) readState(ctx context.Context, c *api.RaftCluster, copies client.Reader) *Set {
	set := &Set{
		store:       s,
		cluster:     c,
		found:       map[string]*corev1.Secret{},
		userSecrets: map[string]authority.Data{},
	}
	set.clients = map[string]pki.Leaf{
		resource.ClientSecretName(c.Name): userLeaf(api.RootUser),
		c.Name + "-metrics":               userLeaf("raftsman-metrics"),
	}
	set.keyNames = map[string]authority.KeyNames{}
	set.addChosenClients()
	set.addAccessClients()

	// Read the copies before the state. If another operator publishes a newer state in the meantime, the copies'
	// resource versions are outdated, which keeps this operator from overwriting them with an older state.
	names := append(slices.Sorted(maps.Keys(set.clients)), resource.MemberSecretName(c.Name))
	copiesErr := set.read(ctx, copies, names)
	set.bundle = set.readTrustBundle(ctx, copies)
	caErr := set.readCAs(ctx)
	unwantedErr := set.read(ctx, s.Live, set.unwanted())

	// If the operator signs Pod certificates, a ServiceAccount gets a client Secret only if it already has one. That
	// is known only now that the Secrets have been read.
	set.addAccessClients()

	set.err = errors.Join(copiesErr, caErr, unwantedErr)
	return set
}

// copiesMatchState reports whether the stored state belongs to this RaftCluster, and every copy exists and matches the
// state.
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

// IsMissing reports whether the API server confirms that the named Secret does not exist in the cluster's namespace.
func (s *Set) IsMissing(ctx context.Context, name string) bool {
	secret, err := get(ctx, s.store.Live, s.cluster.Namespace, name)
	return secret == nil && err == nil
}

// read reads the named Secrets into s.found.
func (s *Set) read(ctx context.Context, from client.Reader, names []string) (err error) {
	for _, name := range names {
		if s.found[name], err = get(ctx, from, s.cluster.Namespace, name); err != nil {
			return err
		}
	}
	return nil
}

// readUserSecrets reads the user-provided Secrets that the spec refers to. Package authority reports missing Secrets.
func (s *Set) readUserSecrets(ctx context.Context) {
	s.unreadable = map[string]error{}
	for _, name := range authority.UserSecretNames(s.cluster) {
		secret, err := get(ctx, s.store.Live, s.cluster.Namespace, name)
		if secret != nil {
			s.userSecrets[name] = secret.Data
		}
		s.unreadable[name] = err
	}
}

// readCAs reads the state from the CA Secret.
//
// The state may have been left by a deleted RaftCluster of the same name, in which case the CA Secret's UID label
// differs. Reusing that state would give the old cluster's certificates access to the new cluster. It is therefore used
// only if the members' Secret was kept too, for example by kubectl delete --cascade=orphan.
//
// The members' Secret counts as kept if it holds the private key from the state. Its labels are no proof, because the
// next owner of the namespace could set them, and would then receive the previous owner's keys.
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

// unwanted returns the names of the client Secrets that are in the state but no longer in the spec, and must be
// deleted.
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

// owned returns the named Secret if it exists and belongs to this RaftCluster, and nil otherwise.
func (s *Set) owned(name string) *corev1.Secret {
	if secret := s.found[name]; secret != nil && resource.BelongsTo(s.cluster, secret) {
		return secret
	}
	return nil
}

// input builds the input for package authority. It reflects the writes that the Set has made so far.
func (s *Set) input(seen model.Observation, now time.Time) authority.Input {
	in := authority.Input{
		Cluster:             s.cluster,
		Seen:                seen,
		Hosts:               resource.Hosts(s.cluster),
		Clients:             s.clients,
		Published:           map[string]authority.Data{},
		UserSecrets:         s.userSecrets,
		Unreadable:          s.unreadable,
		Import:              s.pending.Import,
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

// get returns the named Secret, or nil if it does not exist.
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
