package plan

import (
	"slices"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
)

// growthUnit is the unit to which grown sizes are rounded up. Most storage systems allocate whole GiB.
const growthUnit = 1 << 30

// NeededStorage returns the size that all volumes should have: want.Storage, or up to want.MaxStorage if a volume
// fills, is too small for a restore, or has grown already. All members hold the same data, so the volumes grow
// together. The claims are the only record of the growth. The result is never below the size that all volumes have.
func (o Observation) NeededStorage(want Spec) resource.Quantity {
	var needed resource.Quantity
	for _, c := range o.Claims {
		if !want.isDesired(c.Pod) || c.Terminating || c.Empty {
			continue
		}
		needed = larger(needed, c.Size)

		p, _ := o.pod(c.Pod)
		expanding := c.Capacity.Cmp(c.Size) < 0
		if !expanding && o.isMember(p) && p.Report.Disk != nil {
			needed = larger(needed, grownSize(p.Report.Disk, want.MaxStorage))
		}
	}

	// The size of a restore is unknown in advance, and each attempt starts from the beginning. Doubling saves attempts.
	if o.Job != nil && !o.Job.Succeeded {
		needed = larger(needed, inGrowthUnits(2*o.Job.FullVolumeBytes))
	}

	if needed.Cmp(want.MaxStorage) > 0 {
		needed = want.MaxStorage
	}
	return larger(larger(want.Storage, needed), o.commonSize(want))
}

// commonSize returns the size that all volumes in use have requested and received. The data may fill it, so new members
// need it too, also after storage.size was lowered. It is the smallest of the sizes: a rollback from 2Gi to 1Gi then
// also ends an expansion that a quota has stopped at 2Gi, 2Gi and 1Gi, or that the storage cannot provide.
func (o Observation) commonSize(want Spec) resource.Quantity {
	var sizes []resource.Quantity
	for _, c := range o.claimsInUse(want) {
		if o.mayHoldData(c) {
			sizes = append(sizes, c.Size, c.Capacity)
		}
	}
	if len(sizes) == 0 {
		return resource.Quantity{}
	}
	return slices.MinFunc(sizes, func(a, b resource.Quantity) int { return a.Cmp(b) })
}

// templateSize returns the volume size of a new StatefulSet. The volume of a new member must hold the data of the
// others, also if theirs have grown beyond the size in the spec.
//
// A StatefulSet is recreated for its size only if that is below want.Storage or above templateSize. A new one is
// neither, because the result does not depend on the StatefulSet: commonSize does, but never exceeds the largest claim
// that counts here.
func (o Observation) templateSize(want Spec) resource.Quantity {
	size := want.Storage
	for _, c := range o.Claims {
		if o.mayHoldData(c) { // also of a member that is about to leave: it may be the only one with data
			size = larger(size, c.Size)
		}
	}
	return size
}

// mayHoldData reports whether the size of a claim counts for new volumes. A deleted claim keeps its data until its Pod
// ends. Before the cluster is initialized, that is the data of an earlier cluster of the same name.
func (o Observation) mayHoldData(c Claim) bool {
	return !c.Empty && (!c.Terminating || o.Persisted.Initialized)
}

// grownSize returns the size that a disk needs; zero if it has enough room, or if it has reached the limit. It starts
// from the size of the file system, not the size of the claim: a report from before an expansion then does not cause
// another one.
func grownSize(d *admin.Disk, limit resource.Quantity) resource.Quantity {
	hasRoom := d.FreeBytes >= d.SizeBytes/4 && d.UnfitSnapshotBytes == 0
	if hasRoom || d.SizeBytes >= limit.Value() {
		return resource.Quantity{}
	}
	return inGrowthUnits(d.SizeBytes + d.SizeBytes/2)
}

// inGrowthUnits rounds a size up.
func inGrowthUnits(bytes int64) resource.Quantity {
	units := (bytes + growthUnit - 1) / growthUnit
	return *resource.NewQuantity(units*growthUnit, resource.BinarySI)
}

// larger returns the larger of two sizes, and the first if they are equal.
func larger(a, b resource.Quantity) resource.Quantity {
	if b.Cmp(a) > 0 {
		return b
	}
	return a
}

// dataSize returns status.dataSize. It is rounded up, so that the status does not change with every write of a client.
func dataSize(bytes int64) *resource.Quantity {
	const unit = 64 << 20
	return resource.NewQuantity((bytes+unit-1)/unit*unit, resource.BinarySI)
}
