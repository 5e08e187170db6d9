package revert

import (
	"bytes"
	"context"
	"errors"
	"path"
	"regexp"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// This file knows how kube-apiserver stores objects. The keys of a namespace are spread over one directory for each
// resource type. With the default --etcd-prefix, and the namespace shop:
//
//	/registry/namespaces/shop                 the Namespace itself
//	/registry/secrets/shop/NAME               most built-in types
//	/registry/services/specs/shop/NAME        Services, and likewise services/endpoints
//	/registry/example.com/widgets/shop/NAME   custom resources; only a group has a dot
//
// A cluster-scoped object has no namespace in its key, and no name contains a slash.

// protobufEncoding begins an object that is stored as protobuf, which is the default for built-in types.
const protobufEncoding = "k8s\x00"

// kubernetesEncodings are the prefixes of the values that kube-apiserver writes: protobuf, encrypted, JSON (two
// variants) and CBOR.
var kubernetesEncodings = []string{protobufEncoding, "k8s:enc:", `{"apiVersion":`, `{"kind":`, "\xd9\xd9\xf7"}

func isKubernetesObject(version *mvccpb.KeyValue) bool {
	return slices.ContainsFunc(kubernetesEncodings, func(start string) bool {
		return bytes.HasPrefix(version.GetValue(), []byte(start))
	})
}

// namespaceName is the value of --kubernetes-namespace.
type namespaceName string

var validNamespace = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`)

// Set implements pflag.Value.
func (n *namespaceName) Set(text string) error {
	switch {
	case *n != "":
		return errors.New("specify one namespace at a time, because each has its own revision")
	case !validNamespace.MatchString(text):
		return errors.New("specify only the name of one namespace: lower-case letters, digits and dashes")
	}
	*n = namespaceName(text)
	return nil
}

// String implements pflag.Value.
func (n *namespaceName) String() string { return string(*n) }

// Type implements pflag.Value.
func (*namespaceName) Type() string { return "string" }

// namespace is a Kubernetes namespace in the store.
type namespace struct {
	name       namespaceName
	etcdPrefix string
}

func (n namespace) isSet() bool { return n.name != "" }

// root returns the prefix of the API server's keys. Like the API server, it ignores surplus and missing slashes.
func (n namespace) root() string { return strings.TrimSuffix(path.Join("/", n.etcdPrefix), "/") + "/" }

// key returns the key of the Namespace object.
func (n namespace) key() string { return n.root() + "namespaces/" + string(n.name) }

// resourceOf returns the directory of the resource type that a key belongs to, or "" if there is none.
func (n namespace) resourceOf(key string) string {
	rest, isBelowRoot := strings.CutPrefix(key, n.root())
	first, rest, found := strings.Cut(rest, "/")
	if first == "services" || strings.Contains(first, ".") {
		_, rest, found = strings.Cut(rest, "/")
	}

	if !isBelowRoot || !found {
		return ""
	}
	return strings.TrimSuffix(key, rest)
}

// prefixIn returns the prefix of the namespace's objects of a resource type, or "" if the type is not reverted. Events
// have leases, so a revert would only report each of them as skipped.
func (n namespace) prefixIn(resource string) string {
	if resource == "" || resource == n.root()+"events/" {
		return ""
	}
	return resource + string(n.name) + "/"
}

// hasObject reports whether key belongs to an object in the namespace.
func (n namespace) hasObject(key string) bool {
	prefix := n.prefixIn(n.resourceOf(key))
	return prefix != "" && strings.HasPrefix(key, prefix)
}

// objectPrefixes returns prefixIn for each resource type that has an object in the state. It reads one key of each.
func (n namespace) objectPrefixes(ctx context.Context, s state) (prefixes []string, _ error) {
	rest := prefixRange(n.root())
	for {
		r, err := s.read(ctx, &pb.RangeRequest{
			Key:      []byte(rest.start),
			RangeEnd: []byte(rest.end),
			Limit:    1,
			KeysOnly: true,
		})
		if err != nil || len(r.Kvs) == 0 {
			return prefixes, err
		}

		key := string(r.Kvs[0].Key)
		resource := n.resourceOf(key)
		if prefix := n.prefixIn(resource); prefix != "" {
			prefixes = append(prefixes, prefix)
		}

		rest.start = singleKey(key).end
		if resource != "" {
			rest.start = prefixRange(resource).end
		}
	}
}

// isMarked reports whether a Namespace object is marked for deletion. isCertain is false if the object is encrypted.
// The mark is then inferred from the ServiceAccount "default", which every namespace has until it is deleted.
func (n namespace) isMarked(
	ctx context.Context, s state, object *mvccpb.KeyValue,
) (isMarked, isCertain bool, _ error) {
	switch {
	case bytes.HasPrefix(object.Value, []byte(protobufEncoding)):
		// status.phase is field 1, and its value has 11 bytes.
		return bytes.Contains(object.Value, []byte("\x0a\x0bTerminating")), true, nil
	case bytes.HasPrefix(object.Value, []byte("{")):
		return bytes.Contains(object.Value, []byte(`"phase":"Terminating"`)), true, nil
	}

	account, err := s.get(ctx, n.prefixIn(n.root()+"serviceaccounts/")+"default")
	return account == nil, false, err
}
