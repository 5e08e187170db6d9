package act

import (
	"context"
	"fmt"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/resource"
)

// createUpgradeBackup creates the RaftBackup for an upgrade. Each has a new name, so it first asks the API server
// whether the cache has missed one.
func (a Actor) createUpgradeBackup(ctx context.Context, c *api.RaftCluster, step model.CreateUpgradeBackup) error {
	newest, err := observe.UpgradeBackup(ctx, a.Live, c)
	if err != nil {
		return err
	}
	if newest != nil && newest.Name != step.Supersedes {
		return fmt.Errorf("%w: RaftBackup %s exists already", ErrChanged, newest.Name)
	}

	b := resource.UpgradeBackup(c, step.Generation, step.Timeout, time.Now())
	if err := a.Objects.Create(ctx, b, client.FieldOwner(resource.FieldOwner)); err != nil {
		return wrapRejected("create the RaftBackup for the upgrade", err)
	}
	return nil
}
