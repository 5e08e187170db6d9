package check

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
)

// This file checks a backup location for damage. A Catalog lists the objects of one cluster, grouped into branches. A
// backup consists of a snapshot and a manifest that describes it. An object is "suspect" if the listing shows a wrong
// size for it, or if it has failed verification.

// Findings is the result of Catalogs.
type Findings struct {
	// Problems has a sentence for each object that is missing, damaged, inaccessible or in the format of another
	// release. OtherFormats is the number of problems of the last kind.
	Problems     []string
	OtherFormats int
	// Warnings has sentences about objects that a restore ignores.
	Warnings []string
	// Objects is the total number of snapshots and deltas. Read is the number whose checksums were verified.
	Objects, Read int
	// ReadSnapshots holds the paths of the snapshots whose checksums were verified. The others are unchecked.
	ReadSnapshots []string
}

// addUnusable records that the described object cannot be used because of err.
func (f *Findings) addUnusable(description string, err error) {
	f.Problems = append(f.Problems, fmt.Sprintf("%s: %v", description, err))
	if format.IsOtherFormat(err) {
		f.OtherFormats++
	}
}

// ReadEverything is the value of readBytes that makes Catalogs verify all checksums.
const ReadEverything = math.MaxInt64

// minObjectCost is the minimum number of bytes that Catalogs charges to its budget for an object. A request takes about
// as long as transferring this many bytes.
const minObjectCost = 64 << 10

// Catalogs searches the catalogs for missing, damaged and inaccessible objects, and flags them as Suspect. It compares
// the sizes of all objects, opens all snapshots, and verifies the checksums of the newest objects until it has
// downloaded readBytes.
//
// What another process prunes meanwhile is not a problem. If Catalogs notices that, it updates the catalog's branches.
//
// Catalogs needs no private key. It cannot detect that the newest delta is missing. It returns an error if the object
// store fails.
func Catalogs(ctx context.Context, r catalog.Repository, all []*catalog.Catalog, readBytes int64) (Findings, error) {
	var findings Findings
	var objects []checkedObject
	for _, c := range all {
		if err := ProbeSnapshots(ctx, r, c); err != nil {
			return Findings{}, err
		}
		objects = append(objects, objectsOf(r, c)...)
	}

	selected, totalBytes := selectNewest(objects, readBytes)
	findings.Objects = len(objects)
	findings.Read = len(selected)

	errs, err := readAll(ctx, r, selected, totalBytes)
	if err != nil {
		return Findings{}, err
	}

	// The download overrides the listing: an object that looked suspect, but was read intact, is no longer suspect.
	lost := map[string]bool{}
	unusable := map[string]error{}
	for i, o := range selected {
		lost[o.path] = errs[i] != nil
		unusable[o.path] = errs[i]
	}

	deleted := map[string]bool{}
	for _, c := range all {
		later, err := recheck(ctx, r, c, unusable)
		if err != nil {
			return Findings{}, err
		}
		addFindings(c, &findings, later, r.Now())

		// The caller may still have a route through the first listing. Pruned objects are not flagged there, so that a
		// restore fails with ErrMissing instead of finding an unexplained gap.
		gone := deletedSince(later, c)
		for path := range gone {
			deleted[path] = errors.Is(unusable[path], catalog.ErrMissing)
			lost[path] = lost[path] && !deleted[path]
		}
		c.SetSuspect(lost)
		if len(gone) > 0 {
			later.SetSuspect(lost)
			c.Branches = later.Branches
		}
	}

	for i, o := range selected {
		if format.IsSnapshot(o.path) {
			findings.ReadSnapshots = append(findings.ReadSnapshots, o.path)
		}

		switch {
		case deleted[o.path]:
			findings.Objects--
			findings.Read--
		case errs[i] != nil:
			findings.addUnusable(o.description, errs[i])
		case o.suspect:
			findings.Warnings = append(findings.Warnings,
				fmt.Sprintf("%s was overwritten, but the bucket has kept its original version", o.description))
		}
	}
	return findings, nil
}

// addFindings adds the problems and warnings that are evident from the listing alone. It reports an object as
// missing only if later, the result of recheck, agrees.
func addFindings(c *catalog.Catalog, f *Findings, later *catalog.Catalog, now time.Time) {
	if c.ListErr != nil {
		f.Problems = append(f.Problems, fmt.Sprintf("cluster %s: %v", c.Cluster, c.ListErr))
	}
	for _, u := range c.Unreadable {
		f.addUnusable("manifest of backup "+u.Name, u.Err)
	}
	f.Problems = append(f.Problems, recordedProblems(c)...)
	stillMissing := missingFromListing(later, now)
	for _, problem := range missingFromListing(c, now) {
		if slices.Contains(stillMissing, problem) {
			f.Problems = append(f.Problems, problem)
		}
	}

	f.Warnings = append(f.Warnings, c.DescribeIgnored()...)
	f.Warnings = append(f.Warnings, unfinishedOperations(c, now)...)
}

// missingFromListing describes the deltas, backups and manifests that the listing should contain, but does not.
func missingFromListing(c *catalog.Catalog, now time.Time) (problems []string) {
	for _, b := range c.Branches {
		problems = append(problems, missingDeltas(b)...)
		if len(b.Backups) == 0 {
			problems = append(problems, fmt.Sprintf("branch %s has no backup on which its archive can be replayed: "+
				"take a backup, or delete the directory %s if you no longer need that cluster", b.ID, c.Cluster))
		}
	}
	return append(problems, missingManifests(c, now)...)
}

// missingManifests describes the snapshots that have lost their manifests. The other orphans are temporary files, or
// belong to unfinishedOperations.
func missingManifests(c *catalog.Catalog, now time.Time) (problems []string) {
	for _, o := range c.Orphans {
		if format.IsSnapshot(o.Name) && !hasTombstone(c, o) && !catalog.MayAwaitManifest(o.Modified, now) {
			problems = append(problems, describeMissingManifest(c, o))
		}
	}
	return problems
}

// unfinishedOperations describes the snapshots that have no manifest because their backups are being deleted, or may
// still be running.
func unfinishedOperations(c *catalog.Catalog, now time.Time) (warnings []string) {
	for _, o := range c.Orphans {
		switch {
		case !format.IsSnapshot(o.Name):
		case hasTombstone(c, o):
			warnings = append(warnings, fmt.Sprintf(
				"the deletion of backup %s of cluster %s is running or was interrupted: its snapshot %s remains",
				format.BackupOfData(o.Name), c.Cluster, o.Name))
		case catalog.MayAwaitManifest(o.Modified, now):
			warnings = append(warnings, describeMissingManifest(c, o)+", unless that backup is still running")
		}
	}
	return warnings
}

func describeMissingManifest(c *catalog.Catalog, snapshot objectstore.Object) string {
	return fmt.Sprintf("the manifest of backup %s of cluster %s is missing",
		format.BackupOfData(snapshot.Name), c.Cluster)
}

// missingDeltas describes each delta that a later delta refers to as its predecessor, but that is not listed and was
// not pruned.
func missingDeltas(b *catalog.Branch) []string {
	listed := map[uint32]bool{}
	for _, d := range b.Deltas {
		listed[d.ID()] = true
	}
	prunedUpTo := b.PrunedUpTo()

	var missing []string
	for _, d := range b.OwnDeltas() {
		if d.Previous != 0 && !listed[d.Previous] && d.Start.Revision > prunedUpTo {
			missing = append(missing, fmt.Sprintf(
				"archive of branch %s: the delta that ends at revision %d is missing",
				b.ID, d.Start.Revision))
		}
	}
	return missing
}

// recordedProblems describes the damaged periods that the verified backups have recorded. Catalogs reads a damaged
// backup again, and reports it by itself.
func recordedProblems(c *catalog.Catalog) (problems []string) {
	for _, b := range c.Branches {
		for _, d := range b.RetainedProof().Damage {
			if d.Snapshot == "" {
				problems = append(problems, fmt.Sprintf("a verified backup of branch %s has found that %v", b.ID, d))
			}
		}
	}
	return problems
}

// hasTombstone reports whether a process has started to delete the backup that the snapshot belongs to.
func hasTombstone(c *catalog.Catalog, snapshot objectstore.Object) bool {
	return slices.ContainsFunc(c.Orphans, func(o objectstore.Object) bool {
		return o.Name == snapshot.Name+catalog.TombstoneSuffix
	})
}
