package plan

import (
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
)

// maxMessage is the length in bytes up to which a condition has its whole message. The operator's own sentences fit
// with a quoted error. With the markers it stays below the 1024 bytes of an event.
const maxMessage = 900

// brief returns a message as a condition shows it, with the runbook of its reason. If it has to leave out the middle of
// the message, it adds the whole to status.details.
func brief(status *api.RaftClusterStatus, c metav1.Condition) string {
	message := c.Message
	if len(message) > maxMessage {
		isSame := func(d api.ConditionDetails) bool { return d.Message == message }
		details := findOrAdd(&status.Details, api.ConditionDetails{Message: message}, isSame)
		details.Types = append(details.Types, c.Type)

		message = admin.Shorten(message, maxMessage-len(api.DetailsMarker)) + api.DetailsMarker
	}

	if slices.Contains(api.Runbooks(), c.Reason) {
		message += api.RunbookMarker + c.Reason
	}
	return message
}

// shortenMessages applies brief to conditions that have just been set.
func shortenMessages(status *api.RaftClusterStatus) {
	status.Details = nil
	for i := range status.Conditions {
		c := &status.Conditions[i]
		if !strings.Contains(c.Message, api.RunbookMarker) { // a condition of another controller stays
			c.Message = brief(status, *c)
		}
	}
}

// reasons returns status.reason: what the operator does or waits for, and the problems that do not show in that.
func reasons(conditions []metav1.Condition) string {
	var all []string
	add := func(kind string, applies func(reason string) bool) {
		c := meta.FindStatusCondition(conditions, kind)
		if c != nil && applies(c.Reason) && !slices.Contains(all, c.Reason) {
			all = append(all, c.Reason)
		}
	}
	needsPerson := func(reason string) bool { return slices.Contains(api.Runbooks(), reason) }

	add(api.ConditionProgressing, func(reason string) bool { return reason != api.ReasonQuorumHealthy })
	add(api.ConditionStalled, needsPerson)
	add(api.ConditionDegraded, needsPerson)
	add(api.ConditionArchiving, needsPerson)

	if len(all) == 0 {
		return api.ReasonQuorumHealthy
	}
	return strings.Join(all, ",")
}
