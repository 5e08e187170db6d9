package act

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// If the API server asks for a retry, client-go repeats a read, but neither an eviction nor a deletion.
func TestDisruptionsAreSentOnce(t *testing.T) {
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.Header().Set("Retry-After", "0")
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	defer server.Close()

	kinds := meta.NewDefaultRESTMapper(nil)
	kinds.Add(corev1.SchemeGroupVersion.WithKind("Pod"), meta.RESTScopeNamespace)
	config := &rest.Config{Host: server.URL, QPS: -1, WrapTransport: WithoutDelayedDisruptions}
	c, err := client.New(config, client.Options{Mapper: kinds})
	if err != nil {
		t.Fatal(err)
	}

	ctx := t.Context()
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "demo-0"}}
	for name, test := range map[string]struct {
		send func() error
		want int64
	}{
		"eviction": {func() error { return c.SubResource("eviction").Create(ctx, pod, &policyv1.Eviction{}) }, 1},
		"deletion": {func() error { return c.Delete(ctx, pod) }, 1},
		"read":     {func() error { return c.Get(ctx, client.ObjectKeyFromObject(pod), pod) }, 11},
	} {
		if err := test.send(); !apierrors.IsTooManyRequests(err) {
			t.Errorf("%s: error = %v, want Too Many Requests", name, err)
		}
		if got := requests.Swap(0); got != test.want {
			t.Errorf("%s: %d requests were sent, want %d", name, got, test.want)
		}
	}
}
