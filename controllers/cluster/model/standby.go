package model

import "raftsman.dev/api/admin"

// IsStandby reports whether the cluster is a standby of an archive, or should become one.
func IsStandby(want Spec, seen Observation) bool {
	return want.Migration == nil && (want.Standby || seen.Persisted.Standby.IsActive())
}

// Migration is spec.bootstrap.migration, until it is complete.
type Migration struct {
	// Source is nil if the credentials cannot be read, in which case Problem explains why.
	Source  *admin.Source
	Problem string
	CutOver bool
}

// IsMigrating reports whether the member in p belongs to the cluster, and reports a migration.
func (o Observation) IsMigrating(p Pod) bool { return o.IsMember(p) && p.Report.Migration != nil }
