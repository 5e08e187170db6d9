package adminport

import (
	"context"

	"raftsman.dev/api/admin"
)

// UnusableMember implements admin.Node for a member that cannot use its data directory: it reports the problem and
// rejects all other requests.
type UnusableMember struct {
	Identity Identity
	// Copied says that the directory is a copy of another member's.
	Copied  bool
	Problem string
}

// Status implements admin.Node.
func (b UnusableMember) Status(context.Context, admin.StatusOptions) (admin.Status, error) {
	state := admin.StateCorrupt
	if b.Copied {
		state = admin.StateCopied
	}
	st := b.Identity.status(state)
	st.Problem = b.Problem
	return st, nil
}

// Bootstrap implements admin.Node.
func (b UnusableMember) Bootstrap(context.Context, admin.BootstrapRequest) error {
	return &admin.Error{Reason: admin.ReasonInvalid, Message: b.Problem}
}

// Change implements admin.Node.
func (b UnusableMember) Change(context.Context, admin.ChangeRequest) error { return b.notJoined() }

// Transfer implements admin.Node.
func (b UnusableMember) Transfer(context.Context, admin.TransferRequest) error { return b.notJoined() }

// Open implements admin.Node.
func (b UnusableMember) Open(context.Context, admin.OpenRequest) error { return b.notJoined() }

// SetAccess implements admin.Node.
func (b UnusableMember) SetAccess(context.Context, admin.AccessRequest) error { return b.notJoined() }

// Migrate implements admin.Node.
func (b UnusableMember) Migrate(context.Context, admin.MigrateRequest) error { return b.notJoined() }

func (b UnusableMember) notJoined() error {
	return &admin.Error{Reason: admin.ReasonNotJoined, Message: b.Problem}
}
