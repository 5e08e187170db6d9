package kube

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/page"
	"raftsman.dev/cmd/internal/status"
)

// slowReadInterval is how often the page's source reads the events and the certificate again.
const slowReadInterval = 5 * time.Second

// pageSource describes a cluster to the live page.
type pageSource struct {
	cluster    Cluster
	ports      metricsPorts
	operations []page.Operation
	readAt     time.Time
}

// PageSource returns the source of the live page. It returns an error if the members' certificate cannot be read.
func (c Cluster) PageSource(ctx context.Context) (page.Source, error) {
	ports, err := c.metricsPorts(ctx)
	if err != nil {
		return nil, fmt.Errorf("the page cannot ask the members: %w", err)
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

	described := page.Cluster{Name: c.Name, Location: "namespace " + c.Namespace, Operations: s.operations}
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

// readSlowly reads what changes rarely. After an error the page continues with what it has.
func (s *pageSource) readSlowly(ctx context.Context, c Cluster) {
	s.readAt = time.Now()
	if ports, err := c.metricsPorts(ctx); err == nil {
		s.ports = ports
	}

	events, err := c.events(ctx)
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
