package kv

import (
	"cmp"
	"maps"
	"slices"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
)

// These constants, the table below and command.Kind.EtcdName map commands to the values of the "op" label in etcd's
// metrics.
const (
	operationPut     = "Put"
	operationDelete  = "DeleteRange"
	operationUnknown = "unknown" // a command that etcd does not have
)

var authOperations = map[auth.Op]string{
	auth.Enable:           "AuthEnable",
	auth.Disable:          "AuthDisable",
	auth.AddUser:          "AuthUserAdd",
	auth.DeleteUser:       "AuthUserDelete",
	auth.ChangePassword:   "AuthUserChangePassword",
	auth.GrantRole:        "AuthUserGrantRole",
	auth.RevokeRole:       "AuthUserRevokeRole",
	auth.AddRole:          "AuthRoleAdd",
	auth.DeleteRole:       "AuthRoleDelete",
	auth.GrantPermission:  "AuthRoleGrantPermission",
	auth.RevokePermission: "AuthRoleRevokePermission",
}

// allOperations returns every result that operationOf can have.
func allOperations() []string {
	all := []string{operationPut, operationDelete, operationUnknown}
	for kind := range command.Kinds() {
		if name := kind.EtcdName(); name != "" {
			all = append(all, name)
		}
	}
	return slices.AppendSeq(all, maps.Values(authOperations))
}

// operationOf returns the value of the "op" label for c.
func operationOf(c *command.Command) string {
	kind := c.Kind()
	if kind == command.KindAuth {
		return cmp.Or(authOperations[c.Auth.Op], operationUnknown)
	}

	if op := singleOp(&c.Txn); kind == command.KindTxn && op != nil {
		switch {
		case op.Put != nil:
			return operationPut
		case op.Delete != nil:
			return operationDelete
		}
	}
	return cmp.Or(kind.EtcdName(), operationUnknown)
}

// singleOp returns t's only operation if t is a single unconditional range, put or delete, and nil otherwise. Range,
// Put and DeleteRange requests reach the store in this form.
func singleOp(t *command.Txn) *command.Op {
	unconditional := len(t.Compares) == 0 && len(t.Failure) == 0
	if unconditional && len(t.Success) == 1 && t.Success[0].Txn == nil {
		return &t.Success[0]
	}
	return nil
}
