package controllers

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/metrics"

	"raftsman.dev/controllers/ports"
)

// addProbes adds the health probe server to the manager, unless it is disabled.
func addProbes(m manager.Manager, o Options) error {
	if o.HealthAddress == "0" || o.HealthAddress == "" {
		return nil
	}
	server, err := ports.Probes(o.HealthAddress)
	if err != nil {
		return fmt.Errorf("serve --health-address: %w", err)
	}
	return m.Add(server)
}

// addMetrics adds the metrics server to the manager, unless it is disabled.
func addMetrics(m manager.Manager, o Options) error {
	if o.MetricsAddress == "0" || o.MetricsAddress == "" {
		return nil
	}
	page := promhttp.HandlerFor(metrics.Registry, promhttp.HandlerOpts{MaxRequestsInFlight: 8})
	server, err := ports.Metrics(o.MetricsAddress, o.MetricsSecurity, page, m.GetClient(), o.Log)
	if err != nil {
		return fmt.Errorf("serve --metrics-address: %w", err)
	}
	return m.Add(server)
}
