package kube

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/page"
	"raftsman.dev/cmd/internal/status"
)

// slowReadInterval is how often the page's source reads the events, the backups and the certificate again.
const slowReadInterval = 5 * time.Second

// pageSource describes a cluster to the live page.
type pageSource struct {
	cluster    Cluster
	ports      metricsPorts
	operations []page.Operation
	backups    reading[[]api.RaftBackup]
	schedules  reading[[]api.RaftBackupSchedule]
	readAt     time.Time
}

// PageSource returns the source of the live page. It returns an error if the members' certificate cannot be read.
func (c Cluster) PageSource(ctx context.Context) (page.Source, error) {
	ports, err := c.metricsPorts(ctx)
	if err != nil {
		return nil, fmt.Errorf("the page cannot query the members: %w", err)
	}
	return (&pageSource{cluster: c, ports: ports}).describe, nil
}

func (s *pageSource) describe(ctx context.Context) (page.Cluster, error) {
	c, err := s.cluster.client.Get(ctx, s.cluster.Name)
	if err != nil {
		return page.Cluster{}, err
	}
	if time.Since(s.readAt) >= slowReadInterval {
		s.readSlowly(ctx, c)
	}

	described := page.Cluster{
		Name:       c.Name,
		Location:   "namespace " + c.Namespace,
		Operations: s.operations,
		Status:     s.describeProtection(c, time.Now()),
		Archives:   c.Archives(),
	}
	operation := c.describeOperation(time.Now())
	switch {
	case c.Spec.Paused:
		described.Operator = "The operator is paused."
	case operation != "":
		described.Operator = "Operator: " + admin.RedactKeys(operation) + "."
	}

	pods, err := c.pods(ctx)
	described.Complete = err == nil
	members := c.members(ctx, reading[[]corev1.Pod]{pods, err})

	// During a replacement the RaftCluster lists a name with two IDs. The page has one row for each Pod.
	sameName := func(a, b status.Member) bool { return a.Name == b.Name }
	for _, m := range slices.CompactFunc(members, sameName) {
		row := page.Member{
			Name:    m.Name,
			Node:    m.Node,
			Zone:    m.Zone,
			Problem: m.Silence,
			Probe:   m.Probe,
		}
		if m.Probe != admin.ProbeStopped {
			row.URL, row.HTTP = s.ports.url(m.Name), s.ports.http
		}
		described.Members = append(described.Members, row)
	}
	return described, nil
}

// describeProtection returns what the status screen says about the certificates, and about backups if there may be any.
func (s *pageSource) describeProtection(c Cluster, now time.Time) status.Cluster {
	described := c.describe(now)
	c.checkCertificates(described, now)
	if described.CertificateExpirationTime.IsZero() {
		described.Certificates = ""
	}

	listed := s.backups.err == nil && s.schedules.err == nil
	usesBackups := len(s.backups.value) > 0 || len(s.schedules.value) > 0 || c.Archives()
	if listed && !usesBackups {
		return *described
	}

	c.describeBackups(described, s.backups, s.schedules, now)
	c.checkBackups(described, s.backups, s.schedules, now)
	if described.LastBackupTime.IsZero() {
		described.Backups = "" // the target may have backups without a RaftBackup, such as the archive's own
	}
	return *described
}

// readSlowly reads what changes rarely. After an error the backups are unknown, and the page continues with the
// certificate and the events that it has.
func (s *pageSource) readSlowly(ctx context.Context, c Cluster) {
	s.readAt = time.Now()
	backups := start(ctx, c.backups)
	schedules := start(ctx, c.schedules)

	if ports, err := c.metricsPorts(ctx); err == nil {
		s.ports = ports
	}

	events, err := c.events(ctx)
	s.backups, s.schedules = backups(), schedules()
	if err != nil {
		return
	}

	s.operations = nil
	for _, e := range events {
		s.operations = append(s.operations, page.Operation{
			Time:    lastSeen(e),
			Text:    e.Reason + ": " + admin.RedactKeys(e.Message),
			Warning: e.Type == corev1.EventTypeWarning,
		})
	}
}

func lastSeen(e corev1.Event) time.Time {
	switch {
	case e.Series != nil:
		return e.Series.LastObservedTime.Time
	case !e.EventTime.IsZero():
		return e.EventTime.Time
	}
	return e.LastTimestamp.Time
}
