package kube

import "raftsman.dev/cmd/internal/status"

const topicMigration = "migration"

// checkMigration shows the findings of a migration. They come from the RaftCluster, because the members omit them from
// their read-only status.
func (c Cluster) checkMigration(s *status.Cluster) {
	if c.Status.Migration == nil {
		return
	}
	for _, finding := range c.Status.Migration.Findings {
		s.Add(topicMigration, status.Note, "", "%s", finding)
	}
}
