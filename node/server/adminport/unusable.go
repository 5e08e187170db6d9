package adminport

import (
	"context"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
)

// UnusableMember implements admin.Node for a member that cannot use its data directory. It reports the problem in its
// status, and rejects all other requests.
type UnusableMember struct {
	Identity Identity
	// Copied is true if the data directory is a copy of another member's directory.
	Copied  bool
	Problem string
	// Last is the position of the last entry in a copied directory's log, or zero if that is unknown.
	Last raft.Position
}

// Status implements admin.Node.
func (m UnusableMember) Status(context.Context, admin.StatusOptions) (admin.Status, error) {
	state := admin.StateCorrupt
	if m.Copied {
		state = admin.StateCopied
	}
	st := m.Identity.status(state)
	st.Problem = m.Problem
	st.Last = uint64(m.Last.Index)
	st.LastTerm = uint64(m.Last.Term)
	return st, nil
}

// Bootstrap implements admin.Node.
func (m UnusableMember) Bootstrap(context.Context, admin.BootstrapRequest) error {
	return &admin.Error{Reason: admin.ReasonInvalid, Message: m.Problem}
}

// Change implements admin.Node.
func (m UnusableMember) Change(context.Context, admin.ChangeRequest) error { return m.notJoined() }

// Transfer implements admin.Node.
func (m UnusableMember) Transfer(context.Context, admin.TransferRequest) error { return m.notJoined() }

// Open implements admin.Node.
func (m UnusableMember) Open(context.Context, admin.OpenRequest) error { return m.notJoined() }

// Finalize implements admin.Node.
func (m UnusableMember) Finalize(context.Context, admin.FinalizeRequest) error { return m.notJoined() }

// SetAccess implements admin.Node.
func (m UnusableMember) SetAccess(context.Context, admin.AccessRequest) error { return m.notJoined() }

// Migrate implements admin.Node.
func (m UnusableMember) Migrate(context.Context, admin.MigrateRequest) error { return m.notJoined() }

// SetRole implements admin.Node.
func (m UnusableMember) SetRole(context.Context, admin.RoleRequest) error { return m.notJoined() }

func (m UnusableMember) notJoined() error {
	return &admin.Error{Reason: admin.ReasonNotJoined, Message: m.Problem}
}
