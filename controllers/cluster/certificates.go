package cluster

import (
	"cmp"
	"context"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/authority"
	"raftsman.dev/controllers/cluster/observe"
	"raftsman.dev/controllers/resource"
)

// syncAction is the action field of the events about certificates.
const syncAction = "SyncSecrets"

// syncSecrets renews certificates, advances CA rotations and client mode changes, and adds the outcome to the
// observation s. It returns how soon it must be called again at the latest.
func (r *Reconciler) syncSecrets(ctx context.Context, s *observe.Observation) time.Duration {
	result := s.Secrets.Sync(ctx, s.Want, s.Seen, time.Now())
	s.Seen.TLS = result.TLS
	s.Seen.Signing = result.Signing

	modeChanged := result.TLS.Status.Clients != s.Cluster.Status.TLS.Clients
	if r.Observer.Defaults.NetworkPolicies && modeChanged && result.TLS.Pending == "" {
		// The NetworkPolicy is derived from the client mode in the status, so only the next reconcile updates it. The
		// cluster must not be reported as Ready in between.
		s.Seen.TLS.Pending = "checking the NetworkPolicy for the new client mode"
	}

	if result.Issued {
		logr.FromContextOrDiscard(ctx).Info("certificates issued")
		r.Events.Eventf(s.Cluster, nil, corev1.EventTypeNormal, api.EventCertificatesIssued, syncAction,
			"Secret %s has new certificates", resource.MemberSecretName(s.Cluster.Name))
	}

	for _, name := range result.Repaired {
		secret := &corev1.ObjectReference{APIVersion: "v1", Kind: "Secret", Namespace: s.Cluster.Namespace, Name: name}
		r.Events.Eventf(s.Cluster, secret, corev1.EventTypeWarning, api.EventSecretRepaired, syncAction,
			"Secret %s was missing or had other contents, and the operator has restored it", name)
	}

	if result.InProgress {
		return operationInterval
	}
	// A certificate is renewed with a third of its lifetime left, so this interval allows four attempts before it
	// expires.
	return authority.Lifetime(s.Cluster) / 12
}

// recordTLSChanges records events when a CA rotation enters another step, and when there is a new certificate problem.
func (r *Reconciler) recordTLSChanges(c *api.RaftCluster, before api.TLSStatus) {
	now := c.Status.TLS
	if now.Rotation != before.Rotation {
		r.Events.Eventf(c, nil, corev1.EventTypeNormal, api.EventCARotation, syncAction, "%s",
			observe.Truncate(cmp.Or(now.Message, "the CA rotation is complete"), maxNote))
	}
	if now.Problem != before.Problem && now.Problem != "" {
		r.Events.Eventf(c, nil, corev1.EventTypeWarning, api.EventCertificateProblem, syncAction, "%s",
			observe.Truncate(now.Problem, maxNote))
	}
}
