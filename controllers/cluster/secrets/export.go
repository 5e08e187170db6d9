package secrets

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"maps"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/authority"
)

// CAs travel from one cluster to another in two Secrets, which the operator deletes once it has imported them:
//
//	Secret                           namespace         contents
//	raftsman-import.NAMESPACE.NAME   the operator's    the CAs with their keys, and a random token
//	NAME-ca-import                   the cluster's     the token
//
// The keys thus never enter a cluster's namespace. The second Secret, the request, makes a new cluster wait for the
// keys instead of generating other CAs. Its token keeps a later owner of the namespace from using keys that were left
// behind.

const (
	keyToken  = "token"
	keyExport = "export.json"
)

func importSecretName(c *api.RaftCluster) string {
	return "raftsman-import." + c.Namespace + "." + c.Name
}

func importRequestName(c *api.RaftCluster) string { return c.Name + "-ca-import" }

// Export returns the Secrets that give the client CAs and revocations of the cluster from to the cluster to, whose
// operator runs in operatorNamespace. They must be created in this order, and before the cluster to. Export returns an
// error if the CA Secret cannot be read, or ErrNoCAs.
func Export(
	ctx context.Context, live client.Reader, from, to *api.RaftCluster, operatorNamespace string,
) ([]*corev1.Secret, error) {
	state, secret, err := ownState(ctx, live, from.Status.OperatorNamespace, from)
	if err != nil {
		return nil, err
	}
	export, err := state.Export()
	if err != nil {
		return nil, fmt.Errorf("encode the CAs: %w", err)
	}

	// An admission policy may require the labels that the operator's installation adds to its Secrets.
	installed := maps.Clone(secret.Labels)
	for key := range caSecret("", from, nil).Labels {
		delete(installed, key)
	}

	token := []byte(rand.Text())
	keys := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: operatorNamespace, Name: importSecretName(to), Labels: installed},
		Data:       authority.Data{keyToken: token, keyExport: export},
	}
	request := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: to.Namespace,
			Name:      importRequestName(to),
			Labels:    labels.Merge(to.Labels, labels.Set{api.LabelCluster: to.Name}), // the cache selects this label
		},
		Data: authority.Data{keyToken: token},
	}
	return []*corev1.Secret{keys, request}, nil
}

// pendingImport is an import with the Secrets that it was read from.
type pendingImport struct {
	authority.Import
	request, keys *corev1.Secret
}

// readImport reads the import that is waiting for the cluster, if there is one. It returns an error if that is unknown.
func (s *Set) readImport(ctx context.Context) error {
	c := s.cluster
	name := importRequestName(c)

	// A new cluster must not miss the request because the cache is behind. Any other cluster finds it a little later.
	if s.state != nil {
		if cached, err := get(ctx, s.store.Objects, c.Namespace, name); cached == nil {
			return err
		}
	}
	request, err := get(ctx, s.store.Live, c.Namespace, name)
	if request == nil || request.Labels[api.LabelCluster] != c.Name || len(request.Data[keyToken]) == 0 {
		return err
	}

	keys, err := get(ctx, s.store.Live, s.store.Namespace, importSecretName(c))
	s.pending = pendingImport{Import: authority.Import{SecretName: name}, request: request, keys: keys}
	switch {
	case err != nil:
		s.pending.Err = err
	case keys == nil || !bytes.Equal(keys.Data[keyToken], request.Data[keyToken]):
		s.pending.Err = fmt.Errorf("the Secret %s is missing in the operator's namespace %s, or belongs to "+
			"another export: apply the export again, with that Secret in that namespace",
			importSecretName(c), s.store.Namespace)
	default:
		s.pending.Export = keys.Data[keyExport]
	}
	return nil
}

// finishImport deletes the Secrets of an import. Call it only after a state that was computed from in has been stored.
func (s *Set) finishImport(ctx context.Context, in authority.Input) error {
	done := s.pending
	if done.request == nil || s.state.CheckImport(in) != nil {
		return nil
	}

	// Delete the request first, because a request without keys is reported as a problem.
	if err := deleteSecret(ctx, s.store.Objects, done.request); err != nil {
		return err
	}
	s.pending = pendingImport{}
	return deleteSecret(ctx, s.store.Objects, done.keys)
}
