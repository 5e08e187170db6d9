package integration

import (
	"context"

	"raftsman.dev/node/admin"
)

// SetAccess rejects the request: simulated members report no users.
func (m *member) SetAccess(context.Context, admin.AccessRequest) error {
	return &admin.Error{Reason: admin.ReasonInvalid, Message: "this member does not support users"}
}
