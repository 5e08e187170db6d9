package bootstrap

import (
	"context"

	"raftsman.dev/node/store/command"
)

// OpenToClients raises a new cluster's version to this release's version, and then opens the cluster, which makes it
// start serving clients. It returns the same errors as runner.Runner.Propose.
func (b *Bootstrapper) OpenToClients(ctx context.Context) error {
	if err := b.Upgrade.FinalizeNew(ctx); err != nil {
		return err
	}
	if err := b.BeforeOpen(ctx); err != nil {
		return err
	}
	return b.OpenWithSameVersion(ctx)
}

// OpenWithSameVersion opens the cluster to clients on every member, without changing the cluster version. It returns
// the same errors as runner.Runner.Propose.
func (b *Bootstrapper) OpenWithSameVersion(ctx context.Context) error {
	b.Upgrade.PublishVersions(ctx, b.service.Members())

	_, err := b.service.Runner.Propose(ctx, command.Command{Open: true})
	return err
}

// IsOpen reports whether this member's store has applied the command that opens the cluster to clients.
func (b *Bootstrapper) IsOpen() bool { return b.Store.OpenToClients() }
