package main

import (
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"raftsman.dev/node/nodetest"
)

// This file has the cases from revertCases (see revert_test.go) for a deleted Kubernetes namespace. They write the keys
// of an API server with --etcd-prefix=/t. The scenario "undo a namespace" in hack/e2e runs a real one.

const (
	shopKey   = "/t/namespaces/shop"
	shopFlags = "--kubernetes-namespace shop --etcd-prefix /t"
)

// shopObjects are the objects in the namespace shop, in the order of their creation.
var shopObjects = []string{
	"/t/serviceaccounts/shop/default",
	"/t/example.com/widgets/shop/w",
	"/t/deployments/shop/web",
	"/t/replicasets/shop/web-1",
	"/t/pods/shop/web-1-a",
	"/t/services/specs/shop/web",
	"/t/services/endpoints/shop/web",
	"/t/secrets/shop/a",
	"/t/secrets/shop/b",
	"/t/configmaps/shop/a",
}

// lookalikes are keys that a revert of the namespace shop must leave alone.
var lookalikes = []string{
	"/t/namespaces/shop-preview",
	"/t/secrets/shop-preview/a",
	"/t/rolebindings/default/shop",
	"/t/clusterroles/shop",
	"/t/example.com/shop/cluster-scoped",
	"/t/events/shop/web.1",
	"/t/health",
	"/t2/secrets/shop/a",
}

// namespaceValues holds an active and a marked Namespace in each encoding.
var namespaceValues = map[string][2]string{
	"protobuf":  {"k8s\x00Terminating\x1a\x08\x0a\x06Active", "k8s\x00\x1a\x0d\x0a\x0bTerminating"},
	"JSON":      {`{"kind":"Namespace","status":{"phase":"Active"}}`, `{"status":{"phase":"Terminating"}}`},
	"encrypted": {"k8s:enc:aescbc:v1:1", "k8s:enc:aescbc:v1:2"},
}

// deleteShop creates the namespace, and deletes its objects as Kubernetes does. It returns the contents that a revert
// must restore, and the revision of the mark. The Namespace object remains.
func (s revertStore) deleteShop(encoding string) (want map[string]keyContent, mark int64) {
	s.deleteAll()
	s.putAll(namespaceValues[encoding][0], shopKey)
	for _, key := range shopObjects {
		s.putAll("k8s\x00secret", key)
	}
	want = s.contents()
	s.putAll("k8s\x00secret", lookalikes...)

	// Other objects keep changing, and the namespace controller reports its progress in the Namespace.
	mark = s.putAll(namespaceValues[encoding][1], shopKey)
	s.putRepeatedly("/t/leases/kube-system/busy", 20)
	for _, key := range slices.Concat(shopObjects, lookalikes, []string{"/t/leases/kube-system/busy"}) {
		s.write(nodetest.OpDelete(key, ""))
	}
	s.putAll(namespaceValues[encoding][1]+" ", shopKey)
	return want, mark
}

// writtenSince returns the existing keys that were written after a revision, in that order.
func (s revertStore) writtenSince(revision int64) (keys []string) {
	r, err := pb.NewKVClient(s.conn).Range(s.Context(), &pb.RangeRequest{
		Key:            []byte{0},
		RangeEnd:       []byte{0},
		MinModRevision: revision + 1,
		SortTarget:     pb.RangeRequest_MOD,
		SortOrder:      pb.RangeRequest_ASCEND,
	})
	nodetest.NoError(s, err)
	for _, kv := range r.Kvs {
		keys = append(keys, string(kv.Key))
	}
	return keys
}

// revertDeletedNamespace checks that exactly the namespace returns, unmarked, and after its objects.
func revertDeletedNamespace(s revertStore) {
	for encoding := range namespaceValues {
		want, mark := s.deleteShop(encoding)
		deleted := s.write(nodetest.OpDelete(shopKey, ""))

		// The last state before the deletion is marked too.
		began := fmt.Sprint("began with revision ", mark)
		s.requireRevert(fmt.Sprint(shopFlags, " --dry-run --to-revision ", deleted-1), exitOK, began)
		s.requireRevert(shopFlags+"/ -y", exitOK, began, fmt.Sprint("--to-revision ", mark-1, " --keep-after"))
		s.requireContents(want)
		if got, want := s.writtenSince(deleted), append(slices.Clone(shopObjects), shopKey); !slices.Equal(got, want) {
			s.Errorf("%s: the keys were written in the order %q, want %q", encoding, got, want)
		}

		// A second run must not undo later changes by itself.
		s.requireRevert(shopFlags+" -y", exitError,
			"has been recovered or created again", fmt.Sprint("--to-revision ", deleted-1))
		s.requireRevert(fmt.Sprint(shopFlags, " -y --to-revision ", deleted), exitError, "before the deletion")
		s.requireRevert(fmt.Sprint(shopFlags, " --dry-run --to-revision ", deleted-1), exitOK,
			"stop kube-controller-manager", "nothing to revert")
	}
}

// revertCollectedObjects acts as a garbage collector that deletes restored objects. They must return, unless they are
// deleted every time.
func revertCollectedObjects(s revertStore) {
	want, _ := s.deleteShop("protobuf")
	s.write(nodetest.OpDelete(shopKey, ""))

	adopted := shopObjects[1]
	finalized := shopObjects[2]
	orphan := shopObjects[3]
	puts := map[string]int{}
	s.intercept = func(request any, send func() error) error {
		err := send()
		if txn, isWrite := request.(*pb.TxnRequest); isWrite {
			key := string(txn.Compare[0].Key)
			puts[key]++
			switch {
			case key == orphan, key == adopted && puts[key] == 1:
				s.write(nodetest.OpDelete(key, ""))
			case key == finalized && puts[key] == 1:
				s.putAll("k8s\x00marked", key)
			}
		}
		return err
	}

	s.requireRevert(shopFlags+" -y", exitSkipped,
		orphan+`": Kubernetes keeps deleting it`, "Reverted 10 keys, skipped 1")
	delete(want, orphan)
	s.requireContents(want)
}

// revertTerminatingNamespace checks that a namespace is not reverted while Kubernetes is still deleting it, and that
// the printed commands recover it.
func revertTerminatingNamespace(s revertStore) {
	want, mark := s.deleteShop("protobuf")
	state := fmt.Sprint(" --to-revision ", mark-1)
	unmark := "--exact-key " + shopKey + state

	s.requireRevert(shopFlags+" -y", exitError, "is still being deleted", unmark)
	s.requireRevert(shopFlags+" -y"+state, exitError, "is still being deleted")
	s.requireRevert(unmark+" -y", exitOK)
	s.requireRevert(shopFlags+" -y"+state, exitOK)
	s.requireContents(want)
	s.requireRevert(shopFlags+" --limit 1", exitOK, `has 11 keys of namespace "shop"`)
}

// revertUnknownNamespace checks the errors for a namespace whose deletion is not in the history.
func revertUnknownNamespace(s revertStore) {
	s.putAll(namespaceValues["protobuf"][0], shopKey)
	s.requireRevert(shopFlags, exitError, "is not being deleted", "--limit 10")
	s.requireRevert("--kubernetes-namespace shop", exitError, `no key "/registry/namespaces/shop"`, "--etcd-prefix")

	s.deleteAll()
	s.compact(s.putAll("", "other"))
	s.requireRevert(shopFlags, exitError, "are compacted", "--from COPY_URL")
}

// revertListOfADeletedNamespace checks that the list shows the mark before the deletions, and suggests no revision that
// would restore the mark.
func revertListOfADeletedNamespace(s revertStore) {
	_, mark := s.deleteShop("protobuf")
	s.write(nodetest.OpDelete(shopKey, ""))

	s.requireRevert("--prefix /t/", exitOK,
		fmt.Sprintf("before that, revision %d changed 1 key: \"/t/leases/kube-system/busy\"", mark+20),
		fmt.Sprintf("before that, revision %d changed 1 key: %q, which was deleted later\n", mark, shopKey),
		"--kubernetes-namespace")

	var out strings.Builder
	s.revert(&out, "--prefix /t/")
	if guess := fmt.Sprint("--to-revision ", mark+20); strings.Contains(out.String(), guess) {
		s.Errorf("output:\n%s\nwant no %q", &out, guess)
	}
}
