package plan

import "k8s.io/apimachinery/pkg/api/resource"

// runVolumes expands volumes whose claims request it, and completes the deletion of a StatefulSet.
func (w *world) runVolumes() {
	for _, c := range w.claims {
		if c != nil && c.capacity.Cmp(c.size) < 0 && w.rng.IntN(3) == 0 {
			c.capacity = c.size
		}
	}
	if w.statefulSet != nil && w.statefulSet.Terminating && w.rng.IntN(2) == 0 {
		w.statefulSet = nil
	}
}

// volume returns the observation of a claim.
func (w *world) volume(n int, seen *Observation) Claim {
	c := w.claims[n]
	claim := Claim{
		Name:          "data-" + w.names[n],
		UID:           c.uid,
		Pod:           w.names[n],
		MemberID:      c.annotated,
		Terminating:   c.terminating,
		WrongMetadata: c.wrongMetadata,
		Size:          c.size,
		Capacity:      c.capacity,
		Bound:         true,
	}
	if w.expansionRejected && seen.Enlarges(w.want, claim) {
		claim.Refusal = "forbidden"
	}

	return claim
}

// expand raises the requested size of a claim, unless the claim was replaced, is large enough or cannot be expanded.
func (w *world) expand(at *snapshot, s Step, planned Claim) {
	for _, c := range at.seen.Claims {
		if c.Refusal != "" && at.seen.Enlarges(at.want, c) {
			w.violation("%s, but %s cannot be expanded", s, c.Name)
		}
	}
	if c := w.claim(planned); c != nil && !w.expansionRejected && c.size.Cmp(w.want.Storage) < 0 {
		c.size = w.want.Storage
	}
}

// orphan deletes the observed StatefulSet without its Pods, so that it can be recreated with another volume size.
func (w *world) orphan(at *snapshot, s Step, planned *StatefulSet) {
	for _, c := range at.seen.Claims {
		if n := w.ordinal(c.Pod); int32(n) < at.statefulSet.Replicas && c.Capacity.Cmp(at.want.Storage) < 0 {
			w.violation("%s before %s has been expanded", s, c.Name)
		}
	}
	if w.statefulSet != nil && w.statefulSet.UID == planned.UID && w.statefulSet.Replicas == planned.Replicas {
		w.statefulSet.Terminating = true
	}
}

func (w *world) growVolumes(int) bool {
	w.want.Storage.Add(resource.MustParse("1Gi"))
	w.resourceVersion++
	return true
}

// requestReplacement requests the replacement of a member, as a person does.
func (w *world) requestReplacement(n int) bool {
	c := w.claims[n]
	if c == nil || c.member == "" {
		return false
	}
	w.want.ReplaceMember = c.member
	w.resourceVersion++
	return true
}
