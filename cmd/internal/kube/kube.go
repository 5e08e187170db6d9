// Package kube implements the operations of `kubectl raft`. It reads and changes a RaftCluster, and connects to its
// members from outside Kubernetes.
//
// Inspecting a cluster requires neither the operator nor a quorum. Members are reached by port-forwarding, which
// NetworkPolicies do not restrict. Connections to the metrics port use the certificate in the Secret NAME-metrics,
// which gives no access to keys. Connections to the client port use the certificate in NAME-client. If the user is not
// authorized to read something, the output omits it and reports the missing permission.
package kube

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	clientscheme "k8s.io/client-go/kubernetes/scheme"
	coreclient "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
)

// fieldOwner is the field manager for the plugin's changes. It must not start with "kubectl", because Flux takes over
// the fields of all such managers. Flux would then remove a restore or recovery request, which is not in Git.
const fieldOwner = client.FieldOwner("raftsman-plugin")

// Client accesses one namespace of a Kubernetes cluster.
type Client struct {
	Namespace string
	Objects   client.Client
	// Timeout limits the duration of Inspect. Zero means status.Timeout.
	Timeout time.Duration
	// Dial connects to a port of a Pod.
	Dial func(ctx context.Context, pod client.ObjectKey, port int) (net.Conn, error)
	// Logs opens the log of a Pod.
	Logs func(ctx context.Context, pod client.ObjectKey, options *corev1.PodLogOptions) (io.ReadCloser, error)
}

// New returns a Client. It sends no request, and fails only if the configuration is invalid.
func New(config *rest.Config, namespace string) (*Client, error) {
	config = rest.CopyConfig(config)
	config.QPS = -1 // disable rate limiting: a command sends few requests, but all at once

	scheme, err := newScheme()
	if err != nil {
		return nil, err
	}
	httpClient, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, err
	}
	objects, err := client.New(config, client.Options{Scheme: scheme, Mapper: newMapper(), HTTPClient: httpClient})
	if err != nil {
		return nil, err
	}
	core, err := coreclient.NewForConfigAndClient(config, httpClient)
	if err != nil {
		return nil, err
	}

	return &Client{
		Namespace: namespace,
		Objects:   objects,
		Timeout:   config.Timeout,
		Dial:      newForwarder(config, core.RESTClient()).dial,
		Logs: func(ctx context.Context, pod client.ObjectKey, options *corev1.PodLogOptions) (io.ReadCloser, error) {
			return core.Pods(pod.Namespace).GetLogs(pod.Name, options).Stream(ctx)
		},
	}, nil
}

func newScheme() (*runtime.Scheme, error) {
	scheme := runtime.NewScheme()
	return scheme, errors.Join(clientscheme.AddToScheme(scheme), api.AddToScheme(scheme))
}

// newMapper returns a static RESTMapper for the kinds that the plugin uses, which avoids API discovery requests.
func newMapper() meta.RESTMapper {
	namespaced := map[schema.GroupVersion][]string{
		api.GroupVersion():          {api.Kind, api.KindBackup, api.KindBackupSchedule},
		corev1.SchemeGroupVersion:   {"Pod", "Secret", "ConfigMap", "Service", "Event", "PersistentVolumeClaim"},
		appsv1.SchemeGroupVersion:   {"StatefulSet"},
		policyv1.SchemeGroupVersion: {"PodDisruptionBudget"},
	}

	mapper := meta.NewDefaultRESTMapper(nil)
	for version, kinds := range namespaced {
		for _, kind := range kinds {
			mapper.Add(version.WithKind(kind), meta.RESTScopeNamespace)
		}
	}
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Node"), meta.RESTScopeRoot)
	return mapper
}

// Cluster is a RaftCluster as it was last read, together with the Client that read it.
type Cluster struct {
	*api.RaftCluster
	client *Client
}

// List returns the RaftClusters in the client's namespace, or in all namespaces. It returns any API server error.
func (c *Client) List(ctx context.Context, allNamespaces bool) ([]Cluster, error) {
	namespace := c.Namespace
	if allNamespaces {
		namespace = ""
	}

	var list api.RaftClusterList
	err := c.Objects.List(ctx, &list, client.InNamespace(namespace))
	if apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("list RaftClusters: %w: install Raftsman, or choose another context", err)
	}
	if err != nil {
		return nil, fmt.Errorf("list RaftClusters: %w", err)
	}

	var clusters []Cluster
	for i := range list.Items {
		clusters = append(clusters, Cluster{&list.Items[i], c})
	}
	return clusters, nil
}

// Get returns the RaftCluster with the given name. If name is empty, it returns the namespace's only RaftCluster. It
// returns an error if there is no such cluster, or if the cluster cannot be read.
func (c *Client) Get(ctx context.Context, name string) (Cluster, error) {
	if name == "" {
		return c.only(ctx)
	}

	cluster := Cluster{&api.RaftCluster{}, c}
	err := c.Objects.Get(ctx, client.ObjectKey{Namespace: c.Namespace, Name: name}, cluster.RaftCluster)
	if apierrors.IsNotFound(err) {
		return cluster, fmt.Errorf("namespace %s: %w: `kubectl raft status -A` lists all clusters", c.Namespace, err)
	}
	if err != nil {
		return cluster, fmt.Errorf("read RaftCluster %s/%s: %w", c.Namespace, name, err)
	}
	return cluster, nil
}

func (c *Client) only(ctx context.Context) (Cluster, error) {
	clusters, err := c.List(ctx, false)
	switch {
	case err != nil:
		return Cluster{}, err
	case len(clusters) == 0:
		return Cluster{}, fmt.Errorf("namespace %s has no RaftCluster: choose another one with -n", c.Namespace)
	case len(clusters) == 1:
		return clusters[0], nil
	}

	var names []string
	for _, cluster := range clusters {
		names = append(names, cluster.Name)
	}
	return Cluster{}, fmt.Errorf("namespace %s has several RaftClusters: specify one of %s",
		c.Namespace, strings.Join(names, ", "))
}

func (c Cluster) key(name string) client.ObjectKey {
	return client.ObjectKey{Namespace: c.Namespace, Name: name}
}

// list lists the objects that have the cluster's label.
func (c Cluster) list(ctx context.Context, into client.ObjectList) error {
	ours := client.MatchingLabels{api.LabelCluster: c.Name}
	return c.client.Objects.List(ctx, into, client.InNamespace(c.Namespace), ours)
}

// pods returns the Pods of the members.
func (c Cluster) pods(ctx context.Context) ([]corev1.Pod, error) {
	var list corev1.PodList
	err := c.list(ctx, &list)
	return list.Items, err
}

// operatorPods returns the Pods of all Raftsman operators. It searches every namespace, and so requires permission to
// list Pods cluster-wide.
func (c *Client) operatorPods(ctx context.Context) ([]corev1.Pod, error) {
	var list corev1.PodList
	operators := client.MatchingLabels{api.LabelName: "raftsman", api.LabelComponent: "operator"}
	fromCache := &client.ListOptions{Raw: &metav1.ListOptions{ResourceVersion: "0"}} // there may be very many Pods
	err := c.Objects.List(ctx, &list, operators, fromCache)
	return list.Items, err
}

// events returns the events about the RaftCluster itself.
func (c Cluster) events(ctx context.Context) ([]corev1.Event, error) { return c.eventsOf(ctx, c.UID) }

func (c Cluster) eventsOf(ctx context.Context, object types.UID) ([]corev1.Event, error) {
	var list corev1.EventList
	about := client.MatchingFields{"involvedObject.uid": string(object)}
	err := c.client.Objects.List(ctx, &list, client.InNamespace(c.Namespace), about)
	return list.Items, err
}

func (c Cluster) backups(ctx context.Context) ([]api.RaftBackup, error) {
	var list api.RaftBackupList
	err := c.client.Objects.List(ctx, &list, client.InNamespace(c.Namespace))
	return slices.DeleteFunc(list.Items, func(b api.RaftBackup) bool { return b.Spec.ClusterName != c.Name }), err
}

func (c Cluster) schedules(ctx context.Context) ([]api.RaftBackupSchedule, error) {
	var list api.RaftBackupScheduleList
	err := c.client.Objects.List(ctx, &list, client.InNamespace(c.Namespace))
	ofOther := func(s api.RaftBackupSchedule) bool { return s.Spec.Backup.ClusterName != c.Name }
	return slices.DeleteFunc(list.Items, ofOther), err
}
