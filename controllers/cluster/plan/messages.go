package plan

import (
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "raftsman.dev/api/v1beta1"
)

// A message of more than maxMessage bytes is cut to at most cutMessage, which leaves room for api.DetailsMarker. It is
// cut after a clause if at least minMessage bytes remain. So what a person must not miss belongs to the beginning of a
// message.
const (
	maxMessage = 200
	cutMessage = maxMessage - len(api.DetailsMarker)
	minMessage = 120
)

// brief returns a message as a condition shows it: short, and with the runbook of its reason. If it has to cut the
// message, it adds the whole to status.details.
func brief(status *api.RaftClusterStatus, reason, message string) string {
	if len(message) > maxMessage {
		if !slices.Contains(status.Details, message) {
			status.Details = append(status.Details, message)
		}
		message = beginning(message) + api.DetailsMarker
	}

	if slices.Contains(api.Runbooks(), reason) {
		message += api.RunbookMarker + reason
	}
	return message
}

func beginning(message string) string {
	message = message[:cutMessage]
	for _, boundary := range []string{"; ", " "} {
		if end := strings.LastIndex(message, boundary); end >= minMessage {
			return message[:end]
		}
	}
	return strings.ToValidUTF8(message, "")
}

// shortenMessages applies brief to conditions that have just been set.
func shortenMessages(status *api.RaftClusterStatus) {
	status.Details = nil
	for i := range status.Conditions {
		c := &status.Conditions[i]
		if !strings.Contains(c.Message, api.RunbookMarker) { // a condition of another controller stays
			c.Message = brief(status, c.Reason, c.Message)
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
	add(api.ConditionDegraded, func(reason string) bool {
		// An operation explains an unhealthy member: every rolling update has one.
		explained := reason == api.ReasonMemberUnhealthy && len(all) > 0 && all[0] != api.ReasonPaused
		return needsPerson(reason) && !explained
	})
	add(api.ConditionArchiving, needsPerson)

	if len(all) == 0 {
		return api.ReasonQuorumHealthy
	}
	return strings.Join(all, ",")
}
