package clusterstatus

import (
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// maxMessage is the maximum length, in bytes, of a condition's message before it is shortened. The operator's own
// sentences fit together with one quoted error. Including the appended markers, a message stays below the 1024-byte
// limit for events.
const maxMessage = 900

// brief returns the message to show for condition c, with a link to the runbook for its reason if there is one. If the
// message is too long, brief cuts out the middle and adds the full text to status.details.
func brief(status *api.RaftClusterStatus, c metav1.Condition) string {
	message := c.Message
	if len(message) > maxMessage {
		isSame := func(d api.ConditionDetails) bool { return d.Message == message }
		details := model.FindOrAdd(&status.Details, api.ConditionDetails{Message: message}, isSame)
		details.Types = append(details.Types, c.Type)

		message = admin.Shorten(message, maxMessage-len(api.DetailsMarker)) + api.DetailsMarker
	}

	if runbook := api.RunbookOf(c.Reason); runbook != "" {
		message += api.RunbookMarker + runbook
	}
	return message
}

// shortenMessages applies brief to the conditions that have just been set, and rebuilds status.details.
func shortenMessages(status *api.RaftClusterStatus) {
	status.Details = nil
	for i := range status.Conditions {
		c := &status.Conditions[i]

		// A message that has the marker was already shortened, for example if another controller set it.
		if !strings.Contains(c.Message, api.RunbookMarker) {
			c.Message = brief(status, *c)
		}
	}
}

// reasons computes status.reason, a comma-separated list of condition reasons. It starts with what the operator is
// doing or waiting for, followed by any other problems that need the user's attention.
func reasons(conditions []metav1.Condition) string {
	var all []string
	add := func(kind string, applies func(reason string) bool) {
		c := meta.FindStatusCondition(conditions, kind)
		if c != nil && applies(c.Reason) && !slices.Contains(all, c.Reason) {
			all = append(all, c.Reason)
		}
	}
	needsPerson := func(reason string) bool { return api.RunbookOf(reason) != "" }

	add(api.ConditionProgressing, func(reason string) bool { return reason != api.ReasonQuorumHealthy })
	add(api.ConditionAvailable, func(reason string) bool { return reason == api.ReasonStandby })
	add(api.ConditionStalled, needsPerson)
	add(api.ConditionDegraded, needsPerson)
	add(api.ConditionArchiving, needsPerson)
	add(api.ConditionOwnsBackupLocation, needsPerson)

	if len(all) == 0 {
		return api.ReasonQuorumHealthy
	}
	return strings.Join(all, ",")
}
