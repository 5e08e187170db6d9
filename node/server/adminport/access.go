package adminport

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/store/command"
)

// This file applies the users that the operator manages. The operator sends the complete list of users, and the member
// replaces the managed part of its auth state with that list. The member's status contains a digest of the managed
// users, so that the operator can tell whether they are up to date.

// SetAccess implements admin.Node. It returns once this member has applied the change.
func (m Member) SetAccess(ctx context.Context, request admin.AccessRequest) error {
	if err := m.checkJoined(request.ClusterID); err != nil {
		return err
	}

	managed, err := toManaged(request.Access)
	if err != nil {
		return &admin.Error{Reason: admin.ReasonInvalid, Message: err.Error()}
	}
	if err := m.Runner.Barrier(ctx); err != nil {
		return err
	}

	wanted := admin.AccessStatus{Enabled: request.Enabled, UsersDigest: admin.UsersDigest(request.Users)}
	if m.Disk.Store.IsStandby() {
		m.StandbyAccess.Set(managed, wanted)
		return nil
	}
	if *accessStatus(m.Disk.Store.Auth()) == wanted {
		return nil
	}

	change := &auth.Change{Op: auth.SetManaged, Managed: managed, TokenKey: rand.Text()}
	res, err := m.Runner.Propose(ctx, command.Command{Auth: change})
	if res.Err != nil {
		return &admin.Error{Reason: admin.ReasonInvalid, Message: res.Err.Error()}
	}
	return err
}

// toManaged validates the operator's users and converts them to the store's form. A ServiceAccount becomes a role, and
// any other user becomes a named user.
func toManaged(access admin.Access) (auth.Managed, error) {
	m := auth.Managed{Prefix: pki.ServiceAccountPrefix, Enabled: access.Enabled}
	users := slices.SortedFunc(slices.Values(access.Users), func(a, b admin.User) int {
		return strings.Compare(a.Name, b.Name)
	})

	for i, u := range users {
		role, err := toRole(u)
		isAccount := strings.HasPrefix(u.Name, m.Prefix)
		onlyPassword := u.PasswordHash != "" && len(u.Permissions) == 0

		switch {
		case err != nil:
			return m, err
		case u.Name == "" || (i > 0 && u.Name == users[i-1].Name):
			return m, fmt.Errorf("user %q: the name must not be empty, and must occur once", u.Name)
		case u.Name == auth.Root && !onlyPassword:
			return m, fmt.Errorf("user %q must have a password and no permissions", u.Name)
		case isAccount && u.PasswordHash != "":
			return m, fmt.Errorf("user %q: a ServiceAccount cannot have a password", u.Name)
		case isAccount:
			m.Roles = append(m.Roles, role)
		default:
			m.Named = append(m.Named, auth.NamedUser{Name: u.Name, Hash: u.PasswordHash, Permissions: role.Permissions})
		}
	}

	return m, nil
}

func toRole(u admin.User) (auth.Role, error) {
	role := auth.Role{Name: u.Name}
	all := slices.SortedFunc(slices.Values(u.Permissions), func(a, b admin.Permission) int {
		return strings.Compare(a.Prefix, b.Prefix)
	})

	for i, p := range all {
		var access auth.Access
		if p.Read {
			access |= auth.Read
		}
		if p.Write {
			access |= auth.Write
		}

		repeated := i > 0 && p.Prefix == all[i-1].Prefix
		if access == 0 || repeated {
			return role, fmt.Errorf("user %q: prefix %q must occur once, with read, write or both", u.Name, p.Prefix)
		}
		role.Permissions = append(role.Permissions, auth.OnPrefix(access, p.Prefix))
	}

	return role, nil
}

// modifiedDigest is reported instead of a real digest if the managed users have been changed into a form that no
// request could produce.
const modifiedDigest = "modified"

// accessStatus is the inverse of toManaged. It converts the stored users back to the operator's form and returns their
// digest. The digest is modifiedDigest if that is impossible, for example because a permission is not for a prefix.
func accessStatus(state *auth.State) *admin.AccessStatus {
	managed, intact := state.Managed(pki.ServiceAccountPrefix)
	all := managed.Named
	for _, role := range managed.Roles {
		all = append(all, auth.NamedUser{Name: role.Name, Permissions: role.Permissions})
	}

	var users []admin.User
	for _, stored := range all {
		u := admin.User{Name: stored.Name, PasswordHash: stored.Hash}
		for _, p := range stored.Permissions {
			prefix := p.Key
			// The permission for all keys is stored with a special key, which stands for the empty prefix.
			if p == auth.OnPrefix(p.Access, "") {
				prefix = ""
			}
			intact = intact && p == auth.OnPrefix(p.Access, prefix)
			u.Permissions = append(u.Permissions, admin.Permission{
				Prefix: prefix,
				Read:   p.Access&auth.Read != 0,
				Write:  p.Access&auth.Write != 0,
			})
		}
		users = append(users, u)
	}

	status := &admin.AccessStatus{Enabled: managed.Enabled, UsersDigest: modifiedDigest}
	if intact {
		status.UsersDigest = admin.UsersDigest(users)
	}
	return status
}
