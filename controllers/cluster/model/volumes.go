package model

import "slices"

// ExpansionFailure describes the storage driver's last attempt to expand a volume, if that attempt has failed.
type ExpansionFailure struct {
	// Error is the storage driver's error message, if any.
	Error string
	// Infeasible is true if the storage driver has rejected the size for good. Otherwise, it keeps retrying.
	Infeasible bool
}

// ClaimsInUse returns the claims of the StatefulSet's Pods, including Pods that are stopped for hibernation or for a
// Job. Retained claims of removed members are not in use.
func (o Observation) ClaimsInUse(want Spec) []Claim {
	return slices.DeleteFunc(slices.Clone(o.Claims), func(c Claim) bool { return !o.isInUse(want, c) })
}

func (o Observation) isInUse(want Spec, c Claim) bool {
	// While the Pods are stopped, the StatefulSet's replica count does not show how many claims will be needed again.
	stopped := o.Persisted.HibernatedReplicas
	if o.Persisted.StoppedForJob() {
		stopped = max(stopped, want.Replicas)
	}
	return o.StatefulSet != nil && !c.Terminating && want.Ordinal(c.Pod) < max(o.StatefulSet.Replicas, stopped)
}

// Enlarges reports whether claim c is in use and must request a larger size. An unbound claim cannot be expanded yet.
func (o Observation) Enlarges(want Spec, c Claim) bool {
	mayChange := !want.Paused && !want.Deleting && !c.Foreign
	return mayChange && o.isInUse(want, c) && c.Bound && c.Size.Cmp(want.Storage) < 0
}

// VolumeAttributes is the state of a claim's VolumeAttributesClass. An empty name means no class.
type VolumeAttributes struct {
	// Requested is the class in the claim's spec, and Current is the class that is in effect on the volume.
	Requested, Current string
	// Initial is the class with which the operator created the claim.
	Initial string
	// Status is the claim's modifyVolumeStatus for Requested, such as InProgress. It is empty if there is none.
	Status string
	// Infeasible is true if the storage driver has rejected Requested.
	Infeasible bool
	// Error is the storage driver's last error message, if any.
	Error string
}

// ChangesClass reports whether the StatefulSet or any claim does not have the spec's StorageClass yet.
func (o Observation) ChangesClass(want Spec) bool {
	return (o.StatefulSet != nil && o.StatefulSet.OtherClass) || slices.ContainsFunc(o.Claims, want.ChangesClassOf)
}

// ChangesClassOf reports whether claim c must be replaced by a claim with the spec's StorageClass. An Empty claim has
// no volume yet, so replacing it costs nothing. An existing volume is kept if the spec specifies no class, or if its
// member is about to be removed anyway.
func (s Spec) ChangesClassOf(c Claim) bool {
	if c.Empty {
		return c.OtherClass
	}
	return c.OtherClass && s.Class != "" && s.IsDesired(c.Pod)
}

// ClaimsToRetain returns the claims that a change of the StorageClass would delete, although the spec retains the
// volumes of removed members. The new member needs the claim's name, so the claim itself cannot be kept. The caller
// must set ClassProblem unless the volumes of these claims survive their deletion.
func (o Observation) ClaimsToRetain(want Spec) []Claim {
	if !want.KeepVolumes || !o.Persisted.Initialized {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(o.Claims), func(c Claim) bool {
		return !want.ChangesClassOf(c) || c.Empty || c.Terminating || c.Foreign
	})
}
