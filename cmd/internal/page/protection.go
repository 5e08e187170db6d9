package page

import (
	"cmp"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/status"
)

// This file builds the data protection section of the live page, which covers backups, the archive and certificates.

// topic is one item in that section. It uses the same wording as the status command.
type topic struct {
	Name  string `json:"name"`
	Level level  `json:"level"`
	Text  string `json:"text"`
	// Findings are the messages of the checks that have not passed.
	Findings []string `json:"findings,omitempty"`
}

// newProtection returns the topics that apply to the cluster. o holds what the page has last read from its source (such
// as the Kubernetes API) and from the members, and p is the cluster's current state as derived from that.
func newProtection(o *observation, p *currentState) []topic {
	described := o.cluster.Status
	current := described
	// While the source fails, keep showing the same topics, but as unknown. Otherwise an outdated text such as "the
	// newest is 5m old" would stay on the page for hours.
	if o.sourceError != nil {
		current = status.Cluster{}
	}

	topics := []topic{}
	if described.Has(status.TopicBackups) {
		topics = append(topics, newTopic(status.TopicBackups, current.Backups, current.Checks))
	}
	// Show the archive if the configuration enables it, or if the last leader has reported one.
	if o.cluster.Archives || o.archives {
		topics = append(topics, p.archive())
	}
	if described.Has(status.TopicCertificates) {
		topics = append(topics, newTopic(status.TopicCertificates, current.Certificates, current.Checks))
	}
	return topics
}

// archive returns the archive topic. It uses only a recent response from the leader, because the archive lag may have
// grown since an older response.
func (p *currentState) archive() topic {
	var s status.Cluster
	if p.leader == nil {
		s.Undetermined(status.TopicArchive, "no leader answers this page")
	} else {
		s.CheckArchive(p.leader.status())
	}
	return newTopic(status.TopicArchive, s.Archive, s.Checks)
}

// newTopic combines a summary line from package status, which is empty if unknown, with the checks for that topic.
func newTopic(name, line string, checks []status.Check) topic {
	t := topic{Name: name, Text: cmp.Or(line, "unknown")}
	found := map[status.Result]bool{}
	for _, check := range checks {
		if check.Topic == name && check.Result != status.Passed {
			found[check.Result] = true
			t.Findings = append(t.Findings, admin.RedactKeys(check.Message))
		}
	}

	switch {
	case found[status.Warning] || found[status.Failed]:
		t.Level = levelWarning
	case found[status.Undetermined] || line == "":
		t.Level = levelUnknown
	default:
		t.Level = levelOK
	}
	return t
}
