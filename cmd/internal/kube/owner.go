package kube

import (
	"context"
	"io"

	"raftsman.dev/controllers/resource"
)

// ShowOwner writes the recorded owner of a backup location to out.
func (c Cluster) ShowOwner(ctx context.Context, at BackupLocation, out io.Writer, progress func(string)) error {
	return c.runOwnerCommand(ctx, at, out, progress)
}

// TakeOver makes the cluster the owner of a backup location, and writes the result to out. The cluster may still be
// waiting for its restore.
func (c Cluster) TakeOver(ctx context.Context, at BackupLocation, out io.Writer, progress func(string)) error {
	return c.runOwnerCommand(ctx, at, out, progress, "--take-over", "--new-cluster", "--cluster-id="+c.Status.ClusterID)
}

func (c Cluster) runOwnerCommand(
	ctx context.Context, at BackupLocation, out io.Writer, progress func(string), flags ...string,
) error {
	target, err := c.backupTarget(ctx, at)
	if err != nil {
		return err
	}

	command := resource.BackupCommand{Args: append([]string{"owner"}, flags...), Target: target, SkipsKeys: true}
	return c.runBackupCommand(ctx, command, out, progress)
}
