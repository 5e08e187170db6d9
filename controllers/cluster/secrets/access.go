package secrets

import (
	"context"
	"fmt"

	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/authority"
	"raftsman.dev/controllers/resource"
)

// addChosenClients adds the Secrets whose names the spec chooses. The CRD keeps these names apart from each other, and
// from the operator's other Secrets.
func (s *Set) addChosenClients() {
	if name := string(s.cluster.Spec.TLS.SharedCASecretName); name != "" {
		s.clients[name] = userLeaf(api.RootUser)
		s.keyNames[name] = authority.SharedCAKeys()
	}

	for _, e := range s.cluster.AccessEntries() {
		if e.Certificate != nil {
			name := string(e.Certificate.SecretName)
			s.clients[name] = leafOf(e)
			s.keyNames[name] = authority.ChosenKeys(e.Certificate)
		}
	}
}

// addAccessClients adds the Secrets for the ServiceAccounts of spec.access that choose none. A signer creates none, but
// keeps those that it has found: Pods still mount them after an upgrade of Kubernetes.
func (s *Set) addAccessClients() {
	for _, e := range s.cluster.AccessEntries() {
		if e.ServiceAccount == "" || e.Certificate != nil {
			continue
		}

		// The names of clusters and namespaces contain no dot, so no other Secret of the operator has this name.
		name := fmt.Sprintf("%s-client.%s.%s", s.cluster.Name, e.Namespace, e.ServiceAccount)
		if !s.store.Signer || s.owned(name) != nil {
			s.clients[name] = leafOf(e)
		}
	}
}

func leafOf(e api.AccessEntry) pki.Leaf {
	if e.User != "" {
		return userLeaf(e.User)
	}
	return pki.ServiceAccount{Namespace: e.Namespace, Name: e.ServiceAccount}.Leaf()
}

func userLeaf(name string) pki.Leaf { return pki.Leaf{CommonName: name, Client: true} }

// trustBundle is the ClusterTrustBundle of a RaftCluster, the ca.crt of Pods with projected certificates.
type trustBundle struct {
	// object has no UID if the bundle does not exist. It is nil if the operator is not a signer.
	object *certificatesv1.ClusterTrustBundle
	// err is why it could not be read. This does not stop the renewal of certificates.
	err error
}

func emptyTrustBundle(cluster client.ObjectKey) *certificatesv1.ClusterTrustBundle {
	return &certificatesv1.ClusterTrustBundle{
		ObjectMeta: metav1.ObjectMeta{
			Name: api.TrustBundlePrefix + cluster.Namespace + "." + cluster.Name,
			Labels: map[string]string{
				api.LabelManagedBy: resource.FieldOwner,
				api.LabelCluster:   cluster.Name,
				labelNamespace:     cluster.Namespace,
			},
		},
		Spec: certificatesv1.ClusterTrustBundleSpec{SignerName: api.SignerName},
	}
}

func (s *Set) readTrustBundle(ctx context.Context, from client.Reader) trustBundle {
	if !s.store.Signer {
		return trustBundle{}
	}
	b := emptyTrustBundle(client.ObjectKeyFromObject(s.cluster))
	return trustBundle{object: b, err: client.IgnoreNotFound(from.Get(ctx, client.ObjectKeyFromObject(b), b))}
}

// trustBundleOutdated reports whether the trust bundle should have other CAs than it is known to have.
func (s *Set) trustBundleOutdated() bool {
	return s.bundle.object != nil && s.state != nil &&
		s.bundle.object.Spec.TrustBundle != s.state.TrustBundle()
}

// publishTrustBundle makes the trust bundle match the state. It fails if the bundle has changed since it was read.
func (s *Set) publishTrustBundle(ctx context.Context) error {
	if s.bundle.object == nil {
		return nil
	}
	b := s.bundle.object.DeepCopy()
	if !s.trustBundleOutdated() && resource.HasMetadata(b.ObjectMeta, s.store.Metadata) {
		return nil
	}
	if s.bundle.err != nil {
		return fmt.Errorf("publish ClusterTrustBundle %s: %w", b.Name, s.bundle.err)
	}

	b.Spec.TrustBundle = s.state.TrustBundle()
	resource.SetMetadata(&b.ObjectMeta, s.store.Metadata)
	var err error
	if b.UID == "" {
		err = s.store.Objects.Create(ctx, b, client.FieldOwner(resource.FieldOwner))
	} else {
		err = s.store.Objects.Update(ctx, b, client.FieldOwner(resource.FieldOwner))
	}
	if err != nil {
		return fmt.Errorf("publish ClusterTrustBundle %s: %w", b.Name, err)
	}
	s.bundle.object = b
	return nil
}

// deleteTrustBundle deletes the trust bundle of a deleted RaftCluster, which cannot own an object outside its
// namespace.
func (s *Store) deleteTrustBundle(ctx context.Context, cluster client.ObjectKey) error {
	if !s.Signer {
		return nil
	}
	b := emptyTrustBundle(cluster)
	if err := s.Objects.Delete(ctx, b); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("delete ClusterTrustBundle %s: %w", b.Name, err)
	}
	return nil
}
