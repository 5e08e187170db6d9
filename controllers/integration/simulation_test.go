//go:build integration

package integration

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// iterationInterval is the duration of one iteration of the simulation.
const iterationInterval = 50 * time.Millisecond

// simulation stands in for the Kubernetes nodes. It schedules every Pod, runs a simulated member in it, and reports the
// Pod's status to the API server like a kubelet. A member's data belongs to its PersistentVolumeClaim, and outlives the
// Pod. One simulation serves all tests, each of which has its own namespace.
type simulation struct {
	api     client.Client
	objects cache.Cache

	mu                sync.Mutex
	rng               *rand.Rand
	network           [2]int                 // the second and third byte of the Pod addresses
	hosts             int                    // the number of Pod addresses that have been assigned
	disks             map[types.UID]*disk    // by claim
	nodes             map[types.UID]string   // the node of each claim that a Pod has used
	groups            map[string]*group      // by cluster ID
	running           map[types.UID]*process // by Pod
	unreachable       map[string]bool        // the members, as NAMESPACE/POD, that neither respond nor are ready
	operatorCutOff    map[string]bool        // the namespaces whose members are ready but ignore the operator
	crashPlans        map[string]*crashPlan  // the plan of the latest operator in each namespace
	bootstrapRequests []admin.BootstrapRequest
	// violations lists the violated invariants. TestMain fails if there are any.
	violations   []string
	incarnations uint64
}

// process is a running Pod.
type process struct {
	member *member
	ip     string
	server *http.Server
	since  metav1.Time
}

func newSimulation(objects client.Client, seen cache.Cache, seed uint64) *simulation {
	rng := rand.New(rand.NewPCG(seed, 1))
	return &simulation{
		api:     objects,
		objects: seen,
		rng:     rng,
		// Each Pod gets its own address in 127.0.0.0/8, so that all members can listen on the real admin port.
		network:        [2]int{1 + rng.IntN(200), rng.IntN(256)},
		disks:          map[types.UID]*disk{},
		nodes:          map[types.UID]string{},
		groups:         map[string]*group{},
		running:        map[types.UID]*process{},
		unreachable:    map[string]bool{},
		operatorCutOff: map[string]bool{},
		crashPlans:     map[string]*crashPlan{},
	}
}

// run runs the simulation until the context ends.
func (w *simulation) run(ctx context.Context) {
	tick := time.NewTicker(iterationInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			w.mu.Lock()
			defer w.mu.Unlock()
			for _, p := range w.running {
				_ = p.server.Close()
			}
			return
		case <-tick.C:
			w.iterate(ctx)
		}
	}
}

// iterate advances every Pod and group. Requests that the API server rejects are retried in the next iteration.
func (w *simulation) iterate(ctx context.Context) {
	pods, claims := &corev1.PodList{}, &corev1.PersistentVolumeClaimList{}
	// These objects are only read, so they need not be copied from the cache.
	if w.objects.List(ctx, pods, client.UnsafeDisableDeepCopy) != nil ||
		w.objects.List(ctx, claims, client.UnsafeDisableDeepCopy) != nil {
		return
	}

	byName := map[types.NamespacedName]corev1.PersistentVolumeClaim{}
	for _, c := range claims.Items {
		w.provisionVolume(ctx, &c)
		w.modifyVolume(ctx, &c)
		byName[client.ObjectKeyFromObject(&c)] = c
	}

	w.checkJobsExcludeMembers(pods.Items)
	podExists := map[types.UID]bool{}
	for i := range pods.Items {
		p := &pods.Items[i]
		podExists[p.UID] = true
		w.schedule(ctx, p, byName)
		w.runKubelet(ctx, p, byName[types.NamespacedName{Namespace: p.Namespace, Name: resource.ClaimName(p.Name)}])
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	for uid := range w.running {
		if !podExists[uid] {
			w.stopMember(uid)
		}
	}

	w.advanceGroups()
}

// advanceGroups advances every Raft group by one step. While a group has a leader, added members learn that they have
// joined, and removed members learn of their removal. The caller holds mu.
func (w *simulation) advanceGroups() {
	for _, g := range w.groups {
		up := w.reachableMembers(g)
		g.iterate(up, w.rng)
		for _, p := range w.running {
			d := p.member.disk
			entry := g.find(d.member)
			switch {
			case entry != nil && d.cluster == "" && g.leader != "":
				d.cluster = g.id // the leader has contacted it
			case entry == nil && d.cluster == g.id && g.leader != "":
				d.removed = true
			}
		}
	}
}

// reachableMembers returns the IDs of a group's members that run with intact data and are reachable. The caller holds
// mu.
func (w *simulation) reachableMembers(g *group) map[string]bool {
	ids := map[string]bool{}
	for _, p := range w.running {
		if d := p.member.disk; (d.cluster == g.id || d.cluster == "") && !d.corrupt && !d.removed {
			ids[d.member] = true
		}
	}
	return ids
}

// annotationNode is a claim annotation that specifies the only node that can reach the claim's volume.
const annotationNode = "test.raftsman.dev/node"

// deletedNode is a node on which no Pod is scheduled.
const deletedNode = "deleted"

// schedule simulates the scheduler with local volumes. A Pod runs on the node of its volumes, or else on the node that
// nodeOf returns. A new volume stays on the node of its first Pod.
func (w *simulation) schedule(
	ctx context.Context,
	p *corev1.Pod,
	claims map[types.NamespacedName]corev1.PersistentVolumeClaim,
) {
	var nodes []string
	for _, v := range p.Spec.Volumes {
		if v.PersistentVolumeClaim == nil {
			continue
		}
		claim := claims[types.NamespacedName{Namespace: p.Namespace, Name: v.PersistentVolumeClaim.ClaimName}]
		if claim.UID == "" {
			return
		}

		// Only this goroutine uses w.nodes.
		if node := cmp.Or(claim.Annotations[annotationNode], w.nodes[claim.UID], p.Spec.NodeName); node != "" {
			w.nodes[claim.UID] = node
			nodes = append(nodes, node)
		}
	}

	switch {
	case p.Spec.NodeName != "" || p.DeletionTimestamp != nil: // nothing to schedule
	// All the Pod's volumes are on one existing node, or on none yet.
	case !slices.Contains(nodes, deletedNode) && len(slices.Compact(nodes)) <= 1:
		node := cmp.Or(append(nodes, nodeOf(p))...)
		binding := &corev1.Binding{Target: corev1.ObjectReference{Kind: "Node", Name: node}}
		_ = w.api.SubResource("binding").Create(ctx, p, binding)
	// The Pod cannot be scheduled. Report that once.
	case len(p.Status.Conditions) == 0:
		next := p.DeepCopy()
		next.Status.Conditions = []corev1.PodCondition{{
			Type:    corev1.PodScheduled,
			Status:  corev1.ConditionFalse,
			Reason:  corev1.PodReasonUnschedulable,
			Message: "0/2 nodes are available: 2 node(s) didn't match PersistentVolume's node affinity",
		}}
		_ = w.api.Status().Update(ctx, next)
	}
}

// runKubelet simulates the kubelet for one Pod.
func (w *simulation) runKubelet(ctx context.Context, p *corev1.Pod, claim corev1.PersistentVolumeClaim) {
	w.mu.Lock()
	var refusal string
	if d := w.disks[claim.UID]; d != nil && d.refusal != "" {
		refusal = d.refusal
		w.stopMember(p.UID)
	}
	process := w.running[p.UID]
	w.mu.Unlock()
	switch {
	case p.DeletionTimestamp != nil:
		w.mu.Lock()
		w.stopMember(p.UID)
		w.mu.Unlock()
		now := int64(0)
		_ = w.api.Delete(ctx, p, &client.DeleteOptions{
			GracePeriodSeconds: &now,
			Preconditions:      metav1.NewUIDPreconditions(string(p.UID)),
		})
	case p.Spec.NodeName == "": // not scheduled yet
	case p.Labels[api.LabelJobOf] != "": // it runs until the test ends it, see endJob
	// Tests use this tag for an image that cannot be pulled.
	case strings.HasSuffix(memberContainer(p).Image, ":bad"):
		w.writeStatus(
			ctx, p, kubeletStatus(p, corev1.PodPending, "", corev1.ContainerState{
				Waiting: &corev1.ContainerStateWaiting{Reason: "ImagePullBackOff"},
			}, false, metav1.Time{}))
	case refusal != "":
		crashLoop := corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}}
		status := kubeletStatus(p, corev1.PodRunning, "", crashLoop, false, metav1.Time{})
		status.ContainerStatuses[0].LastTerminationState.Terminated = &corev1.ContainerStateTerminated{
			ExitCode: 1,
			Message:  string(admin.Termination{DataRefused: refusal}.Encode()),
		}
		w.writeStatus(ctx, p, status)
	// Start the member once its Secret and its claim exist.
	case process == nil:
		if volume, ok := w.mount(ctx, p); ok && claim.UID != "" && claim.DeletionTimestamp == nil {
			w.startMember(p, claim, volume)
		}
	default:
		w.remount(ctx, p, process.member)
		w.mu.Lock()
		ready := process.member.servesClients() && !w.unreachable[p.Namespace+"/"+p.Name]
		w.mu.Unlock()
		w.writeStatus(
			ctx, p, kubeletStatus(p, corev1.PodRunning, process.ip, corev1.ContainerState{
				Running: &corev1.ContainerStateRunning{StartedAt: process.since},
			}, ready, process.since))
	}
}

// nodeOf returns the node for a Pod: the node that it selects by host name, or else the node POOL-ORDINAL in the pool
// that it selects. Only the placement tests create Node objects for these names.
func nodeOf(p *corev1.Pod) string {
	ordinal := p.Name[strings.LastIndex(p.Name, "-")+1:]
	pool := cmp.Or(p.Spec.NodeSelector["pool"], "node")
	return cmp.Or(p.Spec.NodeSelector[corev1.LabelHostname], pool+"-"+ordinal)
}

// kubeletStatus returns the status that a kubelet reports for a Pod.
func kubeletStatus(
	p *corev1.Pod,
	phase corev1.PodPhase,
	ip string,
	state corev1.ContainerState,
	ready bool,
	since metav1.Time,
) corev1.PodStatus {
	readiness := corev1.ConditionFalse
	if ready {
		readiness = corev1.ConditionTrue
	}

	s := corev1.PodStatus{
		Phase:    phase,
		PodIP:    ip,
		QOSClass: p.Status.QOSClass,
		Conditions: []corev1.PodCondition{
			{Type: corev1.PodScheduled, Status: corev1.ConditionTrue},
			{Type: corev1.ContainersReady, Status: readiness, LastTransitionTime: since},
			{Type: corev1.PodReady, Status: readiness, LastTransitionTime: since},
		},
		ContainerStatuses: []corev1.ContainerStatus{
			{Name: memberContainer(p).Name, Image: memberContainer(p).Image, Ready: ready, State: state},
		},
	}
	if ip != "" {
		s.PodIPs = []corev1.PodIP{{IP: ip}}
	}

	return s
}

// memberContainer returns the member's container of a Pod. Sidecars are not simulated.
func memberContainer(p *corev1.Pod) corev1.Container {
	i := slices.IndexFunc(p.Spec.Containers, func(c corev1.Container) bool { return c.Name == "member" })
	return p.Spec.Containers[max(i, 0)]
}

// writeStatus writes a Pod's status if it has changed.
func (w *simulation) writeStatus(ctx context.Context, p *corev1.Pod, s corev1.PodStatus) {
	if samePodStatus(p.Status, s) {
		return
	}
	next := p.DeepCopy()
	next.Status = s
	_ = w.api.Status().Update(ctx, next)
}

// samePodStatus compares only the fields that the simulation changes.
func samePodStatus(a, b corev1.PodStatus) bool {
	brief := func(s corev1.PodStatus) string {
		ready := false
		image := ""
		waits := ""
		for _, c := range s.Conditions {
			ready = ready || (c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue)
		}

		for _, c := range s.ContainerStatuses {
			image = c.Image
			if c.State.Waiting != nil {
				waits = c.State.Waiting.Reason
			}
		}

		return fmt.Sprint(s.Phase, s.PodIP, ready, image, waits)
	}
	return brief(a) == brief(b)
}

// startMember starts the Pod's member on the disk of its claim. The member gets a new ID if the disk is empty, if its
// group has removed the old ID, or if the Pod lists its cluster as abandoned.
func (w *simulation) startMember(p *corev1.Pod, claim corev1.PersistentVolumeClaim, volume tlsVolume) {
	w.mu.Lock()
	defer w.mu.Unlock()

	d := w.disks[claim.UID]
	if d == nil {
		d = &disk{}
		w.disks[claim.UID] = d
	}
	if slices.Contains(resource.AbandonedClusters(&p.Spec), d.cluster) {
		*d = disk{}
	}

	// After a recovery, a member that starts in the old cluster could cause a split brain.
	if g := w.groups[d.cluster]; g != nil && g.recovered {
		w.violations = append(w.violations, fmt.Sprintf("%s/%s starts as a member of the abandoned cluster %s",
			p.Namespace, p.Name, g.id))
	}

	if g := w.groups[d.cluster]; d.removed || (g != nil && g.find(d.member) == nil && g.leader != "") {
		*d = disk{}
	}
	if d.member == "" {
		d.member = fmt.Sprintf("%016x", w.rng.Uint64())
	}

	w.incarnations++
	m := &member{
		w:           w,
		namespace:   p.Namespace,
		name:        p.Name,
		version:     resource.Tag(memberContainer(p).Image),
		disk:        d,
		incarnation: w.incarnations,
		tls:         volume,
	}

	m.archives = argument(p, "--archive") != ""
	ip := w.address()
	l, err := net.Listen("tcp", net.JoinHostPort(ip, fmt.Sprint(resource.AdminPort)))
	if err != nil {
		return // the address is in use: the next iteration uses another one
	}

	l = m.requireOperatorTLS(l, p.Labels[api.LabelCluster])
	s := &http.Server{Handler: w.handler(m), ErrorLog: log.New(io.Discard, "", 0)} // some tests make handshakes fail
	go func() { _ = s.Serve(l) }()
	w.running[p.UID] = &process{member: m, ip: ip, server: s, since: metav1.Now()}
}

// address returns the address of the next Pod. Addresses are reused only after a while. The caller holds mu.
func (w *simulation) address() string {
	w.hosts++
	return fmt.Sprintf("127.%d.%d.%d", w.network[0], (w.network[1]+w.hosts/250)%256, w.hosts%250+1)
}

// handler is the HTTP handler of a member behind a simulated network: the member can be unreachable, and requests can
// crash the operator, see crashPlan.
func (w *simulation) handler(m *member) http.Handler {
	real := admin.NewHandler(m)
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		w.mu.Lock()
		unreachable := w.unreachable[m.namespace+"/"+m.name] || w.operatorCutOff[m.namespace]
		f := w.crashPlans[m.namespace]
		w.mu.Unlock()
		if unreachable {
			panic(http.ErrAbortHandler)
		}
		if r.Method == http.MethodGet || f == nil {
			real.ServeHTTP(rw, r)
			return
		}

		// The crash plan may drop the request (refused), or execute it and drop the response (lost).
		refused, lost := f.decide(r.Method + " " + r.URL.Path)
		if refused {
			panic(http.ErrAbortHandler)
		}
		if lost {
			real.ServeHTTP(discard{http.Header{}}, r)
			panic(http.ErrAbortHandler)
		}

		real.ServeHTTP(rw, r)
	})
}

// discard is a response writer that drops the response.
type discard struct{ header http.Header }

func (d discard) Header() http.Header         { return d.header }
func (d discard) Write(b []byte) (int, error) { return len(b), nil }
func (d discard) WriteHeader(int)             {}

// stopMember stops the member of a Pod. The caller holds mu.
func (w *simulation) stopMember(uid types.UID) {
	if p := w.running[uid]; p != nil {
		_ = p.server.Close()
		delete(w.running, uid)
	}
}

// membersIn returns the groups that have a member in the namespace, and the processes there by Pod name. The caller
// must hold w.mu.
func (w *simulation) membersIn(namespace string) (map[string]*group, map[string]*process) {
	groups, processes := map[string]*group{}, map[string]*process{}
	for _, p := range w.running {
		if p.member.namespace != namespace {
			continue
		}
		processes[p.member.name] = p
		if g := p.member.group(); g != nil {
			groups[g.id] = g
		}
	}
	return groups, processes
}

// withGroup calls f with the namespace's group (nil if there is none) and processes, while holding w.mu.
func (w *simulation) withGroup(namespace string, f func(g *group, members map[string]*process)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	groups, processes := w.membersIn(namespace)
	for _, g := range groups {
		f(g, processes)
		return
	}
	f(nil, processes)
}

// memberIDs returns the IDs of the running members in the namespace, by Pod name.
func (w *simulation) memberIDs(namespace string) map[string]string {
	ids := map[string]string{}
	w.withGroup(namespace, func(_ *group, members map[string]*process) {
		for name, p := range members {
			ids[name] = p.member.disk.member
		}
	})
	return ids
}

// disconnect makes a member ignore the operator, and makes its Pod not ready. The member still counts towards the
// quorum of its group.
func (w *simulation) disconnect(namespace, pod string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unreachable[namespace+"/"+pod] = true
}

// reconnect undoes disconnect.
func (w *simulation) reconnect(namespace, pod string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.unreachable, namespace+"/"+pod)
}

// cutOffOperator cuts only the operator off from the members of a namespace.
func (w *simulation) cutOffOperator(namespace string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.operatorCutOff[namespace] = true
}

// loseDisks deletes Pods and their claims, as an administrator does after the loss of a disk.
func (w *simulation) loseDisks(ctx context.Context, namespace string, pods ...string) error {
	for _, pod := range pods {
		claim := &corev1.PersistentVolumeClaim{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: resource.ClaimName(pod)},
		}
		if err := w.api.Delete(ctx, claim); err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	return w.deletePods(ctx, namespace, pods...)
}

// deletePods deletes Pods.
func (w *simulation) deletePods(ctx context.Context, namespace string, pods ...string) error {
	for _, pod := range pods {
		p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: pod}}
		if err := w.api.Delete(ctx, p); err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	return nil
}
