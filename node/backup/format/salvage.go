package format

import (
	"fmt"
	"strings"
)

// Salvage records that a backup was salvaged from a damaged data directory, and which data was lost.
//
// It must not contain key names. Manifests are not encrypted, and this record also appears in the RaftCluster status,
// which users without access to the keys can read.
type Salvage struct {
	// Cluster is the ID of the damaged member's cluster, or "" if the member's identity was unreadable. The backup
	// itself has a new cluster ID.
	Cluster string `json:"cluster,omitempty"`
	// Inconsistent is set if the cluster may never have had the backup's state, for example because keys are missing.
	// Otherwise the cluster had exactly this state, and Lacks describes only later writes.
	Inconsistent bool `json:"inconsistent,omitempty"`
	// Lacks contains one short phrase for each kind of loss, so its size does not depend on the amount of damage.
	Lacks []string `json:"lacks,omitempty"`
	// Uncommitted is the number of writes in the backup that the member had not recorded as committed.
	Uncommitted int `json:"uncommitted,omitempty"`
}

// Summary describes in a few words whether the cluster ever had the backup's state.
func (s *Salvage) Summary() string {
	switch {
	case s.Inconsistent:
		return "a state that may never have existed"
	case s.Uncommitted > 0:
		return "a state that existed only if its last writes were committed"
	case len(s.Lacks) > 0:
		return "an earlier state that existed"
	}
	return "no detected loss"
}

// DescribeSalvage returns a sentence that describes the origin and the losses of a salvaged backup. It returns "" if
// the backup was not salvaged.
func (m Manifest) DescribeSalvage() string {
	s := m.Salvage
	if s == nil {
		return ""
	}

	source := "a damaged member"
	if s.Cluster != "" {
		source += " of cluster " + s.Cluster
	}

	text := fmt.Sprintf("backup %s was salvaged from %s, and has %s", m.Name, source, s.Summary())
	if len(s.Lacks) > 0 {
		text += "; it lacks " + strings.Join(s.Lacks, ", and ")
	}
	if s.Uncommitted > 0 {
		text += fmt.Sprintf("; it includes writes that the member had not recorded as committed (%d)", s.Uncommitted)
	}
	return text
}
