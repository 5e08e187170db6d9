package kube

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/status"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/resource"
)

// This file collects the status for `kubectl raft status` from three sources: the status that the operator has recorded
// in the RaftCluster, the Pods, and the members themselves. Any of them may be unavailable or out of date. Where they
// disagree, a member's own report takes precedence over its Pod, and the Pod over the RaftCluster.

// The names of the containers whose state and logs the plugin reads. Admission webhooks may inject other containers.
const (
	memberContainer   = "member"
	operatorContainer = "operator"
)

// readResult is the result of an API request.
type readResult[T any] struct {
	value T
	err   error
}

// readAsync calls read in the background. The returned function waits for its result.
func readAsync[T any](ctx context.Context, read func(context.Context) (T, error)) func() readResult[T] {
	var result readResult[T]
	done := make(chan struct{})
	go func() {
		defer close(done)
		result.value, result.err = read(ctx)
	}()

	return func() readResult[T] {
		<-done
		return result
	}
}

func (c *Client) timeout() time.Duration { return cmp.Or(c.Timeout, status.Timeout) }

// Inspect collects the status of the cluster within Client.Timeout. Anything that cannot be read in time is reported as
// a check.
func (c Cluster) Inspect(ctx context.Context) *status.Cluster {
	ctx, cancel := context.WithTimeout(ctx, c.client.timeout())
	defer cancel()

	backups := readAsync(ctx, c.backups)
	schedules := readAsync(ctx, c.schedules)
	operators := readAsync(ctx, c.client.operatorPods)
	pods := readAsync(ctx, c.pods)
	members := readAsync(ctx, func(ctx context.Context) ([]status.Member, error) { return c.askMembers(ctx, pods) })

	now := time.Now()
	s := c.describe(now)
	c.describeBackups(s, backups(), schedules(), now)

	s.Members = members().value
	for i := range s.Members {
		s.Members[i].Routine = c.routineAbsence(s.Members[i].Name, now)
	}
	s.Complete = pods().err == nil
	s.Outdated = s.Complete && slices.ContainsFunc(s.Members, c.differsFromRecord)
	s.AssessBehindService()

	c.checkConditions(s)
	c.checkArchive(s, schedules())
	c.checkCertificates(s, now)
	c.checkBackups(s, backups(), schedules(), now)
	c.checkRestore(s)
	c.checkMigration(s)
	c.checkOperator(s, operators(), now)
	if err := members().err; err != nil {
		s.Add(topicAccess, accessResult(err), "", "the members were not queried: %v", err)
	}
	return s
}

// isRoutine reports whether the operator is running an operation in which nothing has failed. Only the operator can
// tell a normal start from a failed one, so this relies on the condition Degraded.
func (c Cluster) isRoutine(now time.Time) bool {
	op := c.Status.Operation
	if op == nil {
		return false
	}

	// The operator reports a bad placement only if no member has failed.
	degraded := c.condition(api.ConditionDegraded)
	if degraded.Status != metav1.ConditionFalse && api.ClassOf(degraded.Reason) != api.ClassPlacement {
		return false
	}

	// An operator that is not running cannot report that the operation has missed its deadline.
	return now.Sub(op.LastProgressTime.Time) <= c.Spec.ProgressDeadline.Or(model.DefaultDeadline)
}

// routineAbsence explains why the operator's current operation keeps the named member from serving, or returns "" if it
// does not.
func (c Cluster) routineAbsence(member string, now time.Time) string {
	if !c.isRoutine(now) {
		return ""
	}

	op := c.Status.Operation
	ordinal := model.Spec{Name: c.Name}.Ordinal(member)
	switch {
	case slices.Contains(op.StartingMembers, member):
		return "the operator is starting it"
	case op.Type == api.OperationScaleIn && ordinal >= c.DesiredReplicas():
		return "the operator is removing it"
	}
	return ""
}

// differsFromRecord reports whether the readiness of a member's Pod has changed since the operator wrote the status.
func (c Cluster) differsFromRecord(m status.Member) bool {
	wasReady := func(recorded api.MemberStatus) bool { return recorded.Name == m.Name && recorded.Ready }
	return m.Ready != slices.ContainsFunc(c.Status.Members, wasReady)
}

// describe returns the cluster-wide part of the status, based only on the RaftCluster.
func (c Cluster) describe(now time.Time) *status.Cluster {
	s := &status.Cluster{
		Name:      c.Name,
		Namespace: c.Namespace,
		ClusterID: c.Status.ClusterID,
		Recorded:  new(c.recordedVerdict()),
		Operation: c.describeOperation(now),
		Rollback:  c.describeRollback(),
	}
	if upgrade := c.Status.Upgrade; upgrade != nil {
		s.UpgradeTo = upgrade.TargetVersion
	}

	if lag, known := c.Status.Archive.Lag(now); known {
		var replayBytes *int64
		if size := c.Status.Archive.ReplaySize; size != nil {
			replayBytes = new(size.Value())
		}
		earliest := cmp.Or(c.Status.Archive.EarliestRestorableTime, &metav1.Time{})
		s.Archive = status.DescribeArchive(earliest.Time, c.Status.Archive.Revision, lag, replayBytes)
		s.Proof = c.recordedProof().Describe()
	}

	tls := c.Status.TLS
	if tls.CertificateExpirationTime != nil {
		s.CertificateExpirationTime = tls.CertificateExpirationTime.Time
		s.Certificates = "the earliest " + describeExpiry(s.CertificateExpirationTime, now)
	}
	if tls.Rotation != "" {
		s.Certificates += fmt.Sprintf("; the CAs are being replaced (%s)", tls.Rotation)
	}
	return s
}

// describeRollback explains until when an unfinalized upgrade can be rolled back.
func (c Cluster) describeRollback() string {
	const until = "you can roll back until "
	upgrade := cmp.Or(c.Status.Upgrade, &api.UpgradeStatus{})

	switch {
	case upgrade.Finalizing:
		return "you can no longer roll back, because the operator is finalizing it"
	case upgrade.Problem != "":
		return "you can still roll back, because " + upgrade.Problem
	case upgrade.TargetVersion != "" && c.Annotations[api.AnnotationFinalizeUpgrade] == upgrade.TargetVersion:
		return until + "the operator finalizes it, which has been requested and may happen at any moment"
	case c.Spec.AutoFinalize.Delay() == 0:
		return until + "you run kubectl raft finalize-upgrade -n " + c.Namespace + " " + c.Name
	case !upgrade.FinalizationTime.IsZero():
		return until + "the operator finalizes it, which is due at " +
			upgrade.FinalizationTime.UTC().Format(time.RFC3339)
	}
	return until + "the operator finalizes it, which is not scheduled yet"
}

func describeExpiry(at, now time.Time) string {
	if at.Before(now) {
		return fmt.Sprintf("expired %s ago", output.Duration(now.Sub(at)))
	}
	return "expires in " + output.Duration(at.Sub(now))
}

// condition returns the RaftCluster's condition of the given type, or the zero value if there is none.
func (c Cluster) condition(kind string) metav1.Condition {
	return *cmp.Or(meta.FindStatusCondition(c.Status.Conditions, kind), &metav1.Condition{})
}

// recordedVerdict returns the cluster's availability as the operator last recorded it in the conditions.
func (c Cluster) recordedVerdict() status.Verdict {
	v := status.Verdict{Source: status.SourceOperator}
	available := c.condition(api.ConditionAvailable)
	isBootstrapping := c.condition(api.ConditionInitialized).Status == metav1.ConditionFalse &&
		c.Status.ReadyReplicas == 0

	switch {
	case available.Status == metav1.ConditionTrue && isBootstrapping: // has a quorum, but does not serve clients yet
		v.State, v.Why = status.Unavailable, api.ReasonForming
	case available.Status == metav1.ConditionTrue:
		v.State = status.Available
		if n := c.Status.FailureTolerance; n != nil {
			v.Survives = new(int(*n))
		}
	case available.Status == metav1.ConditionFalse && available.Reason == api.ReasonHibernated:
		v.State = status.Hibernated
	case available.Status == metav1.ConditionFalse && available.Reason == api.ReasonStandby:
		v.State = status.Standby
	case available.Status == metav1.ConditionFalse:
		v.State, v.Why = status.Unavailable, available.Reason
		v.Runbook = api.RunbookOf(available.Reason)
	default:
		v.State, v.Why = status.Unknown, cmp.Or(available.Reason, "the RaftCluster has no status yet")
		v.Runbook = cmp.Or(api.RunbookOf(available.Reason), api.RunbookOperatorNotRunning)
	}
	return v
}

// describeOperation describes the operator's current operation, or returns "" if the operator is idle.
func (c Cluster) describeOperation(now time.Time) string {
	progressing := c.condition(api.ConditionProgressing)
	message := c.Status.FullMessage(progressing)

	op := c.Status.Operation
	switch {
	case op != nil:
		return fmt.Sprintf("%s, for %s: %s", op.Type, output.Duration(now.Sub(op.StartTime.Time)), message)
	case progressing.Status == metav1.ConditionTrue:
		return message
	}
	return ""
}

// askMembers queries each member for its status report. If the members cannot be queried, it returns the cause,
// together with the members as Kubernetes describes them.
func (c Cluster) askMembers(ctx context.Context, pods func() readResult[[]corev1.Pod]) ([]status.Member, error) {
	reach := readAsync(ctx, c.metricsPorts)
	members := c.members(ctx, pods())

	ports := reach()
	if apierrors.IsForbidden(ports.err) {
		return members, missingPermission("get the Secret " + c.Name + "-metrics and create pods/portforward")
	}
	if ports.err != nil {
		return members, ports.err
	}

	asked := status.Cluster{Members: slices.Clone(members)}
	asked.Ask(ctx, admin.Client{HTTP: ports.value.http}, func(m status.Member) string {
		if m.Probe == admin.ProbeStopped {
			return ""
		}
		return ports.value.url(m.Name)
	})

	// A rejected port-forward request yields an untyped error, so match the text of the API server's response.
	refused := func(m status.Member) bool { return strings.Contains(m.NoAnswerReason, `resource "pods/portforward"`) }
	if slices.ContainsFunc(asked.Members, refused) {
		return members, missingPermission("create pods/portforward")
	}
	return asked.Members, nil
}

// missingPermission is an error that describes an action that the user is not authorized to perform.
type missingPermission string

func (r missingPermission) Error() string { return "this requires permission to " + string(r) }

// members returns the members as the RaftCluster, their Pods and their nodes describe them.
func (c Cluster) members(ctx context.Context, pods readResult[[]corev1.Pod]) (members []status.Member) {
	for _, m := range c.Status.Members {
		if c.isReplaced(m) {
			continue
		}

		members = append(members, status.Member{
			Name:    m.Name,
			ID:      m.ID,
			Role:    strings.ToLower(string(m.Role)),
			Ready:   m.Ready,
			Disk:    strings.ToLower(string(m.Disk)),
			Version: m.Version,
			Node:    m.NodeName,
			Zone:    m.Zone,
		})
	}

	if pods.err != nil { // fall back to the RaftCluster alone
		return members
	}

	for _, pod := range pods.value {
		if !slices.ContainsFunc(members, func(m status.Member) bool { return m.Name == pod.Name }) {
			members = append(members, status.Member{Name: pod.Name})
		}
	}
	slices.SortStableFunc(members, func(a, b status.Member) int { // by ordinal
		return cmp.Or(cmp.Compare(len(a.Name), len(b.Name)), cmp.Compare(a.Name, b.Name))
	})

	for i := range members {
		members[i].Probe = c.addPod(ctx, &members[i], pods.value)
	}
	return members
}

// addPod adds the state of the member's Pod to m, and returns whether the member is stopped, not ready or ready.
func (c Cluster) addPod(ctx context.Context, m *status.Member, pods []corev1.Pod) admin.Probe {
	i := slices.IndexFunc(pods, func(p corev1.Pod) bool { return p.Name == m.Name })
	if i < 0 {
		m.Ready, m.NoAnswerReason = false, "it has no Pod"
		return admin.ProbeStopped
	}

	pod := &pods[i]
	if m.Node != pod.Spec.NodeName {
		m.Node, m.Zone = pod.Spec.NodeName, pod.Labels[corev1.LabelTopologyZone]
	}
	m.Ready = isReady(pod)

	if !m.Ready && c.client.nodeIsNotReady(ctx, pod) {
		m.NoAnswerReason = fmt.Sprintf("its node %s is not ready", m.Node)
		m.Runbook = api.ReasonNodeNotReady
		return admin.ProbeStopped // port-forwarding needs the kubelet
	}

	m.NoAnswerReason = whyNotRunning(pod)
	if podCondition(pod, corev1.PodScheduled).Status == corev1.ConditionFalse {
		m.Runbook = api.ReasonPodBlocked
	}

	memberIsReady := func(s corev1.ContainerStatus) bool { return s.Name == memberContainer && s.Ready }
	switch {
	case m.NoAnswerReason != "":
		return admin.ProbeStopped
	case m.Ready || slices.ContainsFunc(pod.Status.ContainerStatuses, memberIsReady): // ignore unready sidecars
		return admin.ProbeReady
	}
	return admin.ProbeNotReady
}

func podCondition(pod *corev1.Pod, kind corev1.PodConditionType) corev1.PodCondition {
	for _, c := range pod.Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	return corev1.PodCondition{}
}

func isReady(pod *corev1.Pod) bool {
	return podCondition(pod, corev1.PodReady).Status == corev1.ConditionTrue && pod.DeletionTimestamp == nil
}

// nodeIsNotReady reports whether Kubernetes has lost contact with the Pod's node.
func (c *Client) nodeIsNotReady(ctx context.Context, pod *corev1.Pod) bool {
	if pod.Spec.NodeName == "" {
		return false
	}

	var node corev1.Node
	if err := c.Objects.Get(ctx, client.ObjectKey{Name: pod.Spec.NodeName}, &node); err != nil {
		return resource.LostByNode(pod) // the "view" ClusterRole cannot read nodes
	}
	return !resource.NodeIsReady(&node)
}

// whyNotRunning explains why the Pod's member container is not running, or returns "" if it is running.
func whyNotRunning(pod *corev1.Pod) string {
	if scheduled := podCondition(pod, corev1.PodScheduled); scheduled.Status == corev1.ConditionFalse {
		return "its Pod has no node: " + admin.Shorten(scheduled.Message, 400)
	}

	for _, container := range pod.Status.ContainerStatuses {
		state := container.State
		switch {
		case container.Name != memberContainer:
		case state.Running != nil:
			return ""
		case state.Waiting != nil:
			return "its container is not running: " + state.Waiting.Reason
		case state.Terminated != nil:
			return fmt.Sprintf("its container has stopped with exit code %d", state.Terminated.ExitCode)
		}
	}
	return "its Pod has not started: " + cmp.Or(pod.Status.Reason, string(pod.Status.Phase))
}
