package plan

import (
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/version"

	api "raftsman.dev/api/v1alpha1"
)

// TLS is the state of encryption. Package authority computes it, and takes its own steps beside those of this package, because
// certificates must be renewed whatever the members wait for.
type TLS struct {
	// Mandatory reports that the members have passed the mode Allow: no member may run without TLS any more.
	Mandatory bool
	// HasSecret reports that the members' Secret exists.
	HasSecret bool
	// WantedClients is the client mode of the spec or its default, PublishedClients that of the members' Secret, and Clients the
	// last one that all members have reported. Each is empty if it is unknown.
	WantedClients, PublishedClients, Clients api.TLSMode
	// Pending says why the spec is not in force yet. Refusal says so if a person must act.
	Pending, Refusal string
	Status           api.TLSStatus
}

// Warn adds a problem to the status.
func (t *TLS) Warn(problem string) {
	const maxBytes = 2000
	all := strings.TrimPrefix(t.Status.Problem+"; "+strings.ReplaceAll(problem, "\n", "; "), "; ")
	t.Status.Problem = strings.ToValidUTF8(all[:min(len(all), maxBytes)], "")
}

// Refuse adds a problem that keeps the spec from taking effect until a person acts.
func (t *TLS) Refuse(problem string) {
	t.Warn(problem)
	t.Refusal = t.Status.Problem
}

// PolicyOutdated reports whether the NetworkPolicy has yet to be applied or deleted.
func (o Observation) PolicyOutdated() bool {
	return slices.ContainsFunc(o.Outdated, func(object string) bool { return strings.HasPrefix(object, "NetworkPolicy ") })
}

// RunsWithoutTLS reports whether the StatefulSet or, without one, a Pod was created without the members' Secret.
func (o Observation) RunsWithoutTLS() bool {
	if o.StatefulSet != nil {
		return !o.StatefulSet.TLS
	}
	return slices.ContainsFunc(o.Pods, func(p Pod) bool { return p.PlainText && !p.Terminating })
}

// SupportsTLS reports whether the members' image has the flag --tls-dir, which came with version 0.2. The report of a member that
// runs the image decides. Without one, a template with this image stays as it is, and another image is taken to have the flag
// unless its tag is an older version.
func (o Observation) SupportsTLS(want Spec) bool {
	if o.TLS.Mandatory {
		return true
	}
	image, set := o.Image(want), o.StatefulSet
	unchanged := set != nil && set.Image == image
	if p, ok := find(o.Pods, func(p Pod) bool {
		return p.Report != nil && (p.Image == image || unchanged && p.Revision == set.Revision) // admission may change a Pod's image
	}); ok {
		return p.Report.TLS != nil
	}
	if unchanged {
		return set.TLS
	}
	minor := minorOf(want.Version)
	return minor == nil || minor.AtLeast(version.MajorMinor(0, 2))
}

// TemplateTLS reports whether the Pod template should mount the members' Secret. A cluster without TLS gets it only once it
// exists, because its Pods could not restart otherwise.
func (o Observation) TemplateTLS(want Spec) bool {
	return o.SupportsTLS(want) && (o.TLS.Mandatory || o.TLS.HasSecret || !o.RunsWithoutTLS())
}

// addTLS keeps a cluster from being reported as ready while spec.tls is not in force. It delays no other step.
func addTLS(want Spec, seen Observation, step Step) Step {
	if want.Paused || want.Deleting || step.Stalled != "" {
		return step
	}
	ready := step.Done() && step.Reason == api.ReasonQuorumHealthy
	switch t := seen.TLS; {
	case t.Refusal != "":
		step.Stalled, step.Refusal = api.ReasonInvalidSpec, t.Refusal
		if ready {
			step.Reason, step.Message = api.ReasonInvalidSpec, t.Refusal
		}
	case t.Pending != "" && ready && seen.SupportsTLS(want):
		step.Action, step.Reason, step.Message = Wait{}, api.ReasonUpdatingTLS, t.Pending
	}
	return step
}

// encryption returns the condition Encrypted.
func encryption(want Spec, seen Observation) (is bool, reason, message string) {
	switch s, published := seen.TLS.Status, seen.TLS.PublishedClients; {
	case !seen.SupportsTLS(want):
		message = fmt.Sprintf("the cluster is unencrypted, because image %s does not support TLS: set spec.image to version 0.2 or later, or remove it", seen.Image(want))
	case s.Members != string(api.TLSRequire):
		return false, api.ReasonUpdatingTLS, "not all members have reported that they require TLS from each other"
	case s.Clients != api.TLSRequire || published != "" && published != api.TLSRequire:
		message = fmt.Sprintf("members use TLS, but clients may connect in plain text, and %d addresses do (status.tls.plainTextClients): give them certificates, then set spec.tls.clients to Require", len(s.PlainTextClients))
	default:
		return true, api.ReasonTLSRequired, "all ports require TLS"
	}
	return false, api.ReasonPlainTextAllowed, message
}
