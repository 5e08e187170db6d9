package clientport

import (
	"context"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/node/server/admission"
	"raftsman.dev/node/server/admission/grpclimit"
)

// Connections implements etcdapi.Maintenance.
func (b Backend) Connections(ctx context.Context) admin.Connections {
	users := b.AuthState()
	managed, _ := users.Managed(pki.ServiceAccountPrefix) // a manual edit does not make a user unmanaged
	isManaged := map[string]bool{}
	for _, account := range managed.Roles {
		isManaged[account.Name] = true
	}
	for _, user := range managed.Named {
		isManaged[user.Name] = true
	}

	list := admin.Connections{AuthEnabled: users.Enabled()}
	for _, c := range b.Certs.ClientConnections() {
		account := admission.AccountOf(c.Remote)
		if account == nil {
			continue // it has not been admitted yet
		}

		group := admin.ConnectionGroup{
			TLSVersion: c.TLSVersion,
			Count:      1,
			Addresses:  []string{c.IP},
			HasCaller:  account == grpclimit.Account(ctx),
		}
		for _, certificate := range c.Chain {
			group.Chain = append(group.Chain, certificate.Raw...)
		}
		// Admission control charges a connection to its latest authenticated user, even if that has only a password.
		if name := account.User().Name; users.Enabled() && users.User(name) != nil {
			group.User = name
			group.IsManaged = isManaged[name]
		}
		list.Add(group)
	}
	return list
}
