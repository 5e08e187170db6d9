package standby

import (
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
)

// Access holds the users that the operator wants a standby to have. The store must keep the source's users, which may
// allow more, so these take effect in the step that opens the cluster. It is safe for concurrent use.
type Access struct {
	// IsRequired is set on a member that an operator manages.
	IsRequired bool

	wanted atomic.Pointer[wantedAccess]
}

type wantedAccess struct {
	users  auth.Managed
	status admin.AccessStatus
}

// errNoAccess means that a promotion must wait for Access.Set. The operator calls it on each new leader.
var errNoAccess = errors.New("the operator has not sent the users of spec.access yet")

// Set replaces the users, which status describes.
func (a *Access) Set(users auth.Managed, status admin.AccessStatus) {
	a.wanted.Store(&wantedAccess{users: users, status: status})
}

// Forget undoes Set.
func (a *Access) Forget() { a.wanted.Store(nil) }

// Status describes the users of Set. Without them, it matches no request of the operator.
func (a *Access) Status() *admin.AccessStatus {
	if wanted := a.wanted.Load(); wanted != nil {
		return new(wanted.status)
	}
	return &admin.AccessStatus{UsersDigest: "missing"}
}

// Check returns an error if the cluster must not be opened yet.
func (a *Access) Check() error {
	if a.IsRequired && a.wanted.Load() == nil {
		return errNoAccess
	}
	return nil
}

// Enforce returns the actions that must precede a command.Serve in a store with the given users.
func (a *Access) Enforce(current *auth.State) ([]command.Action, error) {
	wanted := a.wanted.Load()
	if wanted == nil {
		return nil, a.Check()
	}

	next, err := current.Apply(&auth.Change{Op: auth.SetManaged, Managed: wanted.users, TokenKey: rand.Text()})
	if err != nil {
		return nil, fmt.Errorf("add the users of spec.access to those of the source: %w", err)
	}
	return []command.Action{command.Users{State: next}}, nil
}
