//go:build integration

package integration

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/go-logr/logr/funcr"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers"
)

// TestForbiddenNamespace checks an operator that watches a namespace which it may not read. It manages the others and
// is ready. Once the namespace exists and the operator has its role there, it manages this one, too. While it lacks a
// part of its role, the status says that it is out of date.
func TestForbiddenNamespace(t *testing.T) {
	c := newCluster(t, "{replicas: 1}")
	ports, err := freePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	health := fmt.Sprintf("127.0.0.1:%d", ports[0])
	late := *c
	late.namespace = c.namespace + "-late"
	account := "system:serviceaccount:raftsman-system:" + c.namespace
	c.bindRole(t, c.namespace, account)
	c.kubectl(t, "create", "rolebinding", c.namespace, "-n", "raftsman-system", "--role=raftsman-operator",
		"--user="+account)
	config := rest.CopyConfig(c.suite.plane.admin)
	config.Impersonate = rest.ImpersonationConfig{UserName: account}
	m, err := controllers.NewManager(config, controllers.Options{
		MemberImage:     image,
		Namespace:       "raftsman-system",
		HealthAddress:   health,
		MetricsAddress:  "0",
		Concurrency:     1,
		Poll:            time.Second,
		WatchNamespaces: []string{c.namespace, late.namespace},
		Signer:          true, // without the permissions for it
		Log:             funcr.New(func(prefix, args string) { c.journal.add(prefix + " " + args) }, funcr.Options{}),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- m.Start(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	access := condition(c.waitReady(t), api.ConditionAccessControlled)
	if access.Reason != api.ReasonSecrets || !strings.Contains(access.Message, "ClusterRole") {
		t.Errorf("AccessControlled does not name the missing role: %+v", access)
	}
	err = wait(t.Context(), waitLimit, "the operator is ready", func() error {
		answer, err := http.Get("http://" + health + "/readyz")
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if answer.StatusCode != http.StatusOK {
			return fmt.Errorf("/readyz answers %s", answer.Status)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.suite.makeNamespace(t.Context(), late.namespace); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { late.delete(t) })
	if err := late.apply(t.Context(), "{replicas: 1}"); err != nil {
		t.Fatal(err)
	}
	c.bindRole(t, late.namespace, account)
	late.waitReady(t)

	c.kubectl(t, "create", "role", "partial", "-n", c.namespace, "--verb=*",
		"--resource=raftclusters,raftclusters/status")
	c.kubectl(t, "create", "rolebinding", "partial", "-n", c.namespace, "--role=partial", "--user="+account)
	c.kubectl(t, "delete", "rolebinding", "operator", "-n", c.namespace)
	stale := c.waitFor(t, "Ready is Unknown", func(r *api.RaftCluster) bool {
		return condition(r, api.ConditionReady).Status == metav1.ConditionUnknown
	})
	ready := condition(stale, api.ConditionReady)
	if ready.Reason != api.ReasonNotWatched || !strings.Contains(ready.Message, "statefulsets") {
		t.Errorf("Ready does not name the missing permission: %+v", ready)
	}
	if initialized := condition(stale, api.ConditionInitialized); initialized.Status != metav1.ConditionTrue {
		t.Errorf("Initialized has changed: %+v", initialized)
	}
	c.bindRole(t, c.namespace, account)
	c.waitReady(t)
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
