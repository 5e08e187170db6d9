package adminport

import (
	"context"
	"errors"
	"fmt"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/raft"
)

// Migrate implements admin.Node. It makes this empty member copy the data of another cluster. The member stops, and its
// admin port is then served by a MigratingMember. A request without a Source cancels a migration.
func (m Member) Migrate(_ context.Context, request admin.MigrateRequest) error {
	cluster, err := m.Identity.checkFirstMember(request.ClusterID, request.MemberID)
	if err != nil {
		return err
	}

	switch {
	case request.Source == nil: // a cancellation, but no migration is running
		return nil
	case m.Membership.Local.Cluster() == cluster: // the migration has already finished
		return nil
	case m.state() != admin.StateUnjoined:
		return m.otherCluster(request.ClusterID)
	}

	m.BeginMigration(cluster, request)
	return nil
}

// checkFirstMember validates the IDs in a request that makes this member the first member of a new cluster. It returns
// the cluster's ID.
func (i Identity) checkFirstMember(clusterID, memberID string) (raft.ClusterID, error) {
	cluster, err := parseID[raft.ClusterID]("clusterID", clusterID)
	if err != nil {
		return 0, err
	}

	member, err := parseID[raft.MemberID]("the member's ID", memberID)
	if err != nil {
		return 0, err
	}
	if member != i.Member {
		return 0, &admin.Error{
			Reason:  admin.ReasonOtherMember,
			Message: fmt.Sprintf("the request is for member %v, but this is member %v", member, i.Member),
		}
	}

	return cluster, nil
}

// ErrMigrating is the reason why a MigratingMember rejects all other requests.
var ErrMigrating = errors.New("this member is copying another cluster")

// MigratingMember implements admin.Node while the member is copying another cluster.
type MigratingMember struct {
	UnusableMember
	Cluster   raft.ClusterID
	Migration interface {
		Status() *admin.Migration
		Update(admin.MigrateRequest)
	}
}

// Status implements admin.Node.
func (m MigratingMember) Status(context.Context, admin.StatusOptions) (admin.Status, error) {
	st := m.Identity.status(admin.StateUnjoined)
	st.Migration = m.Migration.Status()
	return st, nil
}

// Migrate implements admin.Node. It updates the running migration. A request with a different cluster ID cancels the
// migration, like a request without a Source.
func (m MigratingMember) Migrate(_ context.Context, request admin.MigrateRequest) error {
	cluster, err := m.Identity.checkFirstMember(request.ClusterID, request.MemberID)
	if err != nil {
		return err
	}
	if cluster != m.Cluster {
		request.Source = nil
	}
	m.Migration.Update(request)
	return nil
}
