package admin

import (
	"slices"
	"strings"
)

// DescribeAlarms returns a message that explains the given Status.Alarms and how to clear them.
func DescribeAlarms(alarms []string) string {
	return "writes are rejected, because a client has activated the alarm " + strings.Join(alarms, " and ") +
		": " + AlarmRemedy(alarms)
}

// AlarmRemedy returns advice on how to clear the given Status.Alarms. CORRUPT needs a warning, because a migration uses
// that alarm to freeze its source cluster. If a user disarmed it without checking, two clusters would accept writes.
func AlarmRemedy(alarms []string) string {
	if slices.Contains(alarms, "CORRUPT") {
		return "a migration freezes its source in this way, so if another cluster has taken over, stop this cluster; " +
			"otherwise clear the alarm with etcdctl alarm disarm"
	}
	return "clear it with etcdctl alarm disarm"
}
