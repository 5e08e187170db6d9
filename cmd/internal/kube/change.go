package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// Restart requests a rolling restart. It returns any API server error.
func (c Cluster) Restart(ctx context.Context, now time.Time) error {
	return c.annotate(ctx, api.AnnotationRestartedAt, now.UTC().Format(time.RFC3339))
}

// SetPaused sets spec.paused. It returns any API server error.
func (c Cluster) SetPaused(ctx context.Context, paused bool) error {
	return c.patch(ctx, map[string]any{"spec": map[string]any{"paused": paused}})
}

// Replaceable looks up a member by name or ID and checks that it can be replaced. It returns an error if there is no
// such member, if the operator would not replace it, or if the replacement of another member is still pending.
func (c Cluster) Replaceable(nameOrID string) (api.MemberStatus, error) {
	var found []api.MemberStatus
	var names []string
	for _, m := range c.Status.Members {
		if m.ID == "" {
			continue
		}

		names = append(names, m.Name)
		if m.Name == nameOrID || m.ID == nameOrID {
			found = append(found, m)
		} else if m.ID == c.Annotations[api.AnnotationReplaceMember] {
			return m, fmt.Errorf("the replacement of %s is still pending: wait for it to finish, "+
				"or remove the annotation %s",
				m.Name, api.AnnotationReplaceMember)
		}
	}

	switch {
	case len(found) == 0:
		return api.MemberStatus{}, fmt.Errorf("%s has no member %s: specify one of [%s]",
			c.Name, nameOrID, strings.Join(names, ", "))
	case len(found) > 1:
		return found[0], fmt.Errorf("%s has two member IDs, so it is already being replaced: "+
			"wait for the replacement to finish", nameOrID)
	case c.DesiredReplicas() < 3:
		return found[0], fmt.Errorf("a replacement needs two other voters: scale the cluster to 3 members first, "+
			"with kubectl scale raftcluster -n %s %s --replicas=3", c.Namespace, c.Name)
	}
	return found[0], nil
}

// Replace requests the replacement of member m. It returns any API server error.
func (c Cluster) Replace(ctx context.Context, m api.MemberStatus) error {
	return c.annotate(ctx, api.AnnotationReplaceMember, m.ID)
}

// FinalizeUpgrade asks the operator to raise the cluster version. It returns any API server error.
func (c Cluster) FinalizeUpgrade(ctx context.Context, to string) error {
	return c.annotate(ctx, api.AnnotationFinalizeUpgrade, to)
}

func (c Cluster) annotate(ctx context.Context, key, value string) error {
	return c.patch(ctx, map[string]any{"metadata": map[string]any{"annotations": map[string]string{key: value}}})
}

// patch applies a merge patch to the RaftCluster. Unlike an update, a patch preserves fields that this plugin does not
// know because it is older than the operator.
func (c Cluster) patch(ctx context.Context, fields map[string]any) error {
	patch, err := json.Marshal(fields)
	if err != nil {
		return err
	}

	err = c.client.Objects.Patch(ctx, c.RaftCluster, client.RawPatch(types.MergePatchType, patch), fieldOwner)
	if err != nil {
		return fmt.Errorf("change RaftCluster %s/%s: %w", c.Namespace, c.Name, err)
	}
	return nil
}

// BackupOptions specifies the name and the target of a backup. If neither Schedule nor Claim is set, the target is
// taken from the cluster's only schedule, or from spec.backup if there is no schedule.
type BackupOptions struct {
	// Name is the name of the RaftBackup. The default is the cluster name followed by a timestamp.
	Name string
	// Schedule is the RaftBackupSchedule whose settings are used.
	Schedule string
	// Claim is the PersistentVolumeClaim to which the backup is written.
	Claim string
	// IgnoreSchedules prefers spec.backup, if it is set, to the schedules.
	IgnoreSchedules bool
	Verify          bool
}

// CreateBackup creates a RaftBackup that belongs to no schedule, and so is never deleted automatically. It returns an
// error if the target is missing or ambiguous, or if an API request fails.
func (c Cluster) CreateBackup(ctx context.Context, o BackupOptions, now time.Time) (*api.RaftBackup, error) {
	spec, err := c.backupSpec(ctx, o)
	if err != nil {
		return nil, err
	}
	spec.ClusterName = c.Name
	spec.Verify = spec.Verify || o.Verify

	if o.Name == "" {
		o.Name = c.Name + "-" + now.UTC().Format("20060102150405")
	}

	backup := &api.RaftBackup{ObjectMeta: resource.BackupMeta(c.RaftCluster, o.Name), Spec: spec}
	if err := c.client.Objects.Create(ctx, backup, fieldOwner); err != nil {
		return nil, fmt.Errorf("create RaftBackup %s: %w", o.Name, err)
	}
	return backup, nil
}

// backupSpec chooses the backup target as described at BackupOptions. An empty spec inherits the cluster's spec.backup.
func (c Cluster) backupSpec(ctx context.Context, o BackupOptions) (spec api.RaftBackupSpec, err error) {
	if o.Claim != "" {
		spec.Target = &api.Location{Volume: &api.VolumeLocation{ClaimName: api.ObjectName(o.Claim)}}
		return spec, nil
	}

	if o.IgnoreSchedules && c.Spec.Backup != nil {
		return spec, nil
	}

	schedules, err := c.schedules(ctx)
	if err != nil {
		return spec, fmt.Errorf("list RaftBackupSchedules: %w", err)
	}

	var names []string
	for _, s := range schedules {
		names = append(names, s.Name)
	}

	switch {
	case slices.Contains(names, o.Schedule):
		return schedules[slices.Index(names, o.Schedule)].Spec.Backup, nil
	case o.Schedule != "" || len(schedules) > 1:
		return spec, fmt.Errorf("set --schedule to one of the RaftBackupSchedules of %s: %v", c.Name, names)
	case len(schedules) == 1:
		return schedules[0].Spec.Backup, nil
	case c.Spec.Backup != nil:
		return spec, nil
	}
	return spec, fmt.Errorf("%s has no backup target: set --claim, or spec.backup (docs/guides/backup.md)", c.Name)
}

// AwaitBackup polls the RaftBackup into backup until it is complete, and calls progress whenever its state changes in
// the meantime. It returns an error if the backup fails or cannot be read, or if ctx is done.
func (c Cluster) AwaitBackup(ctx context.Context, backup *api.RaftBackup, progress func(state string)) error {
	last := ""
	began := time.Now()
	return wait.PollUntilContextCancel(ctx, time.Second, true, func(ctx context.Context) (done bool, _ error) {
		if err := c.client.Objects.Get(ctx, c.key(backup.Name), backup); err != nil {
			return false, fmt.Errorf("read RaftBackup %s, which is still running: %w", backup.Name, err)
		}

		conditions := backup.Status.Conditions
		failed := meta.FindStatusCondition(conditions, api.BackupFailed)
		if failed != nil && failed.Status == metav1.ConditionTrue {
			return false, fmt.Errorf("RaftBackup %s has failed: %s%s%s",
				backup.Name, failed.Message, api.RunbookMarker, api.BackupReasonFailed)
		}

		state := ""
		if complete := meta.FindStatusCondition(conditions, api.BackupComplete); complete != nil {
			state = complete.Reason + ": " + complete.Message
			done = complete.Status == metav1.ConditionTrue
		} else if time.Since(began) >= operatorDelay {
			state = "waiting for the operator"
		}
		if state != last && !done {
			last = state
			progress(state)
		}
		return done, nil
	})
}
