package status

import (
	"fmt"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/output"
)

// checkStandby sets c.Standby from the leader's report, and checks that a standby follows. leader may be nil.
func (c *Cluster) checkStandby(leader *admin.Status) {
	if leader == nil || leader.Standby == nil || leader.Standby.IsMigration {
		if c.Verdict.State == Standby {
			c.Undetermined(TopicStandby, "no leader reports whether the standby follows its source")
		}
		return
	}

	s := leader.Standby
	c.Standby = s.Describe()
	if !s.Until.IsZero() {
		c.Standby += fmt.Sprintf("; it has revision %d of %s ago, and lacks %s that the source has archived",
			s.Revision, output.Duration(time.Duration(s.LagSeconds*float64(time.Second))),
			output.Count(s.LagRevisions(), "revision"))
	}

	if s.IsSettled() && s.Obstacle == "" {
		c.Pass(TopicStandby, "%s", c.Standby)
	} else {
		c.Add(TopicStandby, Warning, runbookNotFollowing, "%s", s.Describe())
	}
}
