package admin

import (
	"slices"
	"strings"
)

// DescribeAlarms says what Status.Alarms mean, and how to end them.
func DescribeAlarms(alarms []string) string {
	return "writes are rejected, because a client has activated the alarm " + strings.Join(alarms, " and ") +
		": " + AlarmRemedy(alarms)
}

// AlarmRemedy says how to end Status.Alarms. A migration leaves its source with the alarm CORRUPT. If a person disarmed
// it without a check, two clusters would accept writes.
func AlarmRemedy(alarms []string) string {
	if slices.Contains(alarms, "CORRUPT") {
		return "a migration freezes its source in this way, so if another cluster has taken over, stop this cluster; " +
			"otherwise clear the alarm with etcdctl alarm disarm"
	}
	return "clear it with etcdctl alarm disarm"
}
