package plan

import (
	"fmt"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// This file adds standbys and migrations to the simulated cluster (see world_test.go). The source is not simulated: a
// standby gets its data, and is promoted, after a random time.

// standbyState is the part of a group that makes it a standby.
type standbyState struct {
	isStandby, isMigration bool
	hasCopy                bool
	request                admin.RoleRequest
	promotion              string
}

// openGroupAs performs OpenToClients.
func (w *world) openGroupAs(at *snapshot, g *group, a model.OpenToClients) {
	if g.openToClients {
		return
	}
	if !a.Standby && at.want.Standby {
		w.violation("a cluster is opened to clients although spec.standby is true")
	}

	if a.Standby || a.Migration {
		g.standbyState = standbyState{isStandby: true, isMigration: a.Migration}
		g.request.Standby = true
	}
	w.openGroup(g)
}

func (g *group) setRole(request admin.RoleRequest) {
	if !g.isStandby {
		g.standbyState = standbyState{isStandby: request.Standby, hasCopy: true, promotion: g.promotion}
	}
	g.request = request
}

// runStandby simulates the leader of a standby.
func (w *world) runStandby(g *group) {
	if !g.isStandby || g.leader == "" || w.oneIn(2) {
		return
	}
	for n, c := range w.claims {
		if p := w.pods[n]; g.isMigration && p != nil && c.member == g.leader && p.sourceDigest == "" {
			return
		}
	}

	if g.hasCopy && !g.request.Standby {
		g.standbyState = standbyState{promotion: "promoted"}
	}
	g.hasCopy = true
}

func (w *world) reportStandby(r *admin.Status, g *group, p *podState) {
	r.Promotion = g.promotion
	if !g.isStandby {
		return
	}

	r.Standby = &admin.Standby{
		Promote:      !g.request.Standby,
		Confirmation: g.request.Confirmation,
		IsMigration:  g.isMigration,
		Phase:        admin.StandbyLoading,
	}
	if g.hasCopy {
		r.Standby.Phase = admin.StandbyFollowing
	}
	if g.isMigration {
		r.Migration = &admin.Migration{SourceDigest: p.sourceDigest, Phase: admin.MigrationPhase(r.Standby.Phase)}
	}
}

// checkRole returns an error unless the cluster and its status have the role in the spec.
func (w *world) checkRole(g *group) error {
	if g.isStandby != w.want.Standby || w.persisted.Standby.IsActive() != w.want.Standby {
		return fmt.Errorf("standby = %t with the status %+v, want %t", g.isStandby, w.persisted.Standby, w.want.Standby)
	}
	return nil
}

// status returns the complete status that the operator would write now.
func (w *world) status() *api.RaftClusterStatus {
	at, status := w.observe(), &api.RaftClusterStatus{}
	Describe(status, 1, at.want, at.seen, w.next(at), w.now)
	return status
}
