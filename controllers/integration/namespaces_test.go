//go:build integration

package integration

import (
	"context"
	"math"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers"
)

// An operator does not start while it lacks permission to read one of its namespaces, and reports why. With roles in
// only these namespaces, it manages both.
func TestForbiddenNamespace(t *testing.T) {
	c := newCluster(t, "{replicas: 1}")

	// The second namespace is created, and its role granted, only after the first attempt to start.
	late := *c
	late.namespace = c.namespace + "-late"

	// Use a new account, which has the operator's roles only in the first namespace and in raftsman-system.
	account := "system:serviceaccount:raftsman-system:" + c.namespace
	c.bindRole(t, c.namespace, account)
	c.kubectl(t, "create", "rolebinding", c.namespace, "-n", "raftsman-system", "--role=raftsman-operator",
		"--user="+account)
	config := rest.CopyConfig(c.suite.plane.admin)
	config.Impersonate = rest.ImpersonationConfig{UserName: account}
	options := controllers.Options{
		MemberImage:     image,
		Namespace:       "raftsman-system",
		Concurrency:     1,
		Poll:            time.Second,
		WatchNamespaces: []string{late.namespace, c.namespace},
		Signer:          true, // without the permissions for it
		Log:             funcr.New(func(prefix, args string) { c.logs.add(prefix + " " + args) }, funcr.Options{}),
	}

	m, err := controllers.NewManager(config, options)
	if err == nil || !strings.Contains(err.Error(), late.namespace+`": grant the operator its role`) {
		t.Fatalf("NewManager: error = %v, want the advice to grant the role in %s", err, late.namespace)
	}

	if err := c.suite.createNamespace(t.Context(), late.namespace); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { late.delete(t) })
	late.setSpec(t, "{replicas: 1}")
	c.bindRole(t, late.namespace, account)
	err = wait(t.Context(), waitLimit, "the operator starts", func() (err error) {
		m, err = controllers.NewManager(config, options)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	ended := make(chan error, 1)
	go func() { ended <- m.Start(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})

	late.waitReady(t)

	// Without a ClusterRole the operator cannot be a certificate signer. It must fall back to Secrets, and say why.
	access := condition(c.waitReady(t), api.ConditionAccessControlled)
	checkEqual(t, "reason of AccessControlled", access.Reason, api.ReasonSecrets)
	checkContains(t, "message of AccessControlled", access.Message, "ClusterRole")
}

// withoutBackups is an HTTP transport that makes the RaftBackup CRD appear missing for a number of requests.
type withoutBackups struct {
	next     http.RoundTripper
	requests *atomic.Int64
}

func (w withoutBackups) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.Contains(r.URL.Path, "/raftbackups") && w.requests.Add(-1) >= 0 {
		r = r.Clone(r.Context())
		r.URL.Path = strings.Replace(r.URL.Path, "/raftbackups", "/missing", 1)
	}
	return w.next.RoundTrip(r)
}

// newManagerWithoutBackups creates a manager whose first requests for RaftBackups find no such kind, and returns the
// error.
func newManagerWithoutBackups(requests int64) error {
	var remaining atomic.Int64
	remaining.Store(requests)

	config := rest.CopyConfig(shared.plane.admin)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return withoutBackups{next, &remaining} })
	_, err := controllers.NewManager(config, controllers.Options{})
	return err
}

// The operator does not exit if it starts just before its CRDs are established.
func TestOperatorWaitsForLateCRD(t *testing.T) {
	t.Parallel()
	if err := newManagerWithoutBackups(2); err != nil {
		t.Errorf("got %v, want the operator to wait for the CRD", err)
	}
}

func TestOperatorReportsMissingCRD(t *testing.T) {
	t.Parallel()
	err := newManagerWithoutBackups(math.MaxInt64)
	if err == nil || !strings.Contains(err.Error(), "RaftBackup does not exist: install the CRDs") {
		t.Errorf("NewManager: error = %v, want \"RaftBackup does not exist: install the CRDs\"", err)
	}
}

// bindRole binds the operator's role in one namespace to an account.
func (c *cluster) bindRole(t *testing.T, namespace, account string) {
	t.Helper()
	binding := &rbacv1.RoleBinding{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "operator"},
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "raftsman-operator"},
		Subjects:   []rbacv1.Subject{{Kind: "User", APIGroup: rbacv1.GroupName, Name: account}},
	}
	if err := c.suite.api.Create(context.Background(), binding); err != nil {
		t.Fatal(err)
	}
}
