package model

import (
	"slices"

	"k8s.io/apimachinery/pkg/api/resource"

	"raftsman.dev/api/admin"
)

// If spec.storage.maxSize is set, the operator grows the volumes automatically when they fill up. This file computes
// the sizes, and the rules in plan/volumes.go apply them.

// growthUnit is the unit to which grown sizes are rounded up. Most storage systems allocate whole GiB.
const growthUnit = 1 << 30

// NeededStorage returns the size that all volumes should have. All members hold the same data, so their volumes grow
// together. The result is the largest of three sizes: want.Storage from the spec, the size that all volumes already
// have (see commonSize), and the size for automatic growth.
//
// The size for automatic growth is limited to want.MaxStorage. Within that limit, it is the largest of:
//
//   - the size that any claim already requests, because the claims are the only record of earlier growth
//   - the grown size of any volume that is filling up
//   - twice the size of a volume that was too small for a restore
func (o Observation) NeededStorage(want Spec) resource.Quantity {
	var needed resource.Quantity
	for _, c := range o.Claims {
		if !want.IsDesired(c.Pod) || c.Terminating || c.Empty {
			continue
		}
		needed = Larger(needed, c.Size)

		p, _ := o.Pod(c.Pod)
		expanding := c.Capacity.Cmp(c.Size) < 0
		if !expanding && o.IsMember(p) && p.Report.Disk != nil {
			needed = Larger(needed, grownSize(p.Report.Disk, want.MaxStorage))
		}
	}

	// The size of a restore is unknown in advance, and each attempt starts from the beginning. Doubling the size keeps
	// the number of attempts low.
	if o.Job != nil && !o.Job.Succeeded {
		needed = Larger(needed, inGrowthUnits(2*o.Job.FullVolumeBytes))
	}

	if needed.Cmp(want.MaxStorage) > 0 {
		needed = want.MaxStorage
	}
	return Larger(Larger(want.Storage, needed), o.commonSize(want))
}

// commonSize returns the smallest size that any volume in use has requested or received. The data may fill that size,
// so new members need it too, even after storage.size was lowered.
//
// Using the smallest size lets the user cancel an expansion. For example, if a quota stops an expansion from 1Gi at
// 2Gi, 2Gi and 1Gi, or the storage cannot provide 2Gi, setting storage.size back to 1Gi ends the expansion.
func (o Observation) commonSize(want Spec) resource.Quantity {
	var sizes []resource.Quantity
	for _, c := range o.ClaimsInUse(want) {
		if o.MayHoldData(c) {
			sizes = append(sizes, c.Size, c.Capacity)
		}
	}
	if len(sizes) == 0 {
		return resource.Quantity{}
	}
	return slices.MinFunc(sizes, func(a, b resource.Quantity) int { return a.Cmp(b) })
}

// MayHoldData reports whether claim c may hold the cluster's data, so that its size matters for new volumes. A deleted
// claim keeps its data until its Pod ends. Before the cluster is initialized, however, that data belongs to an earlier
// cluster of the same name.
func (o Observation) MayHoldData(c Claim) bool {
	return !c.Empty && (!c.Terminating || o.Persisted.Initialized)
}

// grownSize returns the size to which disk d should grow, or zero if it has enough free space or has reached limit. The
// result is based on the size of the file system instead of the size of the claim, so that a report from before an
// expansion does not cause a second expansion.
func grownSize(d *admin.Disk, limit resource.Quantity) resource.Quantity {
	hasRoom := d.FreeBytes >= d.SizeBytes/4 && d.UnfitSnapshotBytes == 0
	if hasRoom || d.SizeBytes >= limit.Value() {
		return resource.Quantity{}
	}

	// Less than a quarter is free, or a snapshot does not fit. Grow by half.
	return inGrowthUnits(d.SizeBytes + d.SizeBytes/2)
}

// inGrowthUnits rounds bytes up to a multiple of growthUnit.
func inGrowthUnits(bytes int64) resource.Quantity {
	units := (bytes + growthUnit - 1) / growthUnit
	return *resource.NewQuantity(units*growthUnit, resource.BinarySI)
}

// Larger returns the larger of two sizes, and the first if they are equal.
func Larger(a, b resource.Quantity) resource.Quantity {
	if b.Cmp(a) > 0 {
		return b
	}
	return a
}
