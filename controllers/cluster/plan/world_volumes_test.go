package plan

import (
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
	"raftsman.dev/controllers/cluster/model"
)

// This file adds volume expansion, StorageClasses and VolumeAttributesClasses to the simulated cluster (see
// world_test.go). It has three kinds of methods:
//
//   - The run methods simulate the storage driver.
//   - modifyClaim, expandClaim and orphanPods perform the planner's steps, and record a violation if a step is wrong.
//     at is the observation from which the step was planned.
//   - The methods of the form func(n int) bool inject faults, and report whether that was possible (see fault).

// These classes provide no volumes. The operator can detect that only for missingClass.
const (
	missingClass = "missing"
	brokenClass  = "broken"
)

// On a volume of unmountableClass a member does not start, and on a volume of tinyClass it never catches up.
const (
	unmountableClass = "unmountable"
	tinyClass        = "tiny"
)

func providesVolumes(class string) bool { return class != missingClass && class != brokenClass }

// isEmpty reports whether the claim stays unbound, because one of its classes provides no volumes.
func (c *claimState) isEmpty() bool {
	return !providesVolumes(c.class) || !providesVolumes(c.attributes.Initial)
}

// newAttributes returns the state of a claim that is created with the given VolumeAttributesClass.
func newAttributes(class string) model.VolumeAttributes {
	a := model.VolumeAttributes{Requested: class, Initial: class}
	if providesVolumes(class) {
		a.Current = class
	}
	return a
}

// runModification simulates the storage driver for the VolumeAttributesClass that a bound claim requests. The driver
// waits forever for missingClass, and rejects brokenClass.
func (w *world) runModification(a *model.VolumeAttributes) {
	switch {
	case a.Requested == a.Current: // nothing to modify
	case a.Requested == missingClass:
		a.Status = "Pending"
	case a.Requested == brokenClass:
		a.Status = "Infeasible"
		a.Infeasible = true
		a.Error = "too many IOPS"
	case a.Status == "":
		a.Status = "InProgress"
	case w.oneIn(3):
		a.Current, a.Status = a.Requested, ""
	}
}

// modifyClaim performs ModifyClaim, unless the claim has been replaced.
func (w *world) modifyClaim(s Step, a model.ModifyClaim) {
	if !a.Claim.Bound || a.AttributesClass == "" {
		w.violation("%s, which Kubernetes does not allow", s)
	}
	if c := w.claim(a.Claim); c != nil {
		was := c.attributes
		c.attributes = model.VolumeAttributes{Requested: a.AttributesClass, Current: was.Current, Initial: was.Initial}
	}
}

func attributeFaults() []fault {
	return []fault{{"another VolumeAttributesClass", (*world).changeAttributesClass}}
}

func (w *world) changeAttributesClass(int) bool {
	classes := []string{"", "gold", "silver", missingClass, brokenClass}
	w.want.AttributesClass = classes[w.rng.IntN(len(classes))]
	w.resourceVersion++
	return true
}

// runVolumes expands and modifies the volumes whose claims request it, and completes the deletion of a StatefulSet.
func (w *world) runVolumes() {
	for _, c := range w.claims {
		if c != nil && c.capacity.Cmp(c.size) < 0 && w.oneIn(3) {
			c.capacity = c.size
		}
		if c != nil && !c.isEmpty() {
			w.runModification(&c.attributes)
		}
	}
	if w.statefulSet != nil && w.statefulSet.Terminating && w.oneIn(2) {
		w.statefulSet = nil
	}
}

// observeVolumes adds the claims to s, along with the information that package observe derives from them.
func (w *world) observeVolumes(s *snapshot) {
	for n, c := range w.claims {
		if c == nil {
			continue
		}
		s.seen.Claims = append(s.seen.Claims, Claim{
			Name:              "data-" + w.names[n],
			UID:               c.uid,
			Pod:               w.names[n],
			MemberID:          c.annotated,
			AbandonedClusters: c.abandoned,
			Terminating:       c.terminating,
			WrongMetadata:     c.wrongMetadata,
			Size:              c.size,
			Capacity:          c.capacity,
			Bound:             !c.isEmpty(),
			Empty:             c.isEmpty(),
			CreatedEmpty:      c.createdEmpty,
			OtherClass:        c.class != w.want.Class,
			Attributes:        c.attributes,
		})
	}

	s.specifiedStorage = s.want.Storage
	s.want.Storage = s.seen.NeededStorage(s.want)
	for i, c := range s.seen.Claims {
		if w.expansionRejected && s.seen.Enlarges(s.want, c) {
			s.seen.Claims[i].Refusal = "forbidden"
		}
	}

	if w.want.Class == missingClass && s.seen.ChangesClass(s.want) {
		s.seen.ClassProblem = "StorageClass missing does not exist"
	} else if !w.volumesOutliveClaims && len(s.seen.ClaimsToRetain(s.want)) > 0 {
		s.seen.ClassProblem = setReclaimPolicy
	}
}

// expandClaim performs ExpandClaim, unless the claim has been replaced, is already large enough or cannot be expanded.
func (w *world) expandClaim(at *snapshot, s Step, a model.ExpandClaim) {
	// A volume may grow only to storage.size or, automatically, up to storage.maxSize.
	if a.Size.Cmp(at.specifiedStorage) > 0 && a.Size.Cmp(w.want.MaxStorage) > 0 {
		w.violation("%s exceeds the sizes in the spec", s)
	}

	// An expansion cannot be undone, so no claim may grow while another claim is known to be unable to.
	for _, c := range at.seen.Claims {
		if c.Refusal != "" && at.seen.Enlarges(at.want, c) {
			w.violation("%s, but %s cannot be expanded", s, c.Name)
		}
	}
	if c := w.claim(a.Claim); c != nil && !w.expansionRejected && c.size.Cmp(a.Size) < 0 {
		c.size = a.Size
	}
}

// orphanPods performs RecreateStatefulSet: it deletes the StatefulSet but not its Pods, so that it can be recreated
// with a different size or class.
func (w *world) orphanPods(at *snapshot, s Step, planned *model.StatefulSet) {
	// If the only reason is a larger size, all volumes in use must have reached that size first.
	shrinks := at.statefulSet.Storage.Cmp(at.want.Storage) > 0 // shrinking the template need not wait for any volume
	otherClass := at.seen.ChangesClass(at.want) || at.statefulSet.OtherAttributesClass
	for _, c := range at.seen.Claims {
		inUse := int32(w.ordinal(c.Pod)) < at.statefulSet.Replicas
		if inUse && !shrinks && c.Capacity.Cmp(at.want.Storage) < 0 && !otherClass {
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

func (w *world) rollBackSize(int) bool {
	first := resource.MustParse("1Gi")
	if w.want.Storage.Equal(first) {
		return false
	}

	w.want.Storage = first
	w.resourceVersion++
	return true
}

// fillDisk fills disk n until a fifth is free. That triggers automatic growth, which starts below a quarter, but is not
// yet low on space. The member keeps reporting these numbers after an expansion, which simulates an outdated report.
func (w *world) fillDisk(n int) bool {
	c := w.claims[n]
	if c == nil {
		return false
	}

	size := c.capacity.Value()
	c.disk = admin.Disk{FreeBytes: size / 5, SizeBytes: size, LowBytes: size / 8}
	return true
}

func (w *world) changeClass(int) bool {
	classes := []string{"", "fast", "slow", missingClass, brokenClass}
	w.want.Class = classes[w.rng.IntN(len(classes))]
	w.resourceVersion++
	return true
}

// setReclaimPolicy is the ClassProblem of a world whose spec retains volumes that would be deleted with their claims.
const setReclaimPolicy = "set the reclaim policy"

// checkRetention checks that a change of the StorageClass removes no member whose volume the spec retains, because the
// deletion of that volume follows.
func (w *world) checkRetention(at *snapshot, s Step) {
	_, removes := s.Action.(model.ChangeMembership)
	changesClass := removes && strings.Contains(s.Message, causeClass) && at.want.Class != ""
	if changesClass && at.want.KeepVolumes && !w.volumesOutliveClaims {
		w.violation("%s leads to the deletion of a retained volume", s)
	}
}
