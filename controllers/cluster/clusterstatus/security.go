package clusterstatus

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// accessControl computes the AccessControlled condition. It is True if the members enforce exactly the permissions in
// the spec. Otherwise, the first matching case explains why they do not.
func accessControl(want model.Spec, seen model.Observation) (is metav1.ConditionStatus, reason, message string) {
	action, known := model.WantedAccess(want, seen)
	switch {
	case model.LacksHashes(want, seen), seen.TLS.Unreadable:
		return metav1.ConditionUnknown, api.ReasonUpdatingAccess,
			"access is not fully updated until the operator can read and write its Secrets: see status.tls.problem"
	case !known:
		return metav1.ConditionUnknown, api.ReasonUpdatingAccess,
			"no member with a quorum reports its users and permissions"
	case !action.Access.Enabled && !action.Pod.Report.Access.Enabled:
		return describeOpenAccess(seen.TLS.Authentication)
	case seen.TLS.Passwords.Problem != "":
		return metav1.ConditionFalse, api.ReasonUpdatingAccess, seen.TLS.Passwords.Problem
	case !action.InForce():
		deferred, _ := seen.FindDeferred(model.SetAccess{})
		return metav1.ConditionFalse, api.ReasonUpdatingAccess,
			"the members do not enforce the permissions in the spec yet" + model.WithReason(deferred.Refusal)
	case seen.TLS.Revoking != "":
		return metav1.ConditionFalse, api.ReasonUpdatingAccess, seen.TLS.Revoking
	case seen.TLS.PublishedClients == api.TLSDisable && !want.HasPasswords:
		return metav1.ConditionFalse, api.ReasonUpdatingAccess,
			"authentication is enabled, but backups and the clients in the spec cannot log in while tls.clients is " +
				"Disable: add an access entry with user: root and a password, set tls.clients to Allow, " +
				"or set anonymousAccess"
	}

	const enforced = "the members authenticate clients and enforce their permissions; "
	if want.NoSigner != "" {
		message = fmt.Sprintf("any ServiceAccount in spec.access gets its certificate in the Secret "+
			"%s-client.NAMESPACE.SERVICEACCOUNT, because %s", want.Name, want.NoSigner)
		return metav1.ConditionTrue, api.ReasonSecrets, enforced + message
	}

	message = "any ServiceAccount in spec.access gets its certificates from the signer " + api.SignerName
	return metav1.ConditionTrue, api.ReasonPodCertificates, enforced + message
}

// describeOpenAccess computes the AccessControlled condition of a cluster whose authentication stays disabled.
func describeOpenAccess(setting model.Authentication) (is metav1.ConditionStatus, reason, message string) {
	if setting == model.AuthenticationOff {
		return metav1.ConditionFalse, api.ReasonNotEnforced,
			"every client that can connect has full access, because spec.anonymousAccess is true"
	}
	return metav1.ConditionUnknown, api.ReasonUpdatingAccess, "authentication waits for the operator's Secrets"
}

// encryption computes the Encrypted condition.
func encryption(seen model.Observation) (is metav1.ConditionStatus, reason, message string) {
	status, published := seen.TLS.Status, seen.TLS.PublishedClients
	if status.Clients == "" {
		return metav1.ConditionUnknown, api.ReasonUpdatingTLS, "not all members have reported their TLS settings"
	}

	// Once a laxer mode is in the members' Secret, a member may accept plain text before it has reported that.
	leavingRequire := published != "" && published != api.TLSRequire
	if status.Clients != api.TLSRequire || leavingRequire {
		message = "members use TLS, but clients may connect in plain text: give certificates to any clients that " +
			"status.tls.plainTextClients lists, and then set spec.tls.clients to Require"
		return metav1.ConditionFalse, api.ReasonPlainTextAllowed, message
	}
	return metav1.ConditionTrue, api.ReasonTLSRequired, "all ports require TLS"
}
