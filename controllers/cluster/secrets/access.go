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

// This file gives applications access to a cluster. An application gets its client certificate in one of two ways:
//   - It mounts a client Secret that the operator writes. Set.clients lists the Secrets that should exist.
//   - The kubelet projects a Pod certificate into its Pod. This needs a Kubernetes version with that feature, and an
//     operator that signs such certificates (Store.Signer). The Pod gets the CAs from a ClusterTrustBundle.
//
// Set.state is the cluster's stored TLS state, with its CAs. It is nil if that state has not been created yet or could
// not be read.

// addChosenClients adds to s.clients the Secrets whose names the user has chosen in the spec. It also records in
// s.keyNames under which data keys each Secret holds its files. CRD validation ensures that the names differ from each
// other and from the names of the operator's other Secrets.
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

// addAccessClients adds to s.clients a Secret with a generated name for each ServiceAccount in spec.access for which
// the user has not chosen a Secret.
//
// An operator that signs Pod certificates needs no such Secrets, and creates none. However, it keeps renewing those
// that exist, because Pods still mount them after a Kubernetes upgrade has made Pod certificates available.
func (s *Set) addAccessClients() {
	for _, e := range s.cluster.AccessEntries() {
		if e.ServiceAccount == "" || e.Certificate != nil {
			continue
		}

		// Cluster and namespace names contain no dot, so this name cannot collide with another Secret of the operator.
		name := fmt.Sprintf("%s-client.%s.%s", s.cluster.Name, e.Namespace, e.ServiceAccount)
		exists := s.owned(name) != nil
		if exists || !s.store.Signer {
			s.clients[name] = leafOf(e)
		}
	}
}

// leafOf returns the certificate template for an access entry. The certificate identifies the entry's etcd user if it
// has one, and otherwise its ServiceAccount.
func leafOf(e api.AccessEntry) pki.Leaf {
	if e.User != "" {
		return userLeaf(e.User)
	}
	return pki.ServiceAccount{Namespace: e.Namespace, Name: e.ServiceAccount}.Leaf()
}

func userLeaf(name string) pki.Leaf { return pki.Leaf{CommonName: name, Client: true} }

// trustBundle is the RaftCluster's ClusterTrustBundle. Pods that use projected certificates mount it as their ca.crt.
type trustBundle struct {
	// object has no UID if the ClusterTrustBundle does not exist. It is nil if the operator does not sign Pod
	// certificates.
	object *certificatesv1.ClusterTrustBundle
	// err is the error from reading the object. Only publishTrustBundle reports it, so that it does not stop
	// certificate renewal.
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

// readTrustBundle reads the ClusterTrustBundle. If it does not exist, the result holds an empty object to be created.
func (s *Set) readTrustBundle(ctx context.Context, from client.Reader) trustBundle {
	if !s.store.Signer {
		return trustBundle{}
	}
	b := emptyTrustBundle(client.ObjectKeyFromObject(s.cluster))
	return trustBundle{object: b, err: client.IgnoreNotFound(from.Get(ctx, client.ObjectKeyFromObject(b), b))}
}

// trustBundleOutdated reports whether the ClusterTrustBundle, as last read or written, has different CAs than s.state.
// It is false if there is no state to compare with.
func (s *Set) trustBundleOutdated() bool {
	return s.bundle.object != nil && s.state != nil &&
		s.bundle.object.Spec.TrustBundle != s.state.TrustBundle()
}

// publishTrustBundle creates or updates the ClusterTrustBundle to match s.state. It fails if the object has changed
// since it was read. s.state must not be nil: the caller, writeAll, publishes nothing without a state.
func (s *Set) publishTrustBundle(ctx context.Context) error {
	if s.bundle.object == nil {
		return nil // the operator does not sign Pod certificates
	}
	b := s.bundle.object.DeepCopy()
	if !s.trustBundleOutdated() && resource.HasMetadata(b.ObjectMeta, s.store.Metadata) {
		return nil
	}
	if s.bundle.err != nil { // without a successful read, it is unknown whether to create or to update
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

// deleteTrustBundle deletes the ClusterTrustBundle of a deleted RaftCluster. Kubernetes cannot garbage-collect it,
// because a namespaced object cannot own a cluster-scoped object.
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
