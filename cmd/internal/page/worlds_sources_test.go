package page_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/worlds"
)

// This file provides the fake API server and network for TestStatementsAreTrue. A worlds.Moment is a snapshot of a
// simulated cluster, and includes the cluster's true state. The fakes expose that snapshot to the code under test, with
// randomly chosen information missing.

var errMissing = errors.New("this source is missing")

// sources is a fake API server and network that serve one moment of a simulated cluster.
type sources struct {
	client.Client // only Get and List are used
	moment        worlds.Moment
	// recorded is the status that the RaftCluster has: the moment's own, or a stale one.
	recorded api.RaftClusterStatus
	gaps
}

// gaps selects the information that is unavailable.
type gaps struct {
	// staleStatus simulates an operator that has stopped: its Pod is not ready, and the status is the previous one.
	staleStatus bool
	// noPods, noBackups and noOperator make it fail to list the member Pods, the backup objects and the operator Pods.
	noPods, noBackups, noOperator bool
	// noForwarding denies port-forwarding, so that the plugin and the page reach no member.
	noForwarding bool
	// late lists the members that do not respond in time.
	late []string
}

// randomSources returns the sources for m, with random gaps. earlier is the previous status, which is served instead of
// the current one to simulate an operator that has stopped.
func randomSources(m worlds.Moment, earlier api.RaftClusterStatus) *sources {
	rng := rand.New(rand.NewPCG(m.Seed, uint64(m.Iteration)))
	s := &sources{moment: m, recorded: m.Status}
	for _, gap := range []*bool{&s.staleStatus, &s.noPods, &s.noBackups, &s.noOperator, &s.noForwarding} {
		*gap = rng.IntN(5) == 0
	}

	// Each member is late with the same probability, which is 0, 1/3, 2/3 or 1.
	lateThirds := rng.IntN(4)
	for _, p := range m.Pods {
		if rng.IntN(3) < lateThirds {
			s.late = append(s.late, p.Name)
		}
	}

	if s.staleStatus {
		s.recorded = earlier
	}
	return s
}

// Get serves the RaftCluster. Secrets and nodes cannot be read, so the members are queried in plain text.
func (s *sources) Get(_ context.Context, key client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	c, ok := into.(*api.RaftCluster)
	if !ok {
		return errMissing
	}

	c.Name, c.Namespace = key.Name, key.Namespace
	c.Status = s.recorded
	c.Status.TLS.Clients = api.TLSAllow
	c.Status.TLS.AnonymousMetrics = true
	return nil
}

// List serves the operator Pod, the member Pods, and empty lists of all other kinds, such as backups. Only the request
// for operator Pods covers all namespaces.
func (s *sources) List(_ context.Context, into client.ObjectList, options ...client.ListOption) error {
	pods, isPods := into.(*corev1.PodList)
	isOperator := (&client.ListOptions{}).ApplyOptions(options).Namespace == ""

	isHidden := s.noBackups
	if isOperator {
		isHidden = s.noOperator
	} else if isPods {
		isHidden = s.noPods
	}

	switch {
	case isHidden:
		return errMissing
	case isOperator:
		pods.Items = []corev1.Pod{podOf(worlds.Pod{Ready: !s.staleStatus})}
	case isPods:
		for _, p := range s.moment.Pods {
			pods.Items = append(pods.Items, podOf(p))
		}
	}
	return nil
}

// podOf converts p to a Kubernetes Pod. On a lost node, the container still appears ready, because that is what the
// kubelet last reported.
func podOf(p worlds.Pod) corev1.Pod {
	value := map[bool]corev1.ConditionStatus{true: corev1.ConditionTrue, false: corev1.ConditionFalse}
	container := corev1.ContainerStatus{Name: api.MemberContainer, Ready: p.Ready || p.NodeLost}
	if p.Report != nil || p.NodeLost {
		container.State.Running = &corev1.ContainerStateRunning{}
	}

	return corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: p.Name},
		Spec:       corev1.PodSpec{NodeName: "node-" + p.Name},
		Status: corev1.PodStatus{
			ContainerStatuses: []corev1.ContainerStatus{container},
			Conditions: []corev1.PodCondition{
				{Type: corev1.PodReady, Status: value[p.Ready]},
				{Type: corev1.ContainersReady, Status: value[container.Ready]},
			},
		},
	}
}

// forward implements kube.Client.Dial.
func (s *sources) forward(ctx context.Context, pod client.ObjectKey, _ int) (net.Conn, error) {
	if s.noForwarding {
		return nil, errors.New(`cannot create resource "pods/portforward"`)
	}
	return s.dial(ctx, "tcp", pod.Name+":2381")
}

// dial connects to a member. It times out if the member is late or its node is lost, and is refused if the member is
// not running.
func (s *sources) dial(_ context.Context, _, address string) (net.Conn, error) {
	name, _, _ := net.SplitHostPort(address)
	p := s.pod(name)
	switch {
	case p.NodeLost || slices.Contains(s.late, name):
		return nil, context.DeadlineExceeded
	case p.Report == nil:
		return nil, syscall.ECONNREFUSED
	}

	near, far := net.Pipe()
	go answerOnce(far, *p.Report)
	return near, nil
}

// pod returns the named Pod, or the zero value if there is none.
func (s *sources) pod(name string) worlds.Pod {
	for _, p := range s.moment.Pods {
		if p.Name == name {
			return p
		}
	}
	return worlds.Pod{}
}

// answerOnce serves one status or activity request on conn.
func answerOnce(conn net.Conn, report admin.Status) {
	defer conn.Close()
	request, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}

	var body any = report
	if request.URL.Path == "/v1/activity" {
		report.Quorate = false // an activity request does not check the quorum
		follows := report.Leader != "" && report.Role != admin.RoleLeader
		body = admin.Activity{Status: report, Time: time.Now(), LeaderContact: follows}
	}

	fmt.Fprint(conn, "HTTP/1.0 200 OK\r\n\r\n")
	_ = json.NewEncoder(conn).Encode(body) // the client detects an incomplete response
}
