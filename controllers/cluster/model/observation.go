package model

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// Spec is the desired state of the cluster, taken from the RaftCluster's spec.
type Spec struct {
	// Name is the RaftCluster's name. Its members are named Name-0, Name-1 and so on.
	Name      string
	Namespace string
	UID       string
	// Replicas is the desired number of voters. Zero hibernates the cluster.
	Replicas int32
	// Paused forbids all steps.
	Paused bool
	// Deleting is true if the RaftCluster is being deleted. Kubernetes then deletes its objects.
	Deleting bool
	// KeepVolumes retains the volumes of members that a scale-in removes.
	KeepVolumes bool
	// ReplaceMember is the ID of the member that the user wants replaced, if any (see api.AnnotationReplaceMember).
	ReplaceMember string
	// ReplaceAfterNodeLoss is how long a member's node may be lost before the member is replaced. Zero means never.
	ReplaceAfterNodeLoss time.Duration
	// ContinuesBackups is the result of api.RaftCluster.ContinuesBackups.
	ContinuesBackups bool
	// Storage is the size of each member's volume, including automatic growth (see Observation.NeededStorage).
	// MaxStorage limits that growth, and zero disables it.
	Storage, MaxStorage resource.Quantity
	// Class is the name of the StorageClass. It is empty if the spec specifies none.
	Class string
	// AttributesClass is the name of the VolumeAttributesClass. It is empty if the spec specifies none.
	AttributesClass string
	// Image is the members' image. Version is the image's tag, if it has one.
	Image, Version string
	// FollowsOperator is true if the spec specifies no image, so that Image is the operator's default.
	FollowsOperator bool
	// OperatorVersion is the release of the operator itself, such as 0.4.0.
	OperatorVersion string
	// FinalizeAfter is how long the members must be healthy before an upgrade is finalized automatically. Zero means
	// never.
	FinalizeAfter time.Duration
	// FinalizeUpgrade is the value of api.AnnotationFinalizeUpgrade.
	FinalizeUpgrade string
	// HasBackupTarget is true if the spec has a backup target, and the cluster can be backed up.
	HasBackupTarget bool
	// MinReady is how long an updated Pod must have been ready before the next working Pod is updated.
	MinReady time.Duration
	// ProgressDeadline is how long an operation may make no progress. Zero means DefaultDeadline.
	ProgressDeadline time.Duration
	// StandbyKeyProblem explains why the key that verifies a standby's source cannot be read, or is empty.
	StandbyKeyProblem string
	// TemplateProblem explains why a template in the spec cannot be read. It is empty if all can be read.
	TemplateProblem string
	// Users are the users from spec.access. NoSigner explains why ServiceAccounts get Secrets instead of Pod
	// certificates, and is empty if they get Pod certificates.
	Users    []admin.User
	NoSigner string
	// HasPasswords is true if any user has a password. The hashes are in TLS.Passwords instead of Users.
	HasPasswords bool
	// ElectionTimeout is the members' election timeout.
	ElectionTimeout time.Duration
	// Archive is true if the members archive their changes.
	Archive bool
	// Standby is spec.standby. Confirmation and Detach are the result of api.RaftCluster.PromotionConfirmation.
	Standby      bool
	Confirmation string
	Detach       bool
	// AwaitsRelease is set by api.SwitchoverOnly.
	AwaitsRelease bool
	// Restore is nil once the cluster is initialized, and Migration once it is complete.
	Restore   *Restore
	Migration *Migration
	Recovery  *api.RecoverySpec
	InPlace   RestoreInPlace
}

// Ordinal returns the ordinal in a member's name, such as 2 for "db-2". It returns -1 if name is not a member name of
// this cluster.
func (s Spec) Ordinal(name string) int32 {
	tail, found := strings.CutPrefix(name, s.Name+"-")
	n, err := strconv.ParseUint(tail, 10, 16)
	if !found || err != nil || strconv.FormatUint(n, 10) != tail {
		return -1
	}
	return int32(n)
}

// Pod returns the name of the Pod with the given ordinal, which is also the name of its member.
func (s Spec) Pod(ordinal int32) string { return s.Name + "-" + strconv.Itoa(int(ordinal)) }

// Compare orders two member names by ordinal.
func (s Spec) Compare(a, b string) int { return cmp.Compare(s.Ordinal(a), s.Ordinal(b)) }

// IsDesired reports whether name is the name of one of the Replicas members that the spec asks for.
func (s Spec) IsDesired(name string) bool {
	n := s.Ordinal(name)
	return n >= 0 && n < s.Replicas
}

// Observation is the actual state of one RaftCluster at one moment. Package observe collects it.
type Observation struct {
	Persisted PersistedState
	// Outdated are the objects that are missing or differ from the spec, each with the reason. A different replica
	// count or volume size does not make an object outdated. A missing StatefulSet or PodDisruptionBudget is always
	// listed.
	Outdated []OutdatedObject
	// ChangedByAdmission are the fields that admission changed when the operator applied them. The operator does not
	// revert these changes.
	ChangedByAdmission []string
	// Deferred are the housekeeping steps that are waiting for their retry (see AssumeDone).
	Deferred []DeferredStep
	// Refused holds the API server's error for each Recreation (objects that a step would delete and create again)
	// whose dry run has failed.
	Refused map[Recreation]string
	// StatefulSet is nil if the StatefulSet does not exist.
	StatefulSet *StatefulSet
	// MinAvailable is the PodDisruptionBudget's minAvailable. It is nil if the budget does not exist.
	MinAvailable *int32
	// Pods are sorted by ordinal. Pods and Claims contain only objects whose names belong to members.
	Pods []Pod
	// Zones is the number of zones that are known to have a node on which a member can run.
	Zones int
	// Claims are sorted by ordinal.
	Claims []Claim
	// ClassProblem explains why volumes cannot be moved to the spec's StorageClass. It is empty if no obstacle is
	// known.
	ClassProblem string
	// Garbage are the objects of a deleted RaftCluster of the same name. Kubernetes' garbage collector is about to
	// delete them.
	Garbage []string
	// Blocked are the Pods that Kubernetes refuses to create or cannot run, sorted by ordinal.
	Blocked []BlockedPod
	TLS     TLS
	Signing api.SigningStatus
	// MissingArchiveSecret is set if archiving fails and a Secret that it needs does not exist.
	MissingArchiveSecret string
	// OwnerRecord is set by the reconciler, which runs its Job.
	OwnerRecord OwnerRecord
	// Job is the Job of the restore or recovery in progress, or nil if there is none.
	Job *Job
	// UpgradeBackup is nil if the cluster has no backup target, or no such backup.
	UpgradeBackup *UpgradeBackup
	// VolumeNodes is set only for an in-place restore or a recovery (see NeedsVolumeNodes).
	VolumeNodes VolumeNodes
	// Blocking is another cluster whose rollout must finish first. It is set only if DependsOnOthers is true.
	Blocking BlockingCluster
	// LastReports are the newest reports that this operator process has received from the members, keyed by name.
	LastReports map[string]LastReport
}

// OutdatedObject is a Kubernetes object that must be applied or deleted. Reason is a human-readable explanation.
type OutdatedObject struct{ Kind, Name, Reason string }

// LastReport holds the IDs and the log position from a member's report, and the time when it was received.
type LastReport struct {
	*admin.Status
	At time.Time
}

// BlockedPod is a Pod that should be running but is not.
type BlockedPod struct {
	Name string
	// Reason quotes Kubernetes.
	Reason string
	// SettingUp is true if the Pod is new and still waits for its node, its volumes or its network. Kubernetes often
	// reports errors in that phase, and solves them by retrying.
	SettingUp bool
}

// PersistedState is the planner's memory: the state that is kept in the status from one reconcile to the next.
type PersistedState struct {
	ClusterID string
	// BootstrapMember is the ID of the member from which ClusterID was derived (see ClusterIDFor). It may be empty
	// while that member does not respond.
	BootstrapMember string
	// Initialized is true once the cluster has had all its voters, or has served clients.
	Initialized bool
	// Version is the last release that all members ran. It is empty if that is unknown.
	Version string
	// ClusterVersion, Upgrade, Image, DeferredImage and Rollout are the status fields of the same names.
	ClusterVersion string
	Upgrade        *api.UpgradeStatus
	Image          string
	DeferredImage  string
	Rollout        *api.RolloutStatus
	// HibernatedReplicas is the number of Pods before hibernation, or 0 if the cluster is not hibernated.
	HibernatedReplicas int32
	Operation          *api.Operation
	// Counts were written to the status together with Operation.
	Counts   Counts
	Restore  *api.RestoreStatus
	InPlace  *api.RestoreInPlaceStatus
	Recovery *api.RecoveryStatus
	Standby  *api.StandbyStatus
	// AbandonedClusters are the IDs of the clusters that recoveries and in-place restores have replaced.
	AbandonedClusters []string
}

// StoppedForJob reports whether a restore or a recovery is in progress, and therefore controls which Pods run.
func (p PersistedState) StoppedForJob() bool {
	return p.Restore.InProgress() || p.InPlace.InProgress() || p.Recovery.InProgress()
}

// StatefulSet is the part of the StatefulSet's state that the planner needs.
type StatefulSet struct {
	Replicas int32
	// Revision is the revision that Pods should have. It is empty until the StatefulSet controller has observed the
	// newest template.
	Revision string
	UID      string
	// Generation increases with every change to the StatefulSet's spec.
	Generation int64
	// Storage is the volume size in the claim template. Changing it requires recreating the StatefulSet.
	Storage resource.Quantity
	// OtherClass is true if the claim template does not request the spec's StorageClass, which is also immutable.
	OtherClass bool
	// OtherAttributesClass is true if the claim template was not created for the spec's VolumeAttributesClass.
	OtherAttributesClass bool
	// OtherClaimMetadata is true if the claim template lacks the labels and annotations from the spec.
	OtherClaimMetadata bool
	// Terminating is true while the StatefulSet is being deleted.
	Terminating bool
	// Image is the members' image in the Pod template. Version is the image's tag, if it has one.
	Image, Version string
	// CreationRetriedAt is the value of the annotation api.AnnotationCreationRetriedAt.
	CreationRetriedAt string
	// Edited is true if another field manager has changed the StatefulSet. Its template is then not rolled out.
	Edited bool
	// AbandonedClusters are the abandoned cluster IDs that the Pod template lists.
	AbandonedClusters []string
}

// Pod is one Pod of the cluster, together with the status report of the member that runs in it.
type Pod struct {
	Name string
	UID  string
	// IP is the address at which the operator reaches the member.
	IP string
	// Node and Zone are where the Pod runs. Each is empty if it is unknown.
	Node, Zone string
	// Unscheduled is true if the Pod has no node yet.
	Unscheduled bool
	// NodeNotReady is true if Kubernetes has lost contact with the node.
	NodeNotReady bool
	// NodeOutOfService is true if the node also has the out-of-service taint. Kubernetes then removes the Pod without
	// waiting for the kubelet.
	NodeOutOfService bool
	// NodeLostFor is how long the Pod's node has been deleted or not ready, or 0 if it is not known to be lost. For an
	// unscheduled Pod, the node that holds its local volume counts.
	NodeLostFor time.Duration
	// AwaitedFor is the part of NodeLostFor that counts toward replacing the member (see Absences).
	AwaitedFor time.Duration
	// Revision is the controller-revision-hash of the template from which the Pod was created.
	Revision string
	// SuccessorIsLarger is true if the StatefulSet's current template gives the member a higher request or limit for
	// any resource.
	SuccessorIsLarger bool
	// Image is the member's image. Version is the image's tag, if it has one.
	Image, Version string
	// TLSAnnotation is the value of the annotation api.AnnotationTLSDigest.
	TLSAnnotation string
	// Ready is the Pod's Ready condition.
	Ready bool
	// ReadyFor is how long the Pod has been ready without a container restart, or 0 if it is not ready.
	ReadyFor time.Duration
	// NotReadyReason describes the sidecar, init container or readiness gate that keeps the Pod from being steady.
	NotReadyReason string
	// SidecarFailing is true if a container other than the member's has crashed or cannot be started. The Pod may
	// be ready nevertheless, because a sidecar runs for a while between two crashes.
	SidecarFailing bool
	// Running is true if the member's container is running, whether or not the member responds.
	Running bool
	// RunningFor is how long that container has been running, or 0 if it is not running.
	RunningFor time.Duration
	// CrashedAt is when the member's container last terminated in this Pod, other than by a node reboot. It is zero if
	// that never happened.
	CrashedAt time.Time
	// DataRefused is the member's own explanation if it has exited because it cannot open its data.
	DataRefused string
	// CreatedAt is when the Pod was created. UnreadySince is when it stopped being ready, or when it was started or
	// created if it has never been ready. UnreadySince is zero for a ready Pod.
	CreatedAt, UnreadySince time.Time
	// HasBeenReady is true if the Pod is ready, or was ready at some time.
	HasBeenReady bool
	// FailingFor is how long the member's container has not run, if the Pod's status shows why it cannot run: for
	// example, a crash loop, a missing image or no suitable node. Otherwise it is 0.
	FailingFor time.Duration
	// Terminating is true while the Pod is being deleted.
	Terminating bool
	// ForceDeleted is true if the deletion waits only for finalizers, and not for the kubelet.
	ForceDeleted bool
	// TerminatingReason explains why the Pod still exists after its grace period, and what to do about it.
	TerminatingReason string
	// PeerAddress is the address that other members use, and ClientURL is the address that clients use.
	PeerAddress string
	ClientURL   string
	// DataDir is the member's data directory in its container.
	DataDir string
	// Report is the member's status. It is nil if the member did not respond, and UnreachableReason then explains why.
	// UnreachableReason is left empty if the status already gives the reason elsewhere: for a node that is not ready,
	// and for the first Pod in Observation.Blocked.
	Report            *admin.Status
	UnreachableReason string
}

// Claim is the PersistentVolumeClaim of one member.
type Claim struct {
	Name string
	UID  string
	// Pod is the name of the Pod that uses the claim.
	Pod string
	// MemberID is the ID of the member whose data the claim holds, according to its annotation. It is empty if the
	// annotation is missing or was copied from another claim.
	MemberID string
	// AbandonedClusters are the cluster IDs that had been abandoned when the claim was annotated.
	AbandonedClusters []string
	Terminating       bool
	// WrongMetadata is true if the claim's labels or owner references do not match the retention policy. The claim
	// might then be deleted when it must be kept, or be kept when it should be deleted with the RaftCluster.
	WrongMetadata bool
	// Foreign is true if the claim may hold another program's data: it was not created for this cluster, and no member
	// has started on it. The operator does not modify such a claim.
	Foreign bool
	// Size is the requested size, and Capacity is the volume's actual size. Bound is true if the claim has a volume.
	// FileSystemResizePending is true if the volume has been expanded but its file system has not. The kubelet resizes
	// the file system later, or when the volume is mounted again.
	Size, Capacity                 resource.Quantity
	Bound, FileSystemResizePending bool
	// Static is true if the volume was provisioned statically, so that a new claim may not get a volume.
	Static bool
	// OtherClass is true if the claim was not created for the spec's StorageClass.
	OtherClass bool
	// Empty is true if the claim cannot hold data: it is not bound, and specifies neither a volume nor a data source.
	Empty bool
	// CreatedEmpty is true if the claim was created without a data source after the cluster was initialized, so that it
	// can hold only this cluster's data.
	CreatedEmpty bool
	// Refusal is the API server's error if it rejects expanding the claim to the desired size.
	Refusal string
	// RefusedByQuota is true if a ResourceQuota caused that rejection.
	RefusedByQuota bool
	// Expansion is set if the API server has accepted a larger size, but the storage driver has failed to provide it.
	Expansion ExpansionFailure
	// Attributes is the state of the claim's VolumeAttributesClass.
	Attributes VolumeAttributes
}

// Membership is a Raft configuration as reported by a member. During a joint consensus change, it contains both the old
// and the new configuration.
type Membership admin.Membership

// Membership returns the configuration that the Pod's member uses, or nil if it has none. p.Report must not be nil.
func (p Pod) Membership() *Membership { return (*Membership)(p.Report.Membership) }

// IsVoter reports whether e votes in the new configuration.
func IsVoter(e admin.Member) bool {
	return e.Suffrage == admin.SuffrageVoter || e.Suffrage == admin.SuffrageIncoming
}

// Voters returns the IDs of the voters in the new configuration.
func (m *Membership) Voters() []string {
	return m.IDs(IsVoter)
}

// OldVoters returns the IDs of the voters in the old configuration. Outside a joint consensus change, the result equals
// Voters.
func (m *Membership) OldVoters() []string {
	return m.IDs(func(e admin.Member) bool {
		return e.Suffrage == admin.SuffrageVoter || e.Suffrage == admin.SuffrageOutgoing
	})
}

// Learners returns the IDs of the members that receive the log but do not vote.
func (m *Membership) Learners() []string {
	return m.IDs(func(e admin.Member) bool { return e.Suffrage == admin.SuffrageLearner })
}

// IDs returns the IDs of the members for which the function which returns true.
func (m *Membership) IDs(which func(admin.Member) bool) []string {
	var ids []string
	for _, e := range m.Members {
		if which(e) {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

// Names returns the names of the members with the given IDs, separated by commas and without duplicates.
func (m *Membership) Names(ids []string) string {
	var names []string
	for _, id := range ids {
		if e, _ := m.Find(id); !slices.Contains(names, e.Name) {
			names = append(names, e.Name)
		}
	}
	return strings.Join(names, ", ")
}

// RequiredPods returns the number of replicas that the StatefulSet needs so that every member has a Pod.
func (m *Membership) RequiredPods(want Spec) (n int32) {
	for _, e := range m.Members {
		n = max(n, want.Ordinal(e.Name)+1)
	}
	return n
}

// Has reports whether the membership includes the given ID.
func (m *Membership) Has(id string) bool {
	_, ok := m.Find(id)
	return ok
}

// Find returns the member with the given ID.
func (m *Membership) Find(id string) (admin.Member, bool) {
	return Find(m.Members, func(e admin.Member) bool { return e.ID == id })
}

// Pod returns the named Pod.
func (o Observation) Pod(name string) (Pod, bool) {
	return Find(o.Pods, func(p Pod) bool { return p.Name == name })
}

// Claim returns the claim of the named Pod.
func (o Observation) Claim(pod string) (Claim, bool) {
	return Find(o.Claims, func(c Claim) bool { return c.Pod == pod })
}

// Find returns the first element of list for which is returns true.
func Find[T any](list []T, is func(T) bool) (found T, ok bool) {
	i := slices.IndexFunc(list, is)
	if i < 0 {
		return found, false
	}
	return list[i], true
}

// PodOfMember returns the Pod whose member reports the given ID.
func (o Observation) PodOfMember(id string) (Pod, bool) {
	return Find(o.Pods, func(p Pod) bool { return p.Report != nil && p.Report.MemberID == id })
}

// IsMember reports whether the member in p has joined the cluster whose ID is in the status.
func (o Observation) IsMember(p Pod) bool {
	return p.Joined() && o.Persisted.ClusterID != "" && p.Report.ClusterID == o.Persisted.ClusterID
}

// observedMembers converts the Pods into the input from which package admin determines the leader and the quorum state.
func (o Observation) observedMembers() admin.Observation {
	members := make([]admin.ObservedMember, len(o.Pods))
	for i := range o.Pods {
		p := &o.Pods[i]
		members[i] = admin.ObservedMember{Name: p.Name, Probe: p.Probe()}
		if o.Persisted.ClusterID != "" { // until then, a report may come from any cluster
			members[i].Report = p.Report
		}
	}
	return admin.Observation{ClusterID: o.Persisted.ClusterID, Members: members, Complete: true}
}

// IsSteady reports whether the Pod is ready, and not only between two crashes of a sidecar.
func (p Pod) IsSteady() bool { return p.Ready && !p.SidecarFailing }

// Probe summarizes what Kubernetes reports about the Pod's member.
func (p Pod) Probe() admin.Probe {
	switch {
	case !p.Running || p.NodeNotReady:
		return admin.ProbeStopped
	case p.Ready:
		return admin.ProbeReady
	case p.NotReadyReason != "": // something other than the member is not ready
		return admin.ProbeUnknown
	}
	return admin.ProbeNotReady
}

// Verdict returns whether the cluster's quorum is present, lost or unknown.
func (o Observation) Verdict() admin.Verdict { return o.observedMembers().Verdict() }

// Leader returns the Pod whose member reports that it is the leader and has just reached a quorum.
func (o Observation) Leader() (Pod, bool) {
	leader := o.observedMembers().Leader()
	return Find(o.Pods, func(p Pod) bool { return leader != nil && p.Report == leader })
}

// Membership returns the leader's membership or, without a leader, the newest membership that any member of the cluster
// reports. It returns nil if no member reports a membership.
func (o Observation) Membership() *Membership { return (*Membership)(o.observedMembers().Membership()) }

// Available reports whether a quorum has just answered a linearizable read. If it returns false, the cluster may still
// have a quorum.
func (o Observation) Available() bool { return o.Verdict().Quorum == admin.QuorumPresent }

// Counts are the numbers in the status that change when an operation makes progress.
//
// The outdated Pods are counted instead of the updated Pods. Otherwise, an updated Pod that fails and is recreated
// repeatedly would look like progress.
type Counts struct{ OutdatedPods, Voters, Learners int32 }

// Counts returns the current Counts. Voters is 0 if no member reports a membership.
func (o Observation) Counts() Counts {
	c := Counts{OutdatedPods: int32(len(o.Pods)) - o.UpdatedPods()}
	if m := o.Membership(); m != nil {
		c.Voters = int32(len(m.Voters()))
		c.Learners = int32(len(m.Learners()))
	}
	return c
}

// HasProgressed reports whether a Pod was updated or the membership has changed since the status was written. It does
// not count as progress if the members of an initialized cluster merely stop or resume responding.
func (o Observation) HasProgressed() bool {
	before, now := o.Persisted.Counts, o.Counts()
	wasKnown := before.Voters > 0 || !o.Persisted.Initialized
	isKnown := now.Voters > 0 && o.StatefulSet != nil && o.StatefulSet.Revision != ""
	return wasKnown && isKnown && now != before
}

// UpdatedPods returns the number of Pods with the newest revision.
func (o Observation) UpdatedPods() int32 {
	var n int32
	for _, p := range o.Pods {
		if o.StatefulSet != nil && o.StatefulSet.Revision != "" && !o.IsOutdated(p) {
			n++
		}
	}
	return n
}

// FindOrAdd returns a pointer to the first element of list for which is returns true. If there is none, it first
// appends added.
func FindOrAdd[T any](list *[]T, added T, is func(T) bool) *T {
	i := slices.IndexFunc(*list, is)
	if i < 0 {
		i = len(*list)
		*list = append(*list, added)
	}
	return &(*list)[i]
}

// Joined reports whether the Pod's member responds, belongs to some cluster and has usable data.
func (p Pod) Joined() bool { return p.Report != nil && p.Report.State == admin.StateJoined }

// DefaultDeadline is how long an operation may make no progress before the cluster is reported as stalled, unless the
// spec sets another deadline. The operator keeps trying after the deadline.
const DefaultDeadline = 10 * time.Minute

// CreationRetry decides whether to make the StatefulSet controller retry a rejected Pod creation, for example after a
// quota was raised. On its own, the controller waits up to 17 minutes, but any change to the StatefulSet makes it retry
// at once. If due is true, the caller therefore writes at to the annotation api.AnnotationCreationRetriedAt. at is the
// current minute, so a retry is due at most once a minute.
func CreationRetry(seen Observation, now time.Time) (at string, due bool) {
	if len(seen.Blocked) == 0 {
		return "", false
	}

	// A blocked Pod that exists was not rejected. It is stuck for another reason, such as scheduling.
	_, exists := seen.Pod(seen.Blocked[0].Name)
	at = now.UTC().Truncate(time.Minute).Format(time.RFC3339)
	if exists || seen.StatefulSet.Terminating {
		return at, false
	}
	return at, seen.StatefulSet.CreationRetriedAt != at
}

// IsOutdated reports whether p was created from an older template than the StatefulSet's current template.
func (o Observation) IsOutdated(p Pod) bool {
	return o.StatefulSet != nil && o.StatefulSet.Revision != "" && p.Revision != o.StatefulSet.Revision
}

// StatusTime truncates t to whole seconds, as the API server does, so that an unchanged status compares equal.
func StatusTime(t time.Time) metav1.Time { return metav1.NewTime(t.Truncate(time.Second)) }
