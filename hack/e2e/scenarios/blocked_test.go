package scenarios

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

// userIDs are policies like the policies of OpenShift: they assign user IDs to the Pods of a namespace, and reject Pods
// with other ones.
const userIDs = `
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: e2e-assign-ids}
spec:
  failurePolicy: Fail
  reinvocationPolicy: IfNeeded
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: blocked}}
    resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}]
  matchConditions: [{name: without-id, expression: "!has(object.spec.securityContext.runAsUser)"}]
  mutations:
  - patchType: ApplyConfiguration
    applyConfiguration:
      expression: >
        Object{spec: Object.spec{securityContext: Object.spec.securityContext{
          runAsUser: 1000680000, fsGroup: 1000680000}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: e2e-assign-ids}
spec: {policyName: e2e-assign-ids}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: e2e-refuse-ids}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: blocked}}
    resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}]
  validations:
  - expression: "object.spec.securityContext.?runAsUser.orValue(0) == 1000680000"
    message: runAsUser must be in the range of the namespace
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: e2e-refuse-ids}
spec: {policyName: e2e-refuse-ids, validationActions: [Deny]}
`

// probePod is only created with --dry-run, to check which policies are active.
const probePod = `
apiVersion: v1
kind: Pod
metadata: {namespace: %s, name: probe}
spec:
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}%s}
  containers: [{name: c, image: none, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]
`

const (
	membersClass = `{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: e2e-members}, value: 1}`
	smallQuota   = `{apiVersion: v1, kind: ResourceQuota, metadata: {namespace: blocked, name: small}, spec: {hard: ` +
		`{pods: "%d"}}}`
	largePods = `{apiVersion: v1, kind: LimitRange, metadata: {namespace: blocked, name: large}, spec: {limits: ` +
		`[{type: Container, min: {memory: 1Gi}}]}}`
	secondBudget = `{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {namespace: blocked, name: ` +
		`second}, spec: {maxUnavailable: 1, selector: {matchLabels: {raftsman.dev/cluster: members}}}}`
)

// blocked creates one obstacle after the other that prevents Pods from being created or replaced. The status must
// contain the message of Kubernetes, and the RaftCluster must become Ready once the obstacle is gone. Each obstacle is
// removed as soon as it is reported, because the StatefulSet controller doubles its delay after each failed attempt.
func (s *suite) blocked(t *testing.T) {
	s.needKubernetes(t, "1.37", "the admission policies of this scenario")

	s.applyForScenario(t, userIDs+"---\n"+membersClass)
	c := s.newCluster(t, "blocked", "members",
		"{replicas: 3, paused: true, resources: {requests: {memory: 64Mi}}, "+
			"podTemplate: {spec: {priorityClassName: e2e-members}}}")
	c.until(t, "the policies are in force", func(ctx context.Context) error {
		_, refused := s.k.RunWith(ctx, fmt.Sprintf(probePod, c.namespace, ", runAsUser: 7"), s.k.Kubectl, "create",
			"-f", "-", "--dry-run=server")
		if refused == nil || !strings.Contains(refused.Error(), "range of the namespace") {
			return fmt.Errorf("a Pod with a user ID: %w",
				errors.Join(refused, errors.New("not rejected by the policy")))
		}
		_, err := s.k.RunWith(ctx, fmt.Sprintf(probePod, c.namespace, ""), s.k.Kubectl, "create", "-f",
			"-", "--dry-run=server")
		return err
	})
	c.patch(t, `{"spec":{"paused":false}}`)
	c.awaitReadyMessage(t, api.ReasonPodBlocked, "runAsUser must be in the range of the namespace")
	c.patchSpec(t,
		"{podTemplate: {spec: {securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}}}}")
	kept := c.rememberIDs(t, 3)

	s.apply(t, fmt.Sprintf(smallQuota, 2))
	c.until(t, "the quota is counted", func(ctx context.Context) error {
		used, err := s.k.Run(ctx, s.k.Kubectl, "get", "quota", "-n", c.namespace, "small", "-o",
			"jsonpath={.status.used.pods}")
		if err == nil && used != "3" {
			err = fmt.Errorf("the quota counts %q Pods", used)
		}
		return err
	})
	c.deleteFollower(t)
	c.awaitReadyMessage(t, api.ReasonPodBlocked, "exceeded quota: small")
	s.kubectl(t, "wait", "-n", c.namespace, "raftcluster/"+c.name, "--for=condition=Degraded", "--timeout=1m")
	s.apply(t, fmt.Sprintf(smallQuota, 3))
	c.awaitReady(t, 3)

	s.apply(t, largePods)
	c.deleteFollower(t)
	c.awaitReadyMessage(t, api.ReasonPodBlocked, "minimum memory usage per Container is 1Gi")
	s.kubectl(t, "delete", "limitrange", "-n", c.namespace, "large")
	c.awaitReady(t, 3)

	s.kubectl(t, "delete", "priorityclass", "e2e-members")
	c.deleteFollower(t)
	c.awaitReadyMessage(t, api.ReasonPodBlocked, "no PriorityClass with name e2e-members was found")
	s.apply(t, membersClass)
	c.awaitReady(t, 3)

	// A rolling update starts only if the quota has room for one more Pod.
	c.patch(t, `{"spec":{"image":"localhost/no-such-image:1"}}`)
	c.awaitReadyMessage(t, api.ReasonRequestRefused, "exceeded quota: small")
	s.apply(t, fmt.Sprintf(smallQuota, 4))
	c.awaitReadyMessage(t, api.ReasonPodBlocked, "localhost/no-such-image:1")
	c.defaultImage(t)
	c.awaitReady(t, 3)

	s.apply(t, secondBudget)
	c.patch(t, `{"spec":{"podTemplate":{"metadata":{"annotations":{"e2e.raftsman.dev/roll":"past-budgets"}}}}}`)
	c.awaitReadyMessage(t, api.ReasonRequestRefused, "exclude the members from the selector of second")
	s.kubectl(t, "delete", "pdb", "-n", c.namespace, "second")
	c.awaitReady(t, 3)
	kept()
}

// deleteFollower deletes the Pod of a follower.
func (c cluster) deleteFollower(t *testing.T) {
	t.Helper()
	c.kubectl(t, "delete", "pod", "-n", c.namespace, c.pod(c.follower(t)).Name)
}

// awaitReadyMessage waits until the Ready message contains the given words and Progressing has the given reason, which
// kubectl get shows.
func (c cluster) awaitReadyMessage(t *testing.T, reason, words string) {
	t.Helper()
	c.awaitState(t, reason+": "+words, func(live *api.RaftCluster) error {
		ready, progressing := condition(live, api.ConditionReady), condition(live, api.ConditionProgressing)
		if ready.Status != "False" || !strings.Contains(ready.Message, words) || progressing.Reason != reason {
			return fmt.Errorf("Ready is %q, for the reason %s: %s", ready.Status, progressing.Reason, ready.Message)
		}
		return nil
	})
	if reason == api.ReasonPodBlocked {
		c.awaitCause(t, regexp.QuoteMeta(words))
	}
}

// awaitCause waits until the first message that a user reads names the cause of a fault. That is the message of Ready,
// or of Degraded while the cluster is ready. The pattern must match before the first semicolon.
func (c cluster) awaitCause(t *testing.T, pattern string) {
	t.Helper()
	var first string
	c.awaitState(t, "the status begins with "+pattern, func(live *api.RaftCluster) error {
		is := condition(live, api.ConditionReady)
		if is.Status == "True" {
			is = condition(live, api.ConditionDegraded)
		}

		first, _, _ = strings.Cut(is.Message, "; ")
		if !regexp.MustCompile(pattern).MatchString(first) {
			return errors.New(is.Message)
		}
		return nil
	})
	c.say("  the status begins with: %s", first)
}
