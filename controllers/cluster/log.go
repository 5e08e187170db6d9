package cluster

import (
	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/cluster/model"
)

// withStep returns a logger that adds the step, its operation and its member to every line, including errors.
func withStep(log logr.Logger, step model.Step) logr.Logger {
	log = log.WithValues("step", step.Kind())
	if step.Operation != "" {
		log = log.WithValues("operation", string(step.Operation))
	}
	if member := step.Member(); member != "" {
		log = log.WithValues("member", member)
	}
	return log.WithValues("reason", step.Reason, "detail", step.Message)
}

// logConditionChanges logs when the cluster becomes ready, and when a failure begins or ends. The operator only waits
// during many failures, so its actions alone would not show them.
func logConditionChanges(log logr.Logger, before, after []metav1.Condition) {
	for _, c := range []struct{ condition, becameTrue, ended string }{
		{api.ConditionReady, "the cluster is ready", ""}, // every operation ends Ready, and logs its own actions
		{api.ConditionAvailable, "the cluster is available", "the cluster is no longer known to be available"},
		{api.ConditionDegraded, "the cluster is degraded", "the cluster is no longer known to be degraded"},
		{api.ConditionStalled, "the cluster is stalled", "the cluster is no longer stalled"},
	} {
		isTrue := meta.IsStatusConditionTrue(after, c.condition)
		message := c.ended
		if isTrue {
			message = c.becameTrue
		}
		if isTrue == meta.IsStatusConditionTrue(before, c.condition) || message == "" {
			continue
		}

		var fields []any
		if now := meta.FindStatusCondition(after, c.condition); now != nil {
			fields = []any{"conditionReason", now.Reason, "conditionMessage", now.Message}
		}
		log.Info(message, fields...)
	}
}

// describeAction returns the log message for an action that has succeeded, and the fields that only this kind of action
// has. The message is constant, so that users can search for it.
func describeAction(action model.Action) (message string, keysAndValues []any) {
	switch a := action.(type) {
	case model.ApplyObjects:
		return "applied the cluster's objects", []any{"image", a.Image, "replicas", a.Replicas}
	case model.ScaleStatefulSet:
		return "scaled the StatefulSet", []any{"from", a.StatefulSet.Replicas, "to", a.Replicas}
	case model.RecreateStatefulSet:
		return "deleted the StatefulSet to recreate it, keeping its Pods", nil
	case model.SetMinAvailable:
		return "updated the PodDisruptionBudget", []any{"minAvailable", a.MinAvailable}
	case model.PatchStatus:
		return "saved the operation's progress in the status", nil

	case model.BootstrapCluster:
		return "bootstrapped the cluster", nil
	case model.ChangeMembership:
		return describeMembershipChange(a)
	case model.TransferLeadership:
		return "transferred leadership", []any{"from", a.Leader.Name, "to", a.To.Name}
	case model.OpenToClients:
		return "opened the cluster to clients", []any{"leader", a.Leader.Name}
	case model.FinalizeUpgrade:
		return "requested the finalization of the upgrade", []any{"version", a.Version}
	case model.SetAccess:
		return "updated the users and their permissions", nil
	case model.RequestMigration:
		if a.Source == nil {
			return "canceled the migration", nil
		}
		return "requested the migration", nil
	case model.SetRole:
		return "requested a role", []any{"standby", a.Request.Standby, "confirmed", a.Request.Confirmation != ""}

	case model.EvictPod:
		return "evicted the Pod", nil
	case model.DeletePod:
		return "deleted the Pod", []any{"force", a.Force}
	case model.RunJob:
		return "created the Job", []any{"image", a.Image}
	case model.DeleteJob:
		return "deleted the Job", nil

	case model.CreateClaim:
		return "created the volume claim", []any{"size", a.Size.String()}
	case model.AnnotateClaim:
		return "annotated the volume claim with its member ID", []any{"claim", a.Claim.Name, "memberID", a.MemberID}
	case model.SetClaimOwner:
		return "updated the owner and labels of the volume claim", []any{"claim", a.Claim.Name}
	case model.ExpandClaim:
		return "requested a larger volume", []any{"claim", a.Claim.Name, "size", a.Size.String()}
	case model.ModifyClaim:
		return "changed the volume's attributes class", []any{"claim", a.Claim.Name, "class", a.AttributesClass}
	case model.DeleteClaim:
		return "deleted the volume claim", []any{"claim", a.Claim.Name}
	case model.DeleteEmptyClaim:
		return "deleted the unbound volume claim", []any{"claim", a.Claim.Name}
	}
	return "performed the step", nil
}

// describeMembershipChange implements describeAction for a membership change. It lists the members by name and ID,
// because a member and its replacement have the same name.
func describeMembershipChange(change model.ChangeMembership) (message string, keysAndValues []any) {
	byID := func(ids []string) (members []admin.Member) {
		for _, id := range ids {
			member, _ := (*model.Membership)(change.Leader.Report.Membership).Find(id)
			members = append(members, admin.Member{ID: id, Name: member.Name})
		}
		return members
	}

	keysAndValues = []any{"leader", change.Leader.Name}
	list := func(key string, members []admin.Member) {
		var names, ids []string
		for _, member := range members {
			names = append(names, member.Name)
			ids = append(ids, member.ID)
		}
		if len(members) > 0 {
			keysAndValues = append(keysAndValues, key, names, key+"IDs", ids)
		}
	}
	list("added", change.Add)
	list("promoted", byID(change.Promote))
	list("removed", byID(change.Remove))

	switch {
	case len(change.Add) > 0:
		return "added learners", keysAndValues
	case len(change.Remove) == 0:
		return "promoted learners to voters", keysAndValues
	case len(change.Promote) == 0:
		return "removed members", keysAndValues
	}
	return "replaced members", keysAndValues
}
