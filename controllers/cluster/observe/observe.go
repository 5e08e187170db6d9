// Package observe collects the state of a RaftCluster for the planner: the Kubernetes objects, mostly from the cache,
// and the status that each member reports. A member's failure is recorded in the observation, and never makes the
// observation fail.
//
// The package makes no decisions. Where an observation depends on a choice, such as which PersistentVolumeClaims to
// expand in a dry run, it asks package model.
package observe

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	quantity "k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/secrets"
	"raftsman.dev/controllers/resource"
)

// requestTimeout is the timeout of a status request to a member. All members are queried concurrently, so unresponsive
// members delay a reconcile by this much only once.
const requestTimeout = 2 * time.Second

// Observer collects the observations of RaftClusters.
type Observer struct {
	// Objects reads Kubernetes objects. It may be a cache, because package act checks the important facts again.
	Objects client.Reader
	// DryRun sends dry-run requests, which change nothing.
	DryRun client.Writer
	// Live reads from the API server. It is used for objects that are not cached: events, and objects without the label
	// that the cache selects.
	Live client.Reader
	// Secrets reads the cluster's Secrets, which include the credentials for requests to members.
	Secrets  *secrets.Store
	Defaults resource.Defaults
	// Version is the operator's release version.
	Version string
	// NoSigner explains why the operator does not sign Pod certificates. It is empty if the operator signs them.
	NoSigner string
	// Reports remembers the members' last reports. It may be nil.
	Reports *Reports
	Nodes   *Nodes
	// Absences measures how long members have been waiting for their lost nodes. It may be nil.
	Absences *Absences
}

// memberContainer returns the member's container in spec, or an empty container if there is none. It searches by name,
// because admission may add other containers before and after it.
func memberContainer(spec *corev1.PodSpec) corev1.Container {
	for _, c := range spec.Containers {
		if c.Name == api.MemberContainer {
			return c
		}
	}
	return corev1.Container{}
}

// exceeds reports whether list has a larger amount of any resource than other.
func exceeds(list, other corev1.ResourceList) bool {
	for name, amount := range list {
		if amount.Cmp(other[name]) > 0 {
			return true
		}
	}
	return false
}

// Observation holds one RaftCluster object, its desired state (Want) and its actual state (Seen).
type Observation struct {
	Cluster *api.RaftCluster
	Want    model.Spec
	Seen    model.Observation
	Secrets *secrets.Set
	// Edits are the changes by other field managers that the next apply will revert.
	Edits []Edit
	pods  []corev1.Pod // in the order of Seen.Pods
	// claims are the objects from which Seen.Claims was built, keyed by Pod name.
	claims map[string]*corev1.PersistentVolumeClaim
	// set is the StatefulSet. It is read only once, so that its revision and its template are consistent.
	set *appsv1.StatefulSet
}

// AdminURL returns the base URL of the admin endpoint of the member in Pod p.
func AdminURL(p model.Pod) string {
	return "https://" + net.JoinHostPort(p.IP, strconv.Itoa(resource.AdminPort))
}

// Observe collects the state of the RaftCluster with the given key. It returns an error if the RaftCluster does not
// exist, or if reading from the API server fails.
func (o Observer) Observe(ctx context.Context, key types.NamespacedName) (*Observation, error) {
	c := &api.RaftCluster{}
	if err := o.Objects.Get(ctx, key, c); err != nil {
		return nil, fmt.Errorf("read the RaftCluster: %w", err)
	}

	s := &Observation{Cluster: c, Want: desired(c, resource.Image(c, o.Defaults)), Secrets: o.Secrets.Load(ctx, c)}
	s.Seen.Persisted = persisted(c)
	s.Want.Users, s.Want.NoSigner = model.Users(c.AccessEntries()), o.NoSigner
	s.Want.OperatorVersion = o.Version
	if err := cmp.Or(c.Spec.CheckMemberTemplates(), c.Spec.CheckJobTemplates()); err != nil {
		s.Want.TemplateProblem = Truncate(err.Error(), maxQuote)
	}
	s.Want.HasPasswords = len(c.Passwords()) > 0

	// The order matters, because each step uses what the previous steps have observed.
	steps := []func(context.Context, *Observation) error{
		o.standbyKey, o.statefulSet, o.pods, o.claims, o.objects, o.dataSources, o.upgradeBackup,
	}
	for _, step := range steps {
		if err := step(ctx, s); err != nil {
			return nil, err
		}
	}
	s.Seen.Persisted.BootstrapMember = bootstrapMember(c, s.Seen.Pods)
	s.Seen.MissingArchiveSecret = o.missingArchiveSecret(ctx, s)
	s.Want.Storage = s.Seen.NeededStorage(s.Want)
	o.tryExpansion(ctx, s)
	s.Seen.ClassProblem = o.classProblem(ctx, s)
	o.placement(ctx, s)
	o.Absences.record(key, s.Seen, time.Now())
	o.blockedPods(ctx, s)
	o.preflight(ctx, s)
	s.Seen.LastReports = o.Reports.record(key, s.Seen, time.Now())
	return s, nil
}

// desired converts the RaftCluster's spec into the planner's input.
func desired(c *api.RaftCluster, image string) model.Spec {
	minReadySeconds := ptr.Deref(c.Spec.MinReadySeconds, api.DefaultMinReadySeconds)
	confirmation, detach := c.PromotionConfirmation()
	return model.Spec{
		Standby:              c.Spec.Standby,
		Confirmation:         confirmation,
		Detach:               detach,
		AwaitsRelease:        c.Annotations[api.AnnotationConfirmPromotion] == api.SwitchoverOnly,
		ElectionTimeout:      c.Spec.ElectionTimeout.Or(0),
		Archive:              c.Archives(),
		HasBackupTarget:      c.Spec.Backup != nil && !c.IsStandby() && !c.Migrates(),
		ContinuesBackups:     c.ContinuesBackups(),
		Recovery:             c.Spec.Recovery,
		MinReady:             time.Duration(minReadySeconds) * time.Second,
		ProgressDeadline:     c.Spec.ProgressDeadline.Or(0),
		UID:                  string(c.UID),
		Name:                 c.Name,
		Namespace:            c.Namespace,
		Replicas:             c.DesiredReplicas(),
		Paused:               c.Spec.Paused,
		Deleting:             c.DeletionTimestamp != nil,
		KeepVolumes:          c.Spec.Storage.Retention.WhenScaled == api.Retain,
		Storage:              c.Spec.Storage.Size,
		MaxStorage:           ptr.Deref(c.Spec.Storage.MaxSize, quantity.Quantity{}),
		Class:                ptr.Deref(c.Spec.Storage.StorageClassName, ""),
		AttributesClass:      string(c.Spec.Storage.VolumeAttributesClassName),
		ReplaceAfterNodeLoss: c.Spec.ReplaceAfterNodeLoss.Or(0),
		ReplaceMember:        c.Annotations[api.AnnotationReplaceMember],
		Image:                image,
		Version:              resource.Tag(image),
		FollowsOperator:      c.Spec.Image == "",
		FinalizeAfter:        c.Spec.AutoFinalize.Delay(),
		FinalizeUpgrade:      c.Annotations[api.AnnotationFinalizeUpgrade],
	}
}

// persisted extracts the state that the planner keeps in the RaftCluster's status between reconciles.
func persisted(c *api.RaftCluster) model.PersistedState {
	return model.PersistedState{
		ClusterID:          c.Status.ClusterID,
		Initialized:        meta.IsStatusConditionTrue(c.Status.Conditions, api.ConditionInitialized),
		Version:            c.Status.Version,
		ClusterVersion:     c.Status.ClusterVersion,
		Upgrade:            c.Status.Upgrade,
		Image:              c.Status.Image,
		DeferredImage:      c.Status.DeferredImage,
		Rollout:            c.Status.Rollout,
		HibernatedReplicas: c.Status.HibernatedReplicas,
		Operation:          c.Status.Operation,
		Restore:            c.Status.Restore,
		InPlace:            c.Status.RestoreInPlace,
		Recovery:           c.Status.Recovery,
		Standby:            c.Status.Standby,
		AbandonedClusters:  c.Status.AbandonedClusterIDs,
		Counts: model.Counts{
			OutdatedPods: c.Status.Replicas - c.Status.UpdatedReplicas,
			Voters:       c.Status.VotingMembers,
			Learners:     c.Status.Learners,
		},
	}
}

// bootstrapMember returns the ID of the member from which the cluster ID in the status was derived (see
// model.ClusterIDFor). It returns "" if no responding member has that ID.
func bootstrapMember(c *api.RaftCluster, pods []model.Pod) string {
	for _, p := range pods {
		if p.Report != nil && model.ClusterIDFor(string(c.UID), p.Report.MemberID) == c.Status.ClusterID {
			return p.Report.MemberID
		}
	}
	return ""
}

// statefulSet reads the StatefulSet. The cache holds only objects with the operator's label, so a StatefulSet that is
// not in the cache is looked up on the API server. If it belongs to this RaftCluster and has lost the label, the
// operator restores the label like any other edited field.
func (o Observer) statefulSet(ctx context.Context, s *Observation) error {
	set := &appsv1.StatefulSet{}
	err := o.Objects.Get(ctx, client.ObjectKeyFromObject(s.Cluster), set)
	uncached := apierrors.IsNotFound(err)
	if uncached {
		err = o.Live.Get(ctx, client.ObjectKeyFromObject(s.Cluster), set)
	}
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read StatefulSet %s: %w", client.ObjectKeyFromObject(s.Cluster), err)
	}

	s.recordGarbage("StatefulSet", set)
	if uncached && !metav1.IsControlledBy(set, s.Cluster) {
		return nil
	}

	image := memberContainer(&set.Spec.Template.Spec).Image
	seen := &model.StatefulSet{
		Replicas:          ptr.Deref(set.Spec.Replicas, 1),
		UID:               string(set.UID),
		Generation:        set.Generation,
		Storage:           VolumeSize(set),
		Terminating:       set.DeletionTimestamp != nil,
		Image:             image,
		Version:           resource.Tag(image),
		CreationRetriedAt: set.Annotations[api.AnnotationCreationRetriedAt],
		AbandonedClusters: resource.AbandonedClusters(&set.Spec.Template.Spec),
	}
	if templates := set.Spec.VolumeClaimTemplates; len(templates) > 0 {
		seen.OtherClass = !resource.HasClass(s.Cluster, &templates[0])
		seen.OtherAttributesClass = volumeAttributes(&templates[0]).Initial != s.Want.AttributesClass
		seen.OtherClaimMetadata = !resource.HasMetadata(templates[0].ObjectMeta, resource.ClaimMetadata(s.Cluster))
	}

	// Until the StatefulSet controller has observed the newest template, the status shows the previous revision. All
	// old Pods would then appear up to date, so leave the revision empty.
	if set.Status.ObservedGeneration >= set.Generation {
		seen.Revision = set.Status.UpdateRevision
	}
	s.Seen.StatefulSet, s.set = seen, set
	return nil
}

// pods reads the Pods, and requests the status of all their members concurrently.
func (o Observer) pods(ctx context.Context, s *Observation) error {
	list := &corev1.PodList{}
	if err := o.Objects.List(ctx, list, objectsOf(s.Cluster)...); err != nil {
		return fmt.Errorf("list Pods of RaftCluster %s: %w", client.ObjectKeyFromObject(s.Cluster), err)
	}
	found := slices.DeleteFunc(list.Items, func(p corev1.Pod) bool { return s.Want.Ordinal(p.Name) < 0 })
	slices.SortFunc(found, func(a, b corev1.Pod) int { return s.Want.Compare(a.Name, b.Name) })

	s.pods, s.Seen.Pods = found, make([]model.Pod, len(found))
	var queried sync.WaitGroup
	for i := range found {
		queried.Go(func() { s.Seen.Pods[i] = s.pod(ctx, &found[i]) })
	}
	queried.Wait()
	return nil
}

// pod converts p into the planner's representation, and adds the status report of its member.
func (s *Observation) pod(ctx context.Context, p *corev1.Pod) model.Pod {
	c := s.Cluster
	seen := model.Pod{
		Name:          p.Name,
		UID:           string(p.UID),
		CreatedAt:     p.CreationTimestamp.Time,
		IP:            p.Status.PodIP,
		Unscheduled:   p.Spec.NodeName == "",
		Revision:      p.Labels[appsv1.ControllerRevisionHashLabelKey],
		Terminating:   p.DeletionTimestamp != nil,
		PeerAddress:   resource.PeerAddress(c, p.Name),
		ClientURL:     resource.ClientURL(c, p.Name),
		DataDir:       resource.DataDir,
		Image:         memberContainer(&p.Spec).Image,
		TLSAnnotation: p.Annotations[api.AnnotationTLSDigest],
	}
	seen.Version = resource.Tag(seen.Image)
	if seen.Terminating {
		seen.TerminatingReason = terminatingReason(p)
		seen.ForceDeleted = ptr.Deref(p.DeletionGracePeriodSeconds, 0) == 0
	}

	now := time.Now()
	seen.Ready = hasCondition(p, corev1.PodReady)
	if !seen.Ready && !seen.Terminating {
		seen.NotReadyReason = notReadyReason(p)
		seen.SidecarFailing = hasFailingSidecar(p)
		seen.UnreadySince = readinessChangedAt(p)
		seen.FailingFor = failingFor(p, now)
	}
	if seen.Ready && !seen.Terminating {
		seen.ReadyFor = readyFor(p, now)
		seen.NotReadyReason = recentSidecarCrash(p, now)
		seen.SidecarFailing = seen.NotReadyReason != ""
	}

	if running := containerState(p, api.MemberContainer).Running; running != nil {
		seen.Running = true
		seen.RunningFor = now.Sub(running.StartedAt.Time)
	}
	seen.HasBeenReady = hasBeenReady(p)
	seen.CrashedAt = crashedAt(p)
	seen.DataRefused = dataRefused(p, now)
	if s.set != nil {
		has, next := memberContainer(&p.Spec).Resources, memberContainer(&s.set.Spec.Template.Spec).Resources
		seen.SuccessorIsLarger = exceeds(next.Requests, has.Requests) || exceeds(next.Limits, has.Limits)
	}

	seen.Report, seen.UnreachableReason = s.requestStatus(ctx, p, AdminURL(seen))
	return seen
}

// crashedAt returns when the member's container last crashed in Pod p, or the zero time if it never did.
func crashedAt(p *corev1.Pod) time.Time {
	for _, c := range p.Status.ContainerStatuses {
		if c.Name == api.MemberContainer && hasCrashed(c) {
			return c.LastTerminationState.Terminated.FinishedAt.Time
		}
	}
	return time.Time{}
}

// refusalPatience is how long a restarted member may run before its previous refusal of the data no longer counts. The
// container runs for a moment in every round of a crash loop, and the status must not change back and forth.
const refusalPatience = 10 * time.Second

// dataRefused returns why the member in Pod p cannot open its data, according to the termination message of its last
// run. It returns "" if the member has not refused its data.
func dataRefused(p *corev1.Pod, now time.Time) string {
	for _, c := range p.Status.ContainerStatuses {
		end := cmp.Or(c.State.Terminated, c.LastTerminationState.Terminated)
		keepsRunning := c.State.Running != nil && now.Sub(c.State.Running.StartedAt.Time) > refusalPatience
		if c.Name == api.MemberContainer && end != nil && !keepsRunning {
			return Truncate(admin.ParseTermination(end.Message).DataRefused, maxQuote)
		}
	}
	return ""
}

// hasCrashed reports whether a container's previous run ended in a crash. The exit code does not matter, because a
// container that fails its liveness probe may still stop cleanly. A node reboot, for which the container runtime gives
// the reason Unknown, does not count as a crash.
func hasCrashed(c corev1.ContainerStatus) bool {
	last := c.LastTerminationState.Terminated
	return last != nil && last.Reason != "Unknown"
}

// readyFor returns how long the ready Pod p has been ready without a container restart. The kubelet may restart a
// container so quickly that the Ready condition does not change. The result is 0 if the node's clock is ahead.
func readyFor(p *corev1.Pod, now time.Time) time.Duration {
	shortest := now.Sub(readinessChangedAt(p))
	for _, c := range containerStatuses(p) {
		if running := c.State.Running; running != nil {
			shortest = min(shortest, now.Sub(running.StartedAt.Time))
		}
	}
	return max(shortest, 0)
}

// readinessChangedAt returns when Pod p became ready or stopped being ready. For a Pod that has never been ready, that
// is when it was started or, if it has no node yet, when it was created.
func readinessChangedAt(p *corev1.Pod) time.Time {
	for _, c := range p.Status.Conditions {
		if c.Type == corev1.PodReady {
			return c.LastTransitionTime.Time
		}
	}
	return p.CreationTimestamp.Time
}

// hasBeenReady reports whether p is ready, or was ready at some time. The kubelet sets the Pod's start time together
// with the first value of the Ready condition, False. A later transition time thus shows that it was True in between.
func hasBeenReady(p *corev1.Pod) bool {
	if hasCondition(p, corev1.PodReady) {
		return true
	}

	const precision = time.Second // both times are truncated to whole seconds
	return p.Status.StartTime != nil && readinessChangedAt(p).Sub(p.Status.StartTime.Time) > precision
}

// failingFor returns how long the member's container in the unready Pod p has not run, or 0 if the Pod's status shows
// no failure. A Pod that is merely starting again after its node was down is not failing, however long that took.
func failingFor(p *corev1.Pod, now time.Time) time.Duration {
	if notRunningReason(p) == "" {
		return 0
	}

	// A member without a quorum is not ready either, so it may have been running for long after that.
	since := readinessChangedAt(p)
	for _, c := range p.Status.ContainerStatuses {
		end := cmp.Or(c.State.Terminated, c.LastTerminationState.Terminated)
		if c.Name == api.MemberContainer && end != nil && end.FinishedAt.After(since) {
			since = end.FinishedAt.Time
		}
	}
	return now.Sub(since)
}

// requestStatus returns the status report of the member in Pod p, or the reason why there is no report.
func (s *Observation) requestStatus(ctx context.Context, p *corev1.Pod, url string) (_ *admin.Status, reason string) {
	ended := p.Status.Phase == corev1.PodFailed || p.Status.Phase == corev1.PodSucceeded
	if p.Status.PodIP == "" || ended {
		return nil, unreachableReason(p)
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	// A leader that is cut off still reports itself as the leader for a while. The Quorum option makes the member
	// attempt a linearizable read, which succeeds only if a quorum responds right now.
	report, err := admin.Client{HTTP: s.Secrets.HTTP}.Status(ctx, url, admin.StatusOptions{Quorum: true})
	switch {
	case failedHandshake(err):
		return nil, "its TLS handshake with the operator fails, but it may still serve clients; " +
			"if this does not change, check status.tls and the clocks of the nodes"
	case err != nil:
		return nil, unreachableReason(p)
	case report.Name != p.Name:
		// The cache may show an address that now belongs to another Pod.
		return nil, fmt.Sprintf("another member answers at its address: %s", report.Name)
	}
	return &report, ""
}

// claims reads the members' PersistentVolumeClaims.
func (o Observer) claims(ctx context.Context, s *Observation) error {
	list := &corev1.PersistentVolumeClaimList{}
	if err := o.Objects.List(ctx, list, objectsOf(s.Cluster)...); err != nil {
		return fmt.Errorf("list claims of RaftCluster %s: %w", client.ObjectKeyFromObject(s.Cluster), err)
	}
	unlabelled, err := o.unlabelled(ctx, s, list.Items)
	if err != nil {
		return err
	}

	s.claims = map[string]*corev1.PersistentVolumeClaim{}
	prefix := resource.ClaimName("")
	for _, c := range append(list.Items, unlabelled...) {
		pod, found := strings.CutPrefix(c.Name, prefix)
		if !found || s.Want.Ordinal(pod) < 0 {
			continue
		}

		s.recordGarbage("PersistentVolumeClaim", &c)
		claim := model.Claim{
			Name:          c.Name,
			UID:           string(c.UID),
			Pod:           pod,
			Terminating:   c.DeletionTimestamp != nil,
			WrongMetadata: !resource.HasRetention(s.Cluster, &c),
			Foreign:       s.isForeign(&c, pod),
			OtherClass:    !resource.HasClass(s.Cluster, &c),
			Empty:         IsEmpty(&c),
			CreatedEmpty:  wasCreatedEmpty(s.Cluster, &c),
			Attributes:    volumeAttributes(&c),
		}

		// A claim that was recreated from a saved manifest has the old annotations, but not necessarily the old data.
		// The annotations therefore count only if the UID recorded in them matches the claim's UID.
		if c.Annotations[api.AnnotationClaim] == string(c.UID) {
			claim.MemberID = c.Annotations[api.AnnotationMember]
			abandoned := c.Annotations[api.AnnotationAbandonedClusters]
			claim.AbandonedClusters = strings.Fields(strings.ReplaceAll(abandoned, ",", " "))
		}
		if resource.InstanceLabelRestored(&c) {
			label := fmt.Sprintf("the label %s of PersistentVolumeClaim %s", api.LabelInstance, c.Name)
			s.Seen.ChangedByAdmission = append(s.Seen.ChangedByAdmission, label)
		}
		addSizes(&claim, &c)
		claim.Expansion = o.expansionFailure(ctx, &c)
		s.claims[pod] = &c
		s.Seen.Claims = append(s.Seen.Claims, claim)
	}
	slices.SortFunc(s.Seen.Claims, func(a, b model.Claim) int { return s.Want.Compare(a.Pod, b.Pod) })
	return nil
}

// unlabelled returns the members' claims that are not in found because they lack the cluster label. Either the label
// was removed, or the claim was created before the cluster. Later steps add the label, unless the claim belongs to
// another program.
func (o Observer) unlabelled(
	ctx context.Context,
	s *Observation,
	found []corev1.PersistentVolumeClaim,
) ([]corev1.PersistentVolumeClaim, error) {
	var more []corev1.PersistentVolumeClaim
	for _, pod := range s.claimUsers() {
		name := resource.ClaimName(pod)
		if slices.ContainsFunc(found, func(c corev1.PersistentVolumeClaim) bool { return c.Name == name }) {
			continue
		}

		claim := corev1.PersistentVolumeClaim{}
		err := o.Live.Get(ctx, types.NamespacedName{Namespace: s.Cluster.Namespace, Name: name}, &claim)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read claim %s: %w", name, err)
		}

		more = append(more, claim)
	}
	return more, nil
}

// claimUsers returns the names of the Pods whose claims must be looked up: the existing Pods and, before an initial
// restore, all desired Pods. The latter are needed because a restore may start without Pods only if none of them has a
// claim.
func (s *Observation) claimUsers() (pods []string) {
	for _, p := range s.pods {
		pods = append(pods, p.Name)
	}
	if s.Cluster.InitialRestore() != nil && !s.Seen.Persisted.Initialized {
		for n := range s.Want.Replicas {
			pods = append(pods, s.Want.Pod(n))
		}
	}

	slices.Sort(pods)
	return slices.Compact(pods)
}

// recordGarbage records o as garbage if it is owned by a deleted RaftCluster of the same name. The Kubernetes garbage
// collector is about to delete such an object. An object that was orphaned with --cascade=orphan has no owner
// reference, and is not garbage.
func (s *Observation) recordGarbage(kind string, o client.Object) {
	for _, owner := range o.GetOwnerReferences() {
		if owner.Kind == api.Kind && owner.Name == s.Cluster.Name && owner.UID != s.Cluster.UID {
			s.Seen.Garbage = append(s.Seen.Garbage, kind+" "+o.GetName())
			return
		}
	}
}

// objectsOf returns the list options that select the objects of cluster c.
func objectsOf(c *api.RaftCluster) []client.ListOption {
	return []client.ListOption{
		client.InNamespace(c.Namespace),
		client.MatchingLabelsSelector{Selector: labels.SelectorFromSet(resource.ClusterLabel(c))},
	}
}
