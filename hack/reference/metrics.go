package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/go-logr/logr"
	"github.com/prometheus/client_golang/prometheus"

	"raftsman.dev/controllers"
	"raftsman.dev/node"
	"raftsman.dev/node/metrics"
)

func (p *page) memberMetrics(all []metrics.Metric) {
	p.paragraph("## Member metrics")
	p.paragraph("Each member exports the following metrics, as well as the standard Go runtime, process and\n" +
		"`promhttp_*` metrics. [Some of etcd's metrics](differences.md#metrics) do not exist in Raftsman.")
	p.metricsTable(all)
}

func (p *page) operatorMetrics(all []metrics.Metric) {
	p.paragraph("## Operator metrics")
	p.paragraph("The operator exports the following metrics, as well as the standard controller-runtime, Go\n" +
		"runtime and process metrics. Only the active operator replica reports RaftCluster metrics. The `name`\n" +
		"label contains the name of the RaftCluster.")
	p.metricsTable(all)
}

// readMemberMetrics returns what a running member has declared.
func readMemberMetrics() (all []metrics.Metric, err error) {
	dir, err := os.MkdirTemp("", "reference-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	const anyPort = "127.0.0.1:0"
	m, err := node.Start(node.Config{
		Name:          "reference",
		DataDir:       dir,
		ListenClient:  anyPort,
		ListenPeer:    anyPort,
		ListenMetrics: anyPort,
		ListenAdmin:   anyPort,
		Log:           logr.Discard(),
	})
	if err != nil {
		return nil, fmt.Errorf("start a member: %w", err)
	}

	all = m.Components().Metrics.Declared()
	return all, m.Stop(context.Background())
}

// readOperatorMetrics returns what an operator registers. Nothing is scraped, so it needs no API server.
func readOperatorMetrics() ([]metrics.Metric, error) {
	registry := prometheus.NewRegistry()
	if _, err := controllers.RegisterMetrics(registry, "", nil); err != nil {
		return nil, err
	}

	descriptions := make(chan *prometheus.Desc)
	go func() {
		registry.Describe(descriptions)
		close(descriptions)
	}()

	var all []metrics.Metric
	for d := range descriptions {
		m, err := parseDescription(d.String())
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	return all, nil
}

// parseDescription parses the text of a prometheus.Desc, which has no accessors. The type follows from the name.
func parseDescription(text string) (metrics.Metric, error) {
	parts := regexp.MustCompile(`fqName: "(\w+)", help: ("(?:[^"\\]|\\.)*").*variableLabels: {(.*?)}`).
		FindStringSubmatch(text)
	if parts == nil {
		return metrics.Metric{}, fmt.Errorf("cannot parse the description %s", text)
	}

	help, err := strconv.Unquote(parts[2])
	m := metrics.Metric{
		Name:   parts[1],
		Type:   metrics.TypeGauge,
		Labels: strings.Fields(strings.ReplaceAll(parts[3], ",", " ")),
		Help:   help,
	}
	if strings.HasSuffix(m.Name, "_total") {
		m.Type = metrics.TypeCounter
	}
	return m, err
}

func (p *page) metricsTable(all []metrics.Metric) {
	slices.SortFunc(all, func(a, b metrics.Metric) int { return strings.Compare(a.Name, b.Name) })

	p.table("Metric", "Type", "Labels", "Description")
	for _, m := range all {
		p.row(code(m.Name), string(m.Type), code(m.Labels...), m.Help)
	}
}
