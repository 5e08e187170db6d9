package config

import (
	"github.com/go-logr/logr"

	"raftsman.dev/node/logging"
	"raftsman.dev/node/server/etcdapi"
	"raftsman.dev/node/store/limit"
)

// maxKeepEntries is more than any log holds, and keeps sums of log indexes from overflowing.
const maxKeepEntries = 1 << 40

// FitLimits lowers each limit that is higher than a member supports, and logs a warning for it. Call it before
// Validate, which rejects a request size or a lease count that is too high.
//
// Users often choose a limit that is far above their needs, such as --max-request-bytes=33554432. etcd starts with it,
// so a member must start too. A request that does exceed the supported limit gets an error of its own.
func (c *Config) FitLimits() {
	lower(c.Log, "--max-request-bytes", &c.Limits.RequestBytes, etcdapi.MaxRequestBytes)
	lower(c.Log, "--max-leases", &c.Limits.Leases, limit.MaxLeases)
	lower(c.Log, "--snapshot-catchup-entries", &c.KeepEntries, maxKeepEntries)
}

func lower[T int | uint64](log logr.Logger, flag string, value *T, maximum T) {
	if *value > maximum {
		logging.Warn(log, "a limit is higher than a member supports: using the maximum",
			"setting", flag, "given", *value, "used", maximum)
		*value = maximum
	}
}
