package kube

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/status"
)

// Role implements role.Cluster. It requests a role in the RaftCluster, and reads the outcome from the members, because
// the operator's status lags behind.
type Role struct {
	cluster Cluster
	ports   metricsPorts
	// members begins with the last known leader.
	members []string
}

// Role returns the means to change the cluster's role, or an error if the operator would not act on a request.
func (c Cluster) Role(ctx context.Context) (*Role, error) {
	switch {
	case c.Spec.Paused:
		return nil, c.pausedError()
	case c.DesiredReplicas() == 0:
		return nil, c.hibernatedError()
	}

	ports, err := c.metricsPorts(ctx)
	r := &Role{cluster: c, ports: ports}
	for _, m := range c.Status.Members {
		r.members = append(r.members, m.Name)
	}
	return r, err
}

// NewConfirmation returns a confirmation that the operator accepts for this cluster.
func (r *Role) NewConfirmation() string { return r.cluster.Status.ClusterID + "/" + rand.Text() }

// Leader implements role.Cluster.
func (r *Role) Leader(ctx context.Context) (*admin.Status, error) {
	var lastErr error
	for i, member := range r.members {
		asking, cancel := context.WithTimeout(ctx, status.Timeout)
		report, err := admin.Client{HTTP: r.ports.http}.Status(asking, r.ports.url(member), admin.StatusOptions{})
		cancel()

		switch {
		case err != nil:
			lastErr = fmt.Errorf("%s: %w", member, err)
		case report.Role == admin.RoleLeader && report.ClusterID == r.cluster.Status.ClusterID && report.Open:
			r.members[0], r.members[i] = member, r.members[0]
			return &report, nil
		}
	}
	c := r.cluster
	err := fmt.Errorf("no leader of a complete cluster answers: run kubectl raft status -n %s %s", c.Namespace, c.Name)
	return nil, errors.Join(err, lastErr)
}

// Request implements role.Cluster.
func (r *Role) Request(ctx context.Context, request admin.RoleRequest) error {
	var confirmation *string // null removes the annotation
	switch {
	case request.AwaitsRelease:
		confirmation = new(api.SwitchoverOnly)
	case request.Detach:
		confirmation = new(request.Confirmation + api.DetachSuffix)
	case request.Confirmation != "":
		confirmation = &request.Confirmation
	}

	return r.cluster.patch(ctx, map[string]any{
		"metadata": map[string]any{"annotations": map[string]any{api.AnnotationConfirmPromotion: confirmation}},
		"spec":     map[string]any{"standby": request.Standby},
	})
}
