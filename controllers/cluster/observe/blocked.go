package observe

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// This file explains why a member's Pod does not work, in words that go into the RaftCluster's status. It has three
// entry points:
//
//	function            the Pod                         example of a result
//	blockedPods         is missing, or is not running   no volume for claim data-demo-0: ...
//	notReadyReason      runs, but is not ready          its readiness gate ... is not True
//	unreachableReason   does not answer the operator    no answer on port ...

// maxQuote is the maximum length, in bytes, of a quoted Kubernetes message. The limit is needed because scheduler
// messages grow with the number of nodes.
const maxQuote = 700

// blockedPods appends the Pods that should be running but are not to s.Seen.Blocked, each with the reason that
// Kubernetes reports.
//
// Most reasons are in the Pod's status. Some exist only as events: why a Pod or a claim cannot be created (quota,
// admission, a missing PriorityClass), why a claim has no volume, and why a volume cannot be mounted. Events are not
// cached, so they are read only for the first Pod that has not started. If the operator has no permission to read
// events, those reasons are not reported.
func (o Observer) blockedPods(ctx context.Context, s *Observation) {
	if s.Seen.StatefulSet == nil {
		return
	}

	archiveAdvice := sync.OnceValue(func() string { return o.archiveClaimAdvice(ctx, s) })
	eventsRead := false
	for n := range s.Seen.StatefulSet.Replicas {
		name := s.Want.Pod(n)
		// s.Seen.Pods is the planner's view of s.pods, with the same indexes.
		i := slices.IndexFunc(s.pods, func(p corev1.Pod) bool { return p.Name == name })
		exists := i >= 0
		started := exists && s.pods[i].Status.PodIP != ""

		var why string
		switch {
		case exists && s.pods[i].DeletionTimestamp != nil:
			why = terminatingReason(&s.pods[i])
		// The member has answered the operator, so it is running.
		case exists && s.Seen.Pods[i].Report != nil:
			continue
		case !started && !eventsRead:
			eventsRead = true
			why = o.notStartedReason(ctx, s, name, i)
		case exists:
			why = notRunningReason(&s.pods[i])
		}
		if why == "" && exists {
			why = unscheduledReason(&s.pods[i], time.Now())
		}
		if why == "" {
			continue
		}

		advice := s.foreignClaimAdvice(name)
		if advice == "" && !started {
			advice = archiveAdvice()
		}
		// The status quotes the reason of the first blocked Pod. Clear the Pod's other explanation, so that the status
		// does not give the reason twice.
		isFirstBlocked := len(s.Seen.Blocked) == 0
		if exists && isFirstBlocked {
			s.Seen.Pods[i].UnreachableReason = ""
		}
		s.Seen.Blocked = append(s.Seen.Blocked, model.BlockedPod{
			Name:      name,
			Reason:    advice + why,
			SettingUp: exists && isSettingUp(&s.pods[i], time.Now()),
		})
	}
}

// setupPatience is how long Kubernetes may take to give a new Pod a node, its volumes and its network. These messages
// are part of many normal starts, and usually end within seconds:
//
//	FailedScheduling     pod has unbound immediate PersistentVolumeClaims   the volume is being provisioned
//	FailedAttachVolume   Multi-Attach error for volume ...                  the previous node is detaching it
//	FailedMount          failed to sync secret cache                        the kubelet waits for only one second
const setupPatience = time.Minute

// unscheduledReason reports a Pod that has no node after setupPatience, and returns "" for any other Pod. Kubernetes
// records no warning if the Pod's scheduler or the provisioner of its volume is not installed.
func unscheduledReason(p *corev1.Pod, now time.Time) string {
	if p.Spec.NodeName != "" || p.DeletionTimestamp != nil || now.Sub(p.CreationTimestamp.Time) < setupPatience {
		return ""
	}
	return fmt.Sprintf("it has not been assigned to a node: check that its scheduler and its volume provisioner are "+
		"running, see: kubectl describe -n %s pod/%s pvc/%s", p.Namespace, p.Name, resource.ClaimName(p.Name))
}

// isSettingUp reports whether p is younger than setupPatience, and has not got as far as a failing container. A wrong
// image or a crash is thus reported at once.
func isSettingUp(p *corev1.Pod, now time.Time) bool {
	hasEnded := p.DeletionTimestamp != nil || p.Status.Phase == corev1.PodFailed
	hasFailingContainer := slices.ContainsFunc(containerStatuses(p), func(c corev1.ContainerStatus) bool {
		return containerFailure(p, c) != ""
	})
	return now.Sub(p.CreationTimestamp.Time) < setupPatience && !hasEnded && !hasFailingContainer
}

// foreignClaimAdvice returns a prefix for the blocked Pod's reason if the Pod's claim may belong to another program,
// and "" otherwise.
func (s *Observation) foreignClaimAdvice(pod string) string {
	if !slices.ContainsFunc(s.Seen.Claims, func(c model.Claim) bool { return c.Pod == pod && c.Foreign }) {
		return ""
	}
	return fmt.Sprintf("claim %s already existed; if it belongs to another program, such as etcd, "+
		"give the RaftCluster another name; ", resource.ClaimName(pod))
}

// archiveClaimAdvice returns a prefix for the reason of a Pod that has not started, if the members cannot share the
// claim that holds the backup archive. Kubernetes does not report that cause. Otherwise it returns "".
func (o Observer) archiveClaimAdvice(ctx context.Context, s *Observation) string {
	c := s.Cluster
	if s.Want.Replicas < 2 || !c.Archives() || c.Spec.Backup.Target.Volume == nil {
		return ""
	}

	target := &corev1.PersistentVolumeClaim{}
	key := client.ObjectKey{Namespace: c.Namespace, Name: string(c.Spec.Backup.Target.Volume.ClaimName)}
	if o.Live.Get(ctx, key, target) != nil || slices.Contains(target.Spec.AccessModes, corev1.ReadWriteMany) {
		return ""
	}
	return fmt.Sprintf("all members mount claim %s for the archive: use one that is ReadWriteMany, "+
		"or set backup.archive.enabled to false; ", key.Name)
}

// terminatingReason explains why the deleted Pod p still exists after its grace period. It returns "" until the grace
// period has ended.
func terminatingReason(p *corev1.Pod) string {
	const slack = 10 * time.Second // for clock skew and the kubelet's delay
	switch {
	case time.Since(p.DeletionTimestamp.Time) < slack: // DeletionTimestamp is the end of the grace period
		return ""
	case len(p.Finalizers) > 0:
		return "it is being deleted and waits for the removal of its finalizers: " + strings.Join(p.Finalizers, ", ")
	}
	return fmt.Sprintf("it is being deleted, but node %s does not confirm that it has stopped; if that node is "+
		"permanently down, run: kubectl taint node %s node.kubernetes.io/out-of-service=nodeshutdown:NoExecute",
		p.Spec.NodeName, p.Spec.NodeName)
}

// notStartedReason explains why the named Pod has not started. i is the Pod's index in s.pods, or -1 if the Pod does
// not exist. The reason comes from the first of these sources that applies: a dry-run creation if the Pod does not
// exist, the claim's events if the claim has no volume, the Pod's status, and the Pod's events.
func (o Observer) notStartedReason(ctx context.Context, s *Observation, name string, i int) string {
	if i < 0 {
		// Kubernetes records only 25 warnings about an object, and after that one every five minutes, so a dry run is
		// more reliable than events. The events add the rejections that only the StatefulSet controller sees, such as a
		// rejected claim.
		err := o.DryRun.Create(ctx, resource.Pod(s.set, name), client.DryRunAll)
		if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) {
			return Truncate(err.Error(), maxQuote)
		}
		return lastWarning(o.creationEvents(ctx, s, name))
	}

	c := slices.IndexFunc(s.Seen.Claims, func(c model.Claim) bool { return c.Pod == name })
	if c >= 0 && !s.Seen.Claims[c].Bound {
		if why := lastWarning(listEvents(ctx, o.Live, s.Cluster.Namespace, s.Seen.Claims[c].UID)); why != "" {
			return fmt.Sprintf("no volume for claim %s: %s", resource.ClaimName(name), why)
		}
		return notRunningReason(&s.pods[i])
	}
	if why := notRunningReason(&s.pods[i]); why != "" {
		return why
	}
	return lastWarning(listEvents(ctx, o.Live, s.Cluster.Namespace, s.Seen.Pods[i].UID))
}

// creationEvents returns the StatefulSet's events about the named Pod.
//
// A Pod that the current operation starts is missing for a moment, although nothing is wrong. Earlier events are left
// out for such a Pod. The newest of them may be a warning whose cause is long gone, because Kubernetes has dropped the
// event about the success that followed.
func (o Observer) creationEvents(ctx context.Context, s *Observation, pod string) []corev1.Event {
	var since time.Time
	if op := s.Seen.Persisted.Operation; op != nil && slices.Contains(op.StartingMembers, pod) {
		since = op.StartTime.Time
	}

	events := listEvents(ctx, o.Live, s.Cluster.Namespace, s.Seen.StatefulSet.UID)
	return slices.DeleteFunc(events, func(e corev1.Event) bool {
		return !strings.Contains(e.Message, " Pod "+pod+" ") || eventTime(&e).Before(since)
	})
}

// listEvents returns the events about the object with the given UID, or nil if they cannot be read.
func listEvents(ctx context.Context, live client.Reader, namespace, uid string) []corev1.Event {
	list := &corev1.EventList{}
	err := live.List(ctx, list, client.InNamespace(namespace), client.MatchingFields{"involvedObject.uid": uid})
	if err != nil {
		return nil
	}
	return list.Items
}

// lastWarning returns the message of the newest event if that event is a warning. Otherwise the problem is solved, and
// it returns "".
func lastWarning(events []corev1.Event) string {
	if len(events) == 0 {
		return ""
	}
	last := slices.MaxFunc(events, func(a, b corev1.Event) int {
		// If a warning and a normal event have the same time, the warning counts as newer.
		return cmp.Or(eventTime(&a).Compare(eventTime(&b)), cmp.Compare(isWarning(&a), isWarning(&b)))
	})
	if isWarning(&last) == 0 {
		return ""
	}

	// Strip the prefix that the StatefulSet controller adds to every API server error.
	if _, why, found := strings.Cut(last.Message, "failed error: "); found {
		last.Message = why
	}
	return Truncate(last.Message, maxQuote)
}

// eventTime returns when e was last recorded. It truncates to whole seconds, because older clients record no fractions.
func eventTime(e *corev1.Event) time.Time {
	at := e.LastTimestamp.Time
	if e.EventTime.After(at) {
		at = e.EventTime.Time
	}
	if e.Series != nil && e.Series.LastObservedTime.After(at) {
		at = e.Series.LastObservedTime.Time
	}
	return at.Truncate(time.Second)
}

// isWarning returns 1 if e reports a problem and 0 otherwise, so that events can be sorted by the result. FailedBinding
// is a problem, although Kubernetes reports it as a normal event. A failed probe (Unhealthy) is not: it shows that the
// Pod is running, and is common right after the start.
func isWarning(e *corev1.Event) int {
	if (e.Type == corev1.EventTypeWarning && e.Reason != "Unhealthy") || e.Reason == "FailedBinding" {
		return 1
	}
	return 0
}

// notRunningReason returns the reason that the status of p gives for the Pod not running, or "" if it gives none.
func notRunningReason(p *corev1.Pod) string {
	if p.Status.Phase == corev1.PodFailed && p.Status.Reason != "" {
		return quote(p.Status.Reason, p.Status.Message)
	}

	for _, c := range containerStatuses(p) {
		if why := containerFailure(p, c); why != "" {
			return why
		}
	}

	for _, cond := range p.Status.Conditions {
		if cond.Type == corev1.PodScheduled && cond.Status == corev1.ConditionFalse {
			return quote(cond.Reason, cond.Message)
		}
	}

	return ""
}

func containerStatuses(p *corev1.Pod) []corev1.ContainerStatus {
	return slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses)
}

// containerFailure explains why container c of Pod p is failing. It returns "" if the container is not failing.
func containerFailure(p *corev1.Pod, c corev1.ContainerStatus) string {
	stopped := func(end *corev1.ContainerStateTerminated, flag string) string {
		return fmt.Sprintf("container %s stopped with exit code %d (%s), see: kubectl logs %s-n %s %s -c %s",
			c.Name, end.ExitCode, end.Reason, flag, p.Namespace, p.Name, c.Name)
	}
	// added is true for a container that the user or an admission webhook has added to the Pod.
	added := !slices.Contains([]string{"", api.MemberContainer, api.JobContainer}, c.Name)
	// The kubelet stops the sidecars when a Pod is deleted or its Job has ended, which is not a failure.
	ending := p.DeletionTimestamp != nil || containerState(p, api.JobContainer).Terminated != nil

	// A crash loop alternates between the states Terminated and Waiting. Terminated is reported only for an added
	// container.
	if end := c.State.Terminated; end != nil && end.ExitCode != 0 && added && !ending {
		return stopped(end, "")
	}

	waiting := c.State.Waiting
	if waiting == nil {
		return ""
	}
	if last := c.LastTerminationState.Terminated; waiting.Reason == "CrashLoopBackOff" && last != nil {
		return quote(waiting.Reason, stopped(last, "--previous "))
	}

	// ErrImagePull and ImagePullBackOff are errors, for example, whereas ContainerCreating is part of a normal start.
	isError := strings.HasPrefix(waiting.Reason, "Err") || strings.HasSuffix(waiting.Reason, "BackOff")
	if !isError && waiting.Message == "" {
		return ""
	}
	if added {
		return "container " + c.Name + ": " + quote(waiting.Reason, waiting.Message)
	}
	return quote(waiting.Reason, waiting.Message)
}

// notReadyReason returns the sidecar, init container or readiness gate that keeps p from being ready, with the reason.
// It returns "" if there is none.
func notReadyReason(p *corev1.Pod) string {
	// added lists the containers other than the member's that are not ready.
	added := slices.DeleteFunc(containerStatuses(p), func(c corev1.ContainerStatus) bool {
		return c.Name == api.MemberContainer || c.Ready
	})
	// Prefer a container that is failing to one that is merely not ready.
	for _, c := range added {
		if why := containerFailure(p, c); why != "" {
			return why
		}
	}
	// An init container that has finished is no obstacle. Neither is a waiting container without a failure, which is
	// starting or waits for another container.
	for _, c := range added {
		finished := c.State.Terminated != nil && slices.ContainsFunc(p.Spec.InitContainers,
			func(init corev1.Container) bool { return init.Name == c.Name })
		if c.State.Waiting == nil && !finished {
			return fmt.Sprintf("container %s is not ready, see: kubectl logs -n %s %s -c %s",
				c.Name, p.Namespace, p.Name, c.Name)
		}
	}

	// A readiness gate is worth reporting only once the member runs.
	memberStarted := containerState(p, api.MemberContainer).Running != nil
	for _, gate := range p.Spec.ReadinessGates {
		if memberStarted && !hasCondition(p, gate.ConditionType) {
			return fmt.Sprintf("its readiness gate %s is not True", gate.ConditionType)
		}
	}
	return ""
}

// hasFailingSidecar reports whether a container other than the member's is not ready because of a failure. A container
// that has been restarted counts, because it is briefly running between two crashes.
func hasFailingSidecar(p *corev1.Pod) bool {
	return slices.ContainsFunc(containerStatuses(p), func(c corev1.ContainerStatus) bool {
		return c.Name != api.MemberContainer && !c.Ready && (c.RestartCount > 0 || containerFailure(p, c) != "")
	})
}

// sidecarSettleTime is how long a sidecar must run after a crash before it no longer counts as failing. Without it,
// the status would report a healthy cluster between two crashes.
const sidecarSettleTime = api.DefaultMinReadySeconds * time.Second

// recentSidecarCrash describes a container other than the member's that has crashed, and has not run for
// sidecarSettleTime since. It returns "" if there is none.
func recentSidecarCrash(p *corev1.Pod, now time.Time) string {
	for _, c := range containerStatuses(p) {
		if c.Name == api.MemberContainer || !hasCrashed(c) {
			continue
		}
		if running := c.State.Running; running != nil && now.Sub(running.StartedAt.Time) < sidecarSettleTime {
			return fmt.Sprintf("container %s has just been restarted, see: kubectl logs --previous -n %s %s -c %[1]s",
				c.Name, p.Namespace, p.Name)
		}
	}
	return ""
}

func hasCondition(p *corev1.Pod, kind corev1.PodConditionType) bool {
	return slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == kind && c.Status == corev1.ConditionTrue
	})
}

func quote(word, message string) string {
	if message == "" {
		return word
	}
	return Truncate(word+": "+message, maxQuote)
}

// Truncate shortens text to at most the given number of bytes. It keeps both ends (see admin.Shorten).
func Truncate(text string, most int) string { return admin.Shorten(text, most) }

// unreachableReason explains why the member in Pod p does not respond. The text goes into the status, so it must stay
// the same as long as the situation does not change.
func unreachableReason(p *corev1.Pod) string {
	if why := notRunningReason(p); why != "" {
		return why
	}

	for _, c := range p.Status.ContainerStatuses {
		if w := c.State.Waiting; w != nil && w.Reason != "" {
			return cmp.Or(notReadyReason(p), w.Reason) // the member may be waiting for an init container
		}
		if c.State.Terminated != nil {
			return "its container has stopped"
		}
	}

	if p.Status.PodIP == "" {
		return "it has not started yet"
	}

	return fmt.Sprintf("no answer on port %d; if this does not change, check its log and the NetworkPolicies",
		resource.AdminPort)
}

// failedHandshake reports whether err means that the operator rejected the member's certificate, or that the member
// sent a TLS alert.
func failedHandshake(err error) bool {
	alert, ok := errors.AsType[*net.OpError](err)
	alerted := ok && alert.Op == "remote error"
	untrusted := errors.As(err, &x509.UnknownAuthorityError{}) || errors.As(err, &x509.CertificateInvalidError{})
	return alerted || untrusted || errors.Is(err, pki.ErrIdentity)
}
