package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/output"
	"raftsman.dev/controllers/resource"
)

// This file lists and deletes backups. Both run `raftsman backup` in a temporary Pod, so they need no credentials for
// the bucket on the user's machine, take no memory from a member, and also work while the cluster is down.

// podStartTimeout is how long the temporary Pod may take to start. An autoscaler may have to add a node first.
const podStartTimeout = 5 * time.Minute

// BackupLocation selects a backup target, by the fields of BackupOptions with the same names. The zero value selects
// spec.backup, or the target of the only schedule if there is no spec.backup.
type BackupLocation struct{ Schedule, Claim string }

// ListBackups writes the backups and the restorable ranges at a location to out. If the list reports a problem, the
// error is output.ExitPartial.
func (c Cluster) ListBackups(ctx context.Context, at BackupLocation, out io.Writer, progress func(string)) error {
	target, err := c.backupTarget(ctx, at)
	if err != nil {
		return err
	}
	return c.runBackupCommand(ctx, resource.BackupCommand{Args: []string{"list"}, Target: target}, out, progress)
}

// Deletion describes the deletion of one backup.
type Deletion struct {
	// Object is the backup's RaftBackup, or nil if it has none.
	Object  *api.RaftBackup
	command resource.BackupCommand
}

// PlanDeletion finds the named backup. By default, a backup that has a RaftBackup is deleted from the target that it
// was written to. clusterID may be empty, unless several clusters at the location have a backup with that name.
func (c Cluster) PlanDeletion(ctx context.Context, at BackupLocation, name, clusterID string) (d Deletion, err error) {
	backups, err := c.backups(ctx)
	if err != nil {
		return d, fmt.Errorf("list RaftBackups: %w", err)
	}

	var stored api.RaftBackupStatus
	i := slices.IndexFunc(backups, func(b api.RaftBackup) bool { return b.Name == name })
	if i >= 0 {
		stored = backups[i].Status
	}
	hasFinished := meta.IsStatusConditionTrue(stored.Conditions, api.BackupComplete) ||
		meta.IsStatusConditionTrue(stored.Conditions, api.BackupFailed)
	if i >= 0 && !hasFinished {
		return d, fmt.Errorf("RaftBackup %s has not finished: to cancel it, run kubectl delete raftbackup -n %s %[1]s",
			name, c.Namespace)
	}

	target := stored.Target
	if target == nil || at != (BackupLocation{}) {
		if target, err = c.backupTarget(ctx, at); err != nil {
			return d, err
		}
	}

	// A RaftBackup with this name may describe another backup, in another target or of another cluster ID.
	sameCluster := clusterID == "" || clusterID == stored.ClusterID
	if stored.Target != nil && samePlace(stored.Target, target) && sameCluster {
		d.Object = &backups[i]
		clusterID = stored.ClusterID
	}

	d.command = resource.BackupCommand{Args: []string{"delete", "--backup=" + name}, Target: target}
	if clusterID != "" {
		d.command.Args = append(d.command.Args, "--from-cluster="+clusterID)
	}
	return d, nil
}

// DeleteBackup deletes the backup, and then its RaftBackup, which would otherwise still report it as complete.
func (c Cluster) DeleteBackup(ctx context.Context, d Deletion, out io.Writer, progress func(string)) error {
	if err := c.runBackupCommand(ctx, d.command, out, progress); err != nil || d.Object == nil {
		return err
	}

	err := c.client.Objects.Delete(ctx, d.Object, client.Preconditions{UID: &d.Object.UID})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("the backup is deleted, but not its RaftBackup: %w", err)
	}
	return nil
}

func (c Cluster) backupTarget(ctx context.Context, at BackupLocation) (*api.Location, error) {
	settings, err := c.backupSettings(ctx, at)
	return settings.Target, err
}

// backupSettings returns the spec of a backup to the location, with the defaults from spec.backup.
func (c Cluster) backupSettings(ctx context.Context, at BackupLocation) (api.RaftBackupSpec, error) {
	spec, err := c.backupSpec(ctx, BackupOptions{
		Schedule:        at.Schedule,
		Claim:           at.Claim,
		IgnoreSchedules: at.Schedule == "",
	})
	if err != nil {
		return spec, err
	}

	if own := c.Spec.Backup; own != nil {
		spec.Target = cmp.Or(spec.Target, &own.Target)
		spec.Encryption = cmp.Or(spec.Encryption, own.Encryption)
	}
	if spec.Target == nil {
		return spec, fmt.Errorf("neither the schedule nor %s has a backup target: set --claim, or spec.backup", c.Name)
	}
	return spec, nil
}

// runBackupCommand runs the command in a temporary Pod, and copies its output to out. If the command fails, it has
// printed the cause, and the error is its output.ExitCode.
func (c Cluster) runBackupCommand(
	ctx context.Context,
	command resource.BackupCommand,
	out io.Writer,
	progress func(string),
) (err error) {
	if err := c.Spec.CheckJobTemplates(); err != nil {
		return err
	}
	defaults, err := c.operatorDefaults(ctx)
	if err != nil {
		return err
	}

	command.PublicKeys = c.publicKeys()
	pod := resource.CommandPod(c.RaftCluster, defaults, command)
	if err := c.client.Objects.Create(ctx, pod, fieldOwner); err != nil {
		return fmt.Errorf("create the Pod that accesses the backups: %w", err)
	}
	defer func() {
		deleteErr := c.client.Objects.Delete(context.WithoutCancel(ctx), pod)
		if client.IgnoreNotFound(deleteErr) != nil {
			progress(fmt.Sprintf("delete the temporary Pod %s yourself: %v", pod.Name, deleteErr))
		}
	}()

	if err := c.awaitStart(ctx, pod, progress); err != nil {
		return err
	}
	if err := c.copyLog(ctx, pod, out); err != nil {
		return fmt.Errorf("read the output of Pod %s: %w", pod.Name, err)
	}
	return c.awaitExit(ctx, pod)
}

// operatorDefaults returns the operator's settings that a Pod needs, as far as the members' StatefulSet shows them.
func (c Cluster) operatorDefaults(ctx context.Context) (resource.Defaults, error) {
	var members appsv1.StatefulSet
	if err := c.client.Objects.Get(ctx, c.key(c.Name), &members); err != nil {
		return resource.Defaults{}, fmt.Errorf("read the StatefulSet of %s: %w", c.Name, err)
	}

	pod := members.Spec.Template.Spec
	s := pod.SecurityContext
	return resource.Defaults{
		Image: pod.Containers[0].Image,
		// The operator would have added an ID that the spec lacks, unless the platform assigns the IDs.
		AssignedIDs: s == nil || s.RunAsUser == nil || s.RunAsGroup == nil || s.FSGroup == nil,
	}, nil
}

// commandState returns the state of the container that runs the command.
func commandState(pod *corev1.Pod) corev1.ContainerState {
	for _, s := range pod.Status.ContainerStatuses {
		if s.Name == api.JobContainer {
			return s.State
		}
	}
	return corev1.ContainerState{}
}

// pollPod reads the Pod again and again, until check reports done or fails.
func (c Cluster) pollPod(ctx context.Context, pod *corev1.Pod, check func() (done bool, _ error)) error {
	return wait.PollUntilContextCancel(ctx, 250*time.Millisecond, true, func(ctx context.Context) (bool, error) {
		if err := c.client.Objects.Get(ctx, c.key(pod.Name), pod); err != nil {
			return false, fmt.Errorf("read Pod %s: %w", pod.Name, err)
		}
		if pod.Status.Phase == corev1.PodFailed && commandState(pod).Terminated == nil {
			return false, fmt.Errorf("the Pod %s has failed: %s %s", pod.Name, pod.Status.Reason, pod.Status.Message)
		}
		return check()
	})
}

// awaitStart waits until the command runs or has ended. Meanwhile, it reports the Pod's warnings, such as a missing
// Secret.
func (c Cluster) awaitStart(ctx context.Context, pod *corev1.Pod, progress func(string)) error {
	progress("starting the temporary Pod " + pod.Name)
	began := time.Now()
	warned := map[string]bool{}

	return c.pollPod(ctx, pod, func() (done bool, _ error) {
		if state := commandState(pod); state.Running != nil || state.Terminated != nil {
			return true, nil
		}

		events, _ := c.eventsOf(ctx, pod.UID) // the user may lack the permission, and they are only an explanation
		for _, e := range events {
			if e.Type == corev1.EventTypeWarning && !warned[e.Message] {
				warned[e.Message] = true
				progress(e.Message)
			}
		}

		if time.Since(began) > podStartTimeout {
			return false, errors.New("the temporary Pod has not started within " + output.Duration(podStartTimeout))
		}
		return false, nil
	})
}

func (c Cluster) copyLog(ctx context.Context, pod *corev1.Pod, out io.Writer) error {
	log, err := c.client.Logs(ctx, c.key(pod.Name), &corev1.PodLogOptions{Container: api.JobContainer, Follow: true})
	if err != nil {
		return err
	}
	defer log.Close()

	_, err = io.Copy(out, log)
	return err
}

// awaitExit waits until the command has ended, and returns its result.
func (c Cluster) awaitExit(ctx context.Context, pod *corev1.Pod) error {
	err := c.pollPod(ctx, pod, func() (done bool, _ error) { return commandState(pod).Terminated != nil, nil })
	if err != nil {
		return err
	}

	end := commandState(pod).Terminated
	code := output.ExitCode(end.ExitCode)
	switch {
	case code == 0:
		return nil
	case code <= output.ExitPartial:
		return code
	}
	return fmt.Errorf("the command in Pod %s has ended with exit code %d (%s): check spec.jobPodTemplate",
		pod.Name, end.ExitCode, cmp.Or(pod.Status.Reason, end.Reason))
}
