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

// slowReadInterval is how often pageSource reloads the events, the backups and the client certificate.
const slowReadInterval = 5 * time.Second

// pageSource supplies the live page (`kubectl raft ui`) with the current state of a RaftCluster.
type pageSource struct {
	cluster    Cluster
	ports      metricsPorts
	operations []page.Operation
	backups    readResult[[]api.RaftBackup]
	schedules  readResult[[]api.RaftBackupSchedule]
	readAt     time.Time
}

// PageSource returns the data source for the live page. It returns an error if the client certificate for the members'
// metrics ports cannot be read.
func (c Cluster) PageSource(ctx context.Context) (page.Source, error) {
	ports, err := c.metricsPorts(ctx)
	if err != nil {
		return nil, fmt.Errorf("the page cannot query the members: %w", err)
	}
	return (&pageSource{cluster: c, ports: ports}).describe, nil
}

// describe implements page.Source.
func (s *pageSource) describe(ctx context.Context) (page.Cluster, error) {
	c, err := s.cluster.client.Get(ctx, s.cluster.Name)
	if err != nil {
		return page.Cluster{}, err
	}
	if time.Since(s.readAt) >= slowReadInterval {
		s.refreshSlowData(ctx, c)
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
	members := c.members(ctx, readResult[[]corev1.Pod]{pods, err})

	// During a replacement, the RaftCluster lists the same name with two IDs. The page shows only one row per Pod.
	sameName := func(a, b status.Member) bool { return a.Name == b.Name }
	for _, m := range slices.CompactFunc(members, sameName) {
		row := page.Member{
			Name:    m.Name,
			Node:    m.Node,
			Zone:    m.Zone,
			Problem: m.NoAnswerReason,
			Probe:   m.Probe,
		}
		if m.Probe != admin.ProbeStopped {
			row.URL, row.HTTP = s.ports.url(m.Name), s.ports.http
		}
		described.Members = append(described.Members, row)
	}
	return described, nil
}

// describeProtection returns the certificate and backup parts of the status. It omits the backup part if the cluster is
// known not to use backups.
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
		described.Backups = "" // the target may hold backups without a RaftBackup, such as base backups
	}
	return *described
}

// refreshSlowData reloads the data that rarely changes. If a read fails, the backups are shown as unknown, whereas the
// previous certificate and events remain in use.
func (s *pageSource) refreshSlowData(ctx context.Context, c Cluster) {
	s.readAt = time.Now()
	backups := readAsync(ctx, c.backups)
	schedules := readAsync(ctx, c.schedules)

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

// lastSeen returns the time at which the event last occurred.
func lastSeen(e corev1.Event) time.Time {
	switch {
	case e.Series != nil:
		return e.Series.LastObservedTime.Time
	case !e.EventTime.IsZero():
		return e.EventTime.Time
	}
	return e.LastTimestamp.Time
}
