package kube

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/cmd/internal/status"
	"raftsman.dev/controllers/cluster/authority"
)

// This file adds the Kubernetes-specific checks to the output of `kubectl raft status`, which is collected in a
// status.Cluster, always called s. Each check belongs to a topic, has a result, and may refer to a runbook.
//
// s.Add always adds a check. s.Pass and s.Undetermined add one only if the topic has no check yet, so the first call
// wins. The functions below therefore add problems first, and end with Pass or Undetermined as the fallback.
//
// s holds two verdicts on the cluster's health: s.Recorded is what the operator has stored in the RaftCluster, and
// s.Verdict is based on the best available information, such as the members' own answers.

// The topics of the checks that apply only on Kubernetes.
const (
	topicOperator  = "operator"
	topicSpec      = "spec"
	topicPlacement = "placement"
	topicAccess    = "access"
	topicRestore   = "restore"
)

// accessResult returns the severity of a failed read. A missing permission is only a note, because it does not indicate
// a problem with the cluster.
func accessResult(err error) status.Result {
	if _, missing := errors.AsType[missingPermission](err); missing || apierrors.IsForbidden(err) {
		return status.Note
	}
	return status.Warning
}

// warn adds a warning with the condition's message.
func (c Cluster) warn(s *status.Cluster, topic string, condition metav1.Condition) {
	s.Add(topic, status.Warning, api.RunbookOf(condition.Reason), "%s", c.Status.FullMessage(condition))
}

// checkConditions adds the checks that are based on the RaftCluster's conditions, which only the operator can evaluate.
func (c Cluster) checkConditions(s *status.Cluster) {
	ready := c.condition(api.ConditionReady)
	stalled := c.condition(api.ConditionStalled)
	// Skip these reasons: querying the members directly gives more precise and more recent information.
	isAboutMembers := ready.Reason == api.ReasonQuorumLost || api.ClassOf(ready.Reason) == api.ClassMemberDown

	switch {
	case c.DeletionTimestamp != nil:
		s.Add(topicSpec, status.Warning, "", "the RaftCluster is being deleted, and waits for its finalizers: %s",
			strings.Join(c.Finalizers, ", "))
	case c.Spec.Paused:
		s.Add(topicSpec, status.Note, "",
			"the operator will not change or repair the cluster until you run: "+
				"kubectl raft resume -n %s %s", c.Namespace, c.Name)
	case stalled.Status == metav1.ConditionTrue:
		c.warn(s, topicSpec, stalled)
	case c.Status.ObservedGeneration != c.Generation:
		s.Add(topicSpec, status.Note, "", "the operator has not observed the latest spec change yet")
	case ready.Status == metav1.ConditionTrue:
		passOnRecord(s, topicSpec, "the cluster is in the desired state")
	case api.RunbookOf(ready.Reason) != "" && !isAboutMembers:
		c.warn(s, topicSpec, ready)
	}

	degraded := c.condition(api.ConditionDegraded)
	switch {
	case api.ClassOf(degraded.Reason) == api.ClassPlacement:
		c.warn(s, topicPlacement, degraded)
	case degraded.Reason == api.ReasonMissingVoters:
		c.warn(s, topicSpec, degraded)
	case degraded.Reason == api.ReasonMemberUnhealthy:
		// The members cannot report every problem themselves. For example, they do not know that a claim was deleted.
		isMemberWarning := func(check status.Check) bool {
			return check.Topic == status.TopicMembers && check.Result == status.Warning
		}
		if !s.Outdated && !slices.ContainsFunc(s.Checks, isMemberWarning) {
			c.warn(s, topicSpec, degraded)
		}
	case degraded.Reason == api.ReasonQuorumHealthy:
		passOnRecord(s, topicPlacement, "no problem is reported")
	}

	s.Undetermined(topicSpec, "the operator has not confirmed that the cluster matches its spec")
	s.Undetermined(topicPlacement, "the operator checks it only while it reports no other problem")
}

// passOnRecord marks a topic as passed based on the status that the operator recorded in the RaftCluster. If that
// status is out of date, it marks the topic as undetermined instead.
func passOnRecord(s *status.Cluster, topic, message string) {
	if s.Outdated || s.Recorded.State != s.Verdict.State {
		s.Undetermined(topic, "the status of the RaftCluster is out of date")
	}
	// This has no effect if the topic was just marked as undetermined.
	s.Pass(topic, "%s (according to the operator)", message)
}

// checkArchive checks that continuous archiving works, and that something prunes the archive.
func (c Cluster) checkArchive(s *status.Cluster, schedules readResult[[]api.RaftBackupSchedule]) {
	const topic = status.TopicArchive
	if !c.ExpectsArchive() {
		return
	}

	c.checkProof(s)

	recorded := cmp.Or(c.Status.Archive, &api.ArchiveStatus{})
	archiving := c.condition(api.ConditionArchiving)
	switch {
	case s.Has(topic): // the leader has already reported a problem
	case archiving.Status == metav1.ConditionFalse:
		c.warn(s, topic, archiving)
	case recorded.PruneProblem != "":
		s.WarnOfPruning(recorded.PruneProblem)
	case archiving.Status == metav1.ConditionTrue:
		passOnRecord(s, topic, archiving.Message)
	default:
		s.Undetermined(topic, "%s", cmp.Or(archiving.Message, "the operator has not reported it yet"))
	}

	switch {
	case recorded.Schedule == "": // no schedule has written here, so the leader prunes the archive
	case slices.ContainsFunc(s.Members, prunesIfSchedulesStop):
	case schedules.err != nil:
		s.Add(topic, status.Undetermined, "", "it is unknown whether a schedule prunes the archive")
	case !slices.ContainsFunc(schedules.value, c.decidesRetention):
		s.Add(topic, status.Warning, "", "the archive grows without limit, because it has backups of schedule %s, "+
			"but no active RaftBackupSchedule with spec.keep uses its target: "+
			"set spec.keep, or see docs/guides/backup.md", recorded.Schedule)
	}
}

// prunesIfSchedulesStop reports whether the member is a leader that will prune the archive once the schedules stop.
func prunesIfSchedulesStop(m status.Member) bool {
	return m.Report != nil && m.Report.Archive != nil && m.Report.Archive.SchedulesHaveLimits
}

// decidesRetention reports whether the schedule deletes old backups in the archive's location, which also deletes the
// old parts of the archive, or whether it explicitly keeps everything there.
func (c Cluster) decidesRetention(schedule api.RaftBackupSchedule) bool {
	archive := &c.Spec.Backup.Target
	target := cmp.Or(schedule.Spec.Backup.Target, archive)

	prunes := !schedule.Spec.Suspend && schedule.Spec.Keep != api.KeepSpec{}
	return samePlace(target, archive) && (prunes || schedule.Spec.Keep.All)
}

// samePlace reports whether two locations refer to the same objects, even if their credentials differ.
func samePlace(a, b *api.Location) bool {
	switch {
	case a.S3 != nil && b.S3 != nil:
		return a.S3.Endpoint == b.S3.Endpoint && a.S3.Bucket == b.S3.Bucket && a.S3.Prefix == b.S3.Prefix
	case a.Azure != nil && b.Azure != nil:
		sameAccount := a.Azure.Endpoint == b.Azure.Endpoint && a.Azure.StorageAccount == b.Azure.StorageAccount
		return sameAccount && a.Azure.Container == b.Azure.Container && a.Azure.Prefix == b.Azure.Prefix
	}
	return reflect.DeepEqual(a, b)
}

// checkRestore reports whether the cluster was restored from data that was salvaged or could have been forged. It adds
// a note rather than a warning, because the user could never clear the warning.
func (c Cluster) checkRestore(s *status.Cluster) {
	r := c.Status.Restore
	if inPlace := c.Status.RestoreInPlace; inPlace != nil && inPlace.Phase == api.PhaseComplete {
		r = &inPlace.RestoreStatus
	}

	if r != nil && r.Salvage != "" {
		s.Add(topicRestore, status.Note, "", "the restored %s", r.Salvage)
	}

	switch {
	case r == nil || r.Phase != api.PhaseComplete || r.StartedEmpty: // no data was restored
	case r.SignaturesVerified == nil:
		s.Add(topicRestore, status.Note, "", "the restore has not reported whether it has verified signatures")
	case !*r.SignaturesVerified:
		s.Add(topicRestore, status.Note, "", "the data was restored without verifying signatures, so anyone with "+
			"write access to the backup location could have forged it: see docs/guides/recovery.md")
	}
}

// checkCertificates checks for certificate problems, plain-text clients and overdue renewals.
func (c Cluster) checkCertificates(s *status.Cluster, now time.Time) {
	const topic = status.TopicCertificates
	if problem := c.Status.TLS.Problem; problem != "" {
		s.Add(topic, status.Warning, api.EventCertificateProblem, "%s", problem)
	}
	if encrypted := c.condition(api.ConditionEncrypted); encrypted.Reason == api.ReasonPlainTextAllowed {
		risk := "and it is not known whether their permissions are checked"
		access := c.condition(api.ConditionAccessControlled)
		switch {
		case access.Reason == api.ReasonNotEnforced:
			risk = "and then have full access without credentials: see spec.anonymousAccess"
		case access.Status == metav1.ConditionTrue:
			risk = "which does not protect their passwords"
		}
		s.Add(topic, status.Note, "", "clients may connect in plain text, %s", risk)
	}
	if s.CertificateExpirationTime.IsZero() {
		s.Undetermined(topic, "the operator has not reported when they expire")
		return
	}

	// The operator renews a certificate when a third of its lifetime is left, but an operator that is not running
	// cannot report that it has missed the renewal. Consider the renewal overdue once only a sixth is left.
	overdue := s.CertificateExpirationTime.Sub(now) < authority.Lifetime(c.RaftCluster)/6
	expiry := describeExpiry(s.CertificateExpirationTime, now)

	// If the operator has reported a problem, the warning above already covers it.
	if overdue && c.Status.TLS.Problem == "" {
		s.Add(topic, status.Warning, api.EventCertificateProblem, "a certificate %s, and has not been renewed", expiry)
	}
	s.Pass(topic, "the earliest %s", expiry)
}

// checkOperator checks that an operator is running for this cluster, and that it keeps the status up to date.
func (c Cluster) checkOperator(s *status.Cluster, operators readResult[[]corev1.Pod], now time.Time) {
	recorded, actual := s.Recorded.State, s.Verdict.State
	isRunning := slices.ContainsFunc(operators.value, func(p corev1.Pod) bool {
		return isReady(&p) && !c.HasOtherOperator(p.Namespace)
	})
	admitsUnknown := c.condition(api.ConditionAvailable).Status == metav1.ConditionUnknown

	owner := c.Status.OperatorNamespace
	if requested := c.Annotations[api.AnnotationOperatorNamespace]; requested != "" && requested != owner {
		s.Add(topicOperator, status.Warning, "",
			"no operator in namespace %s manages the cluster: check the annotation %s, "+
				"and the events of the RaftCluster", requested, api.AnnotationOperatorNamespace)
	}

	where := ""
	if owner != "" {
		where = " in namespace " + owner
	}

	switch {
	case operators.err == nil && !isRunning:
		s.Add(topicOperator, status.Warning, api.RunbookOperatorNotRunning,
			"no operator Pod is ready%s: the RaftCluster shows its last known state, and nothing is repaired",
			where)
	// The members contradict the recorded verdict, so the operator may be stuck. An unknown verdict on either side is
	// not a contradiction, and neither is a status that lags behind the members that the operator is starting.
	case recorded != actual && actual != status.Unknown && !admitsUnknown && !c.isRoutine(now):
		s.Add(topicOperator, status.Warning, api.RunbookOperatorNotRunning,
			"the RaftCluster still reports %s: if this does not change within a minute, check the operator", recorded)
	case isRunning:
		s.Pass(topicOperator, "its Pod is ready%s", where)
	default:
		s.Undetermined(topicOperator, "its Pods cannot be listed: %v", operators.err)
	}
}

// describeBackups sets s.LastBackupTime and s.Backups, the summary of the newest and the next backup.
func (c Cluster) describeBackups(
	s *status.Cluster,
	backups readResult[[]api.RaftBackup],
	schedules readResult[[]api.RaftBackupSchedule],
	now time.Time,
) {
	if backups.err != nil || schedules.err != nil {
		return
	}

	// Ignore backups that are older than this RaftCluster. They belong to an earlier cluster with the same name.
	last := ""
	keepIfNewest := func(name string, at *metav1.Time) {
		if at != nil && !at.Before(&c.CreationTimestamp) && at.After(s.LastBackupTime) {
			last, s.LastBackupTime = name, at.Time
		}
	}
	for _, b := range backups.value {
		if meta.IsStatusConditionTrue(b.Status.Conditions, api.BackupComplete) {
			keepIfNewest(b.Name, b.Status.StartTime)
		}
	}

	var next []time.Time
	for _, schedule := range schedules.value {
		keepIfNewest(schedule.Status.LastSuccessfulBackup, schedule.Status.LastSuccessfulTime)
		if at := schedule.Status.NextScheduleTime; at != nil && !schedule.Spec.Suspend {
			next = append(next, at.Time)
		}
	}

	parts := []string{"no RaftBackup is complete", "no backup is scheduled"}
	if s.Archive != "" { // a restorable archive always starts with a base backup
		parts[0] = "the archive has its own base backup; no RaftBackup is complete"
	}
	if last != "" {
		parts[0] = fmt.Sprintf("the newest is %s old (%s)", output.Duration(now.Sub(s.LastBackupTime)), last)
	}
	if len(next) > 0 {
		wait := slices.MinFunc(next, time.Time.Compare).Sub(now)
		parts[1] = "the next is due in " + output.Duration(wait)
		if wait < 0 {
			parts[1] = fmt.Sprintf("the next was due %s ago", output.Duration(-wait))
		}
	}
	s.Backups = strings.Join(parts, "; ")
}

// scheduleTolerance is how late a scheduled backup may start without a warning. It allows for an operator restart and
// for clock skew.
const scheduleTolerance = 5 * time.Minute

// checkBackups checks for suspended, failing and overdue schedules, for failed pruning, and for failed manual backups.
// Call describeBackups first.
func (c Cluster) checkBackups(
	s *status.Cluster,
	backups readResult[[]api.RaftBackup],
	schedules readResult[[]api.RaftBackupSchedule],
	now time.Time,
) {
	if err := cmp.Or(backups.err, schedules.err); err != nil {
		s.Add(topicAccess, accessResult(err), "", "the backups are not known: %v", err)
		s.Undetermined(status.TopicBackups, "they cannot be listed")
		return
	}

	isStoppedOnPurpose := s.Recorded.State == status.Hibernated || c.isRoutine(now)
	for _, schedule := range schedules.value {
		backingUp := meta.FindStatusCondition(schedule.Status.Conditions, api.ScheduleBackingUp)
		next := schedule.Status.NextScheduleTime
		switch {
		case schedule.Spec.Suspend:
			s.Add(status.TopicBackups, status.Note, "", "RaftBackupSchedule %s is suspended", schedule.Name)
		case backingUp != nil && backingUp.Reason == api.ScheduleReasonSuspended && (c.IsStandby() || c.Migrates()):
			s.Add(status.TopicBackups, status.Note, "", "RaftBackupSchedule %s: %s", schedule.Name, backingUp.Message)
		case backingUp != nil && backingUp.Reason == api.ScheduleReasonClusterUnavailable && isStoppedOnPurpose:
			s.Add(status.TopicBackups, status.Note, "",
				"RaftBackupSchedule %s takes no backups until the members have started", schedule.Name)
		case backingUp != nil && backingUp.Status == metav1.ConditionFalse:
			s.Add(status.TopicBackups, status.Warning, api.BackupReasonFailed,
				"RaftBackupSchedule %s: %s", schedule.Name, backingUp.Message)
		case next != nil && now.Sub(next.Time) > scheduleTolerance:
			s.Add(status.TopicBackups, status.Warning, api.RunbookOperatorNotRunning,
				"RaftBackupSchedule %s: the operator has not started the backup that was due %s ago",
				schedule.Name, output.Duration(now.Sub(next.Time)))
		}

		if pruning := meta.FindStatusCondition(schedule.Status.Conditions, api.PruningFailed); pruning != nil {
			s.Add(status.TopicBackups, status.Warning, api.PruningFailed,
				"RaftBackupSchedule %s: %s", schedule.Name, pruning.Message)
		}
	}

	checkRecentProofs(s, backups.value, now)

	// Failures of scheduled backups were reported above. Report a failed manual backup until a later backup succeeds.
	for _, b := range backups.value {
		failed := meta.FindStatusCondition(b.Status.Conditions, api.BackupFailed)
		isRecentManual := b.Labels[api.LabelSchedule] == "" && b.CreationTimestamp.After(s.LastBackupTime)
		if isRecentManual && failed != nil && failed.Status == metav1.ConditionTrue {
			s.Add(status.TopicBackups, status.Warning, api.BackupReasonFailed,
				"RaftBackup %s: %s", b.Name, failed.Message)
		}
	}

	switch {
	case !s.LastBackupTime.IsZero():
		s.Pass(status.TopicBackups, "%s", s.Backups)
	case !s.Has(status.TopicBackups) && !c.Archives():
		s.Add(status.TopicBackups, status.Note, "", "the cluster has no backup: see docs/guides/backup.md")
	default:
		s.Undetermined(status.TopicBackups, "no RaftBackup is complete, and the archive's own backups are not listed")
	}
}
