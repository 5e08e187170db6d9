// Package monitoring tests the chart's alerts and dashboards with Debian's Prometheus: every alert with promtool on
// invented series, and the members' part on real processes that it scrapes over TLS. `make test-monitoring`
// runs it, as root because it mounts small disks. The scenario "monitoring" of the end-to-end tests adds the operator.
package monitoring
