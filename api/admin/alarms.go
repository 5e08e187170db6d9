package admin

import (
	"slices"
	"strings"
)

// DescribeAlarms says what Status.Alarms mean, and how to end them. A migration leaves its source with the alarm
// CORRUPT. If a person disarmed it without a check, two clusters would accept writes.
func DescribeAlarms(alarms []string) string {
	text := "writes are refused, because a client has activated the alarm " + strings.Join(alarms, " and ")
	if slices.Contains(alarms, "CORRUPT") {
		return text + ", as a migration does to freeze its source: if another cluster has taken over, " +
			"stop this cluster; otherwise end the alarm with etcdctl alarm disarm"
	}
	return text + ": end it with etcdctl alarm disarm"
}
