package kubestore

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	machinery "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/util/uuid"
	clientscheme "k8s.io/client-go/kubernetes/scheme"
	coreclient "k8s.io/client-go/kubernetes/typed/core/v1"

	"raftsman.dev/hack/e2e/lib/apiserver"
	"raftsman.dev/hack/e2e/lib/members"
)

const (
	// envStart names the Raftsman binary, and enables TestLargeStart.
	envStart = "RAFTSMAN_KUBESTORE_START"

	podBytes = 10_000
	// startTimeout is the time limit of each step. Decoding the Pods alone takes the API server many seconds.
	startTimeout = 3 * time.Minute
	crdGroup     = "kubestore.example.com"
)

// storeSize is the size of the members and of their data.
type storeSize struct {
	memory int64 // of each member, in bytes
	pods   int
	crds   int
}

// filledStore is an API server on members that held objects before it started.
type filledStore struct {
	stage
	size  storeSize
	t     *testing.T
	group *members.Limited
	kv    pb.KVClient
	core  coreclient.CoreV1Interface

	watchChecks int // calls of checkWatches, each of which needs new objects
}

// TestLargeStart starts an API server on a store that has many Pods and CRDs, in members with little memory. The API
// server reads each type in full, on a connection of its own: in pages of 10,000 keys up to 1.36, then as a stream.
func TestLargeStart(t *testing.T) {
	binary := os.Getenv(envStart)
	if binary == "" {
		t.Skip("NOT RUN: this test needs root and Linux: run `make kubestore SUITE=start`")
	}

	s := startFilled(t, binary, storeSize{memory: 512 << 20, pods: 20_000, crds: 100})
	s.checkCaches()
}

// startFilled returns when the API server has filled its caches.
func startFilled(t *testing.T, binary string, size storeSize) *filledStore {
	s := &filledStore{stage: stage{out: os.Stderr}, size: size, t: t}
	s.startMembers(binary)
	s.storeObjects()
	s.say("three members with %d MiB hold %d Pods of %d bytes and %d CRDs",
		s.size.memory>>20, s.size.pods, len(encodePod(0)), s.size.crds)

	began := time.Now()
	s.startAPIServer()
	s.await("the cache has all Pods", func(ctx context.Context) error {
		list, err := s.core.Pods("").List(ctx, metav1.ListOptions{ResourceVersion: "0"})
		if err == nil && len(list.Items) != s.size.pods {
			err = fmt.Errorf("it lists %d", len(list.Items))
		}
		return err
	})

	// The first request for a custom resource creates its cache.
	for n := range s.size.crds {
		s.awaitCached(fmt.Sprintf("/apis/%s/v1/%s", crdGroup, plural(n)), "first")
	}
	s.say("the caches were filled after %v", time.Since(began).Round(time.Second))
	return s
}

// checkCaches checks that the caches follow the store, and have done so since the start.
func (s *filledStore) checkCaches() {
	s.checkWatches()
	s.awaitReady()
	s.checkMetrics()
}

// awaitReady waits until the API server reports that it and its store are ready.
func (s *filledStore) awaitReady() {
	s.await("the API server is ready", func(ctx context.Context) error {
		_, err := get(ctx, s.web, s.url+"/readyz")
		return err
	})
}

func (s *filledStore) must(err error) {
	s.t.Helper()
	must(s.t, err)
}

// await polls a condition. It fails the test at once if a member exits.
func (s *filledStore) await(what string, check func(context.Context) error) {
	s.t.Helper()
	wait := members.Wait{Limit: startTimeout, Interval: 250 * time.Millisecond, Abort: s.group.Ended}
	wait.Require(s.t, what, check)
}

// awaitCached waits until the cache behind a path lists an object.
func (s *filledStore) awaitCached(path, name string) {
	s.t.Helper()
	s.await("the cache of "+path+" has "+name, func(ctx context.Context) error {
		text, err := get(ctx, s.web, s.url+path+"?resourceVersion=0&fieldSelector=metadata.name="+name)
		if err == nil && !strings.Contains(text, fmt.Sprintf(`"name":%q`, name)) {
			err = fmt.Errorf("it lists %s", text)
		}
		return err
	})
}

func (s *filledStore) startMembers(binary string) {
	s.group = startGroup(s.t, members.Raftsman([]string{binary}), members.Limits{Memory: s.size.memory})
	s.kv = pb.NewKVClient(dial(s.t, s.group.Members[0].Client, s.group.Credentials))
}

// startGroup runs members with mTLS until the test ends.
func startGroup(t *testing.T, system members.System, limits members.Limits) *members.Limited {
	system.TLS = true
	group, err := members.StartLimited(t.Context(), system, t.TempDir(), limits)
	must(t, err)

	t.Cleanup(func() {
		if t.Failed() {
			t.Log(group.Tails())
		}
		must(t, group.Close())
	})
	return group
}

// dial returns a connection to a member, which is closed when the test ends.
func dial(t *testing.T, address string, security credentials.TransportCredentials) *grpc.ClientConn {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(security), grpc.WithNoProxy())
	must(t, err)

	t.Cleanup(func() { must(t, conn.Close()) })
	return conn
}

// storeObjects writes the objects as an API server would have stored them, which is much faster than creating them.
func (s *filledStore) storeObjects() {
	writers, ctx := errgroup.WithContext(s.t.Context())
	writers.SetLimit(64)

	for n := 0; n < s.size.pods && ctx.Err() == nil; n++ {
		writers.Go(func() error { return s.putPod(ctx, n) })
	}
	for n := range s.size.crds {
		key := fmt.Sprintf("/registry/apiextensions.k8s.io/customresourcedefinitions/%s.%s", plural(n), crdGroup)
		writers.Go(func() error { return s.put(ctx, key, encodeCRD(n)) })
		writers.Go(func() error { return s.putCustom(ctx, n, "first") })
	}

	s.must(writers.Wait())
}

func (s *filledStore) put(ctx context.Context, key string, value []byte) error {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	_, err := s.kv.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: value})
	return err
}

func (s *filledStore) putPod(ctx context.Context, n int) error {
	return s.put(ctx, "/registry/pods/"+namespace+"/"+podName(n), encodePod(n))
}

func (s *filledStore) putCustom(ctx context.Context, crd int, name string) error {
	object := fmt.Appendf(nil, `{"apiVersion": "%s/v1", "kind": "Thing%d", "metadata": {"name": %q, "uid": %q}}`,
		crdGroup, crd, name, uuid.NewUUID())
	return s.put(ctx, fmt.Sprintf("/registry/%s/%s/%s", crdGroup, plural(crd), name), object)
}

func podName(n int) string { return fmt.Sprintf("web-%05d", n) }

func plural(crd int) string { return fmt.Sprintf("thing%ds", crd) }

// encodePod returns a Pod of at least podBytes, as an API server stores it.
func encodePod(n int) []byte {
	pod := &corev1.Pod{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"},
		ObjectMeta: metav1.ObjectMeta{
			Namespace:         namespace,
			Name:              podName(n),
			UID:               uuid.NewUUID(),
			CreationTimestamp: metav1.Now(),
		},
		Spec: corev1.PodSpec{
			NodeName:   fmt.Sprint("node-", n%200),
			Containers: []corev1.Container{{Name: "web", Image: "example.com/web:1"}},
		},
	}

	// Random settings take the place of managed fields and status, and keep the Pod from being compressed away.
	container := &pod.Spec.Containers[0]
	for size := pod.Size(); size < podBytes; {
		setting := corev1.EnvVar{
			Name:  fmt.Sprint("SETTING_", len(container.Env)),
			Value: strings.Repeat(rand.Text(), 4),
		}
		container.Env = append(container.Env, setting)
		size += setting.Size() + 2
	}

	encoded, err := machinery.Encode(protobuf.NewSerializer(clientscheme.Scheme, clientscheme.Scheme), pod)
	if err != nil {
		panic(fmt.Sprintf("a Pod has no encoding: %v", err))
	}
	return encoded
}

// encodeCRD returns a CRD without status. The API server establishes it.
func encodeCRD(n int) []byte {
	return fmt.Appendf(nil, `{
		"apiVersion": "apiextensions.k8s.io/v1",
		"kind": "CustomResourceDefinition",
		"metadata": {"name": "%[1]s.%[2]s", "uid": %[3]q, "generation": 1},
		"spec": {
			"group": %[2]q,
			"scope": "Cluster",
			"names": {"plural": %[1]q, "kind": "Thing%[4]d"},
			"versions": [
				{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}}
			]
		}
	}`, plural(n), crdGroup, uuid.NewUUID(), n)
}

// startAPIServer starts the API server of the version in KUBERNETES, and waits until it responds.
func (s *filledStore) startAPIServer() {
	server := apiserver.Start(s.t, s.group.URLs(), s.group.RootFiles())
	s.url = server.URL
	s.web = server.Web
	s.core = server.Core

	s.await("the API server responds", func(ctx context.Context) error {
		text, err := get(ctx, s.web, s.url+"/version")
		if err != nil {
			return err
		}

		var version struct{ GitVersion string }
		s.must(json.Unmarshal([]byte(text), &version))
		s.say("kube-apiserver %s is running", version.GitVersion)
		return nil
	})
}

// checkWatches checks that all caches follow the store at the same time.
func (s *filledStore) checkWatches() {
	pod := s.size.pods + s.watchChecks
	custom := fmt.Sprint("later-", s.watchChecks)
	s.watchChecks++

	s.must(s.putPod(s.t.Context(), pod))
	for n := range s.size.crds {
		s.must(s.putCustom(s.t.Context(), n, custom))
	}

	s.awaitCached("/api/v1/pods", podName(pod))
	for n := range s.size.crds {
		s.awaitCached(fmt.Sprintf("/apis/%s/v1/%s", crdGroup, plural(n)), custom)
	}
}

// checkMetrics checks that the lists came from caches, and that no cache has lost its watch and was filled again.
func (s *filledStore) checkMetrics() {
	m, err := scrape(s.t.Context(), s.web, s.url+"/metrics")
	s.must(err)

	pods := m.sum(cacheStarts, `group=""`, `resource="pods"`)
	custom := m.sum(cacheStarts, fmt.Sprintf("group=%q", crdGroup))
	if pods != 1 || int(custom) != s.size.crds {
		s.t.Errorf("the cache of Pods was filled %v times, and the caches of the CRDs %v times; want 1 and %d",
			pods, custom, s.size.crds)
	}

	memory, err := s.group.Anonymous()
	s.must(err)
	s.say("%v caches; %v of %v requests to the store failed; a member uses at most %d MiB", m.sum(cacheStarts),
		m.sum("etcd_request_errors_total"), m.sum("etcd_requests_total"), memory>>20)
}
