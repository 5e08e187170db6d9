package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// etcdFlags are the flags of etcd 3.4 to 3.7 that a member does not have, without the prefix "experimental-".
var etcdFlags = []struct{ names, advice string }{
	{"initial-cluster-state", "not needed: a member finds out by itself whether its cluster exists"},
	{"initial-cluster-token", "not needed: every new cluster gets a random ID"},
	{
		`discovery discovery-cacert discovery-cert discovery-dial-timeout discovery-endpoints discovery-fallback
		discovery-insecure-skip-tls-verify discovery-insecure-transport discovery-keepalive-time
		discovery-keepalive-timeout discovery-key discovery-password discovery-proxy discovery-request-timeout
		discovery-srv discovery-srv-name discovery-token discovery-user`,
		"list the members in --initial-cluster",
	},
	{"force-new-cluster", "stop the member, and run `raftsman new-cluster` once"},
	{"config-file", "use flags or RAFTSMAN_* variables, for example in an EnvironmentFile of systemd"},
	{"pre-vote strict-reconfig-check", "not needed: it is always on"},
	{
		`initial-election-tick-advance raft-read-timeout raft-write-timeout`,
		"not needed: --election-timeout and --heartbeat-interval are the only times to set",
	},
	{"max-learners", "not needed: a cluster may have several learners"},
	{
		`quota-backend-bytes`,
		"not needed: the size of the volume is the quota; --low-space-bytes sets how much of it stays free",
	},
	{"wal-dir", "the log is always in --data-dir: put that directory on the fast disk"},
	{
		`snapshot-count max-snapshots max-wals`,
		"not needed: the log is truncated as the store becomes durable; see --snapshot-catchup-entries",
	},
	{
		`backend-batch-interval backend-batch-limit backend-bbolt-freelist-type memory-mlock`,
		"not needed: the store is not bbolt, and sizes itself from the memory limit",
	},
	{
		`bootstrap-defrag-threshold-megabytes stop-grpc-service-on-defrag`,
		"not needed: space is freed without a defragmentation",
	},
	{
		`compaction-batch-limit compaction-sleep-interval`,
		"not needed: compactions keep pace with the writes by themselves",
	},
	{"unsafe-no-fsync", "not supported: for tests, put --data-dir on a tmpfs"},
	{
		`initial-corrupt-check corrupt-check-time compact-hash-check-enabled compact-hash-check-time`,
		"not supported: data on disk has checksums, and `etcdctl endpoint hashkv --cluster` compares the members",
	},
	{"enable-lease-checkpoint enable-lease-checkpoint-persist", "not needed: the handling of leases has no settings"},
	{
		`feature-gates txn-mode-write-with-shared-buffer downgrade-check-time wait-cluster-ready-timeout`,
		"not needed: it controls a part of etcd that Raftsman does not have",
	},
	{"enable-v2 enable-v2v3 v2-deprecation", "not needed: only the v3 API is served"},
	{
		`proxy proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval proxy-write-timeout`,
		"not supported: give clients the URLs of all members",
	},
	{
		`listen-client-http-urls enable-grpc-gateway`,
		"not needed: --listen-client-urls always serves both gRPC and HTTP",
	},
	{"max-concurrent-streams", "not needed: the limit follows from the member's memory"},
	{
		`grpc-keepalive-interval grpc-keepalive-min-time grpc-keepalive-timeout`,
		"not needed: the member always uses etcd's defaults",
	},
	{"socket-reuse-address socket-reuse-port", "not needed: a member that restarts can listen on its ports at once"},
	{
		`cors host-whitelist`,
		"not supported: protect the client port with --trusted-ca-file, or put a proxy before it",
	},
	{
		`auto-tls peer-auto-tls self-signed-cert-validity`,
		"create certificates with `raftsman certs`, and pass --tls-dir",
	},
	{
		`client-cert-file client-key-file`,
		"not needed: a member is never its own client; --cert-file and --key-file secure the client port",
	},
	{
		`peer-client-cert-file peer-client-key-file`,
		"use one certificate for both server and client authentication in --peer-cert-file",
	},
	{
		`client-cert-allowed-hostname`,
		"not supported: give clients a CA of their own, or enable authentication with `etcdctl auth enable`",
	},
	{"peer-crl-file", "not supported: replace the peer CA, or list the remaining members in --peer-cert-allowed-cn"},
	{"peer-skip-client-san-verification", "not needed: the address of a peer is not compared with its certificate"},
	{
		`cipher-suites tls-max-version`,
		"not supported: only ciphers with forward secrecy and AEAD are offered; see --tls-min-version",
	},
	{
		`logger log-format log-output log-outputs enable-log-rotation log-rotation-config-json`,
		"not needed: the log is always JSON on standard error; let systemd or the container runtime store it",
	},
	{"debug log-package-levels", "use --log-level"},
	{"metrics", "not needed: all metrics are always served; see --listen-metrics-urls"},
	{
		`warning-apply-duration warning-unary-request-duration`,
		"not supported: alert on the latency histograms in /metrics",
	},
	{
		`enable-distributed-tracing distributed-tracing-address distributed-tracing-instance-id
		distributed-tracing-sampling-rate distributed-tracing-service-name`,
		"not supported: use /metrics and --enable-pprof",
	},
	{"version", "run `raftsman version`"},
}

// registerEtcdFlags adds etcd's other flags as hidden ones whose usage is the advice. The parser would stop at the
// first unknown flag, and the user would have to correct a command line flag by flag.
func registerEtcdFlags(cmd *cobra.Command) {
	flags := cmd.Flags()

	// Many flags had this prefix in some version of etcd.
	const experimental = "experimental-"
	for _, name := range []string{"snapshot-catchup-entries", "watch-progress-notify-interval"} {
		addEtcdFlag(flags, experimental+name, "use --"+name)
	}
	for _, row := range etcdFlags {
		for name := range strings.FieldsSeq(row.names) {
			addEtcdFlag(flags, name, row.advice)
			addEtcdFlag(flags, experimental+name, row.advice)
		}
	}
}

// addEtcdFlag adds a flag that rejectEtcdFlags answers with the advice.
func addEtcdFlag(flags *pflag.FlagSet, name, advice string) {
	flags.String(name, "", advice)
	f := flags.Lookup(name)
	f.Hidden = true
	f.NoOptDefVal = "true" // a value after a space becomes an argument
}

// rejectEtcdFlags returns an error with one line of advice for each flag of addEtcdFlag that is set.
func rejectEtcdFlags(cmd *cobra.Command, _ []string) error {
	var lines strings.Builder
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Hidden {
			fmt.Fprintf(&lines, "\n  --%s: %s", f.Name, f.Usage)
		}
	})

	if lines.Len() > 0 {
		return fmt.Errorf("remove these flags of etcd:%s", &lines)
	}
	return nil
}
