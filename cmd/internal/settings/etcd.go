package settings

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/node/config"
	"raftsman.dev/node/server/certs"
)

// Users start Raftsman with command lines that were written for etcd. This file lists which etcd flags Raftsman
// supports, and decides for each of the others whether to ignore it with a warning or to reject it.

// sharedFlags lists the flags that both etcd and Raftsman support. Raftsman-specific flags cannot be set with ETCD_*
// variables. For example, ETCD_INSECURE must be intended for another program, and must not open an unprotected port.
const sharedFlags = `name data-dir config-file enable-pprof enable-grpc-gateway log-level
	listen-client-urls listen-client-http-urls listen-peer-urls listen-metrics-urls
	advertise-client-urls initial-advertise-peer-urls
	initial-cluster initial-cluster-state force-new-cluster election-timeout heartbeat-interval snapshot-catchup-entries
	auto-compaction-mode auto-compaction-retention watch-progress-notify-interval max-request-bytes max-txn-ops
	quota-backend-bytes
	auth-token auth-token-ttl bcrypt-cost grpc-keepalive-interval grpc-keepalive-min-time grpc-keepalive-timeout
	cert-file key-file trusted-ca-file client-cert-auth client-crl-file tls-min-version cipher-suites
	peer-cert-file peer-key-file peer-trusted-ca-file peer-client-cert-auth
	peer-cert-allowed-cn peer-cert-allowed-hostname peer-skip-client-san-verification`

// emptyInEtcd lists the supported etcd flags for which etcd accepts an empty value. Templates use it to mean "not set".
var emptyInEtcd = []string{
	"data-dir", "config-file", "log-level", "initial-cluster", "auto-compaction-retention", "auth-token",
	"listen-client-urls", "listen-client-http-urls", "listen-peer-urls", "listen-metrics-urls",
	"advertise-client-urls", "initial-advertise-peer-urls",
	"cert-file", "key-file", "trusted-ca-file", "client-crl-file", "tls-min-version",
	"peer-cert-file", "peer-key-file", "peer-trusted-ca-file",
	"peer-cert-allowed-cn", "peer-cert-allowed-hostname",
}

// etcdFlags lists the flags of etcd, up to version 3.7, that Raftsman does not support. The names omit the prefix
// "experimental-".
//
// A harmless value causes a warning, and any other value prevents the member from starting. A value is harmless only if
// ignoring it costs the user no protection, data or service:
//
//	--snapshot-count=10000   harmless: it tunes a component that Raftsman does not have
//	--auto-tls=false         harmless: it enables nothing, and templates often contain it
//	--auto-tls=true          rejected: the user would believe that plain-text connections use TLS
var etcdFlags = []struct {
	names    string
	advice   string
	harmless func(value string) bool
}{
	{"initial-cluster-token", "not needed: every new cluster gets a random ID", always},
	{
		`discovery discovery-cacert discovery-cert discovery-dial-timeout discovery-endpoints
		discovery-insecure-skip-tls-verify discovery-insecure-transport discovery-keepalive-time
		discovery-keepalive-timeout discovery-key discovery-password discovery-proxy discovery-request-timeout
		discovery-srv discovery-srv-name discovery-token discovery-user`,
		"list the members in --initial-cluster",
		never,
	},
	{"pre-vote strict-reconfig-check", "not needed: it is always on", always},
	{
		`initial-election-tick-advance raft-read-timeout raft-write-timeout`,
		"not needed: --election-timeout and --heartbeat-interval are the only timing settings",
		always,
	},
	{"max-learners", "not needed: a cluster may have several learners", always},
	{
		"wal-dir",
		"the log is always in --data-dir, so put that directory on the fast disk; " +
			"to convert etcd's data, first move etcd's log to member/wal in that directory",
		never,
	},
	{
		`snapshot-count max-snapshots max-wals`,
		"not needed: the log is truncated as the store becomes durable; see --snapshot-catchup-entries",
		always,
	},
	{
		`backend-batch-interval backend-batch-limit backend-bbolt-freelist-type memory-mlock`,
		"not needed: the store is not bbolt, and sizes itself from the memory limit",
		always,
	},
	{
		`bootstrap-defrag-threshold-megabytes stop-grpc-service-on-defrag`,
		"not needed: space is freed without a defragmentation",
		always,
	},
	{
		`compaction-batch-limit compaction-sleep-interval`,
		"not needed: compactions keep pace with the writes by themselves",
		always,
	},
	{"unsafe-no-fsync", "the member still syncs every write; for faster tests, put --data-dir on a tmpfs", always},
	{
		`initial-corrupt-check corrupt-check-time compact-hash-check-enabled compact-hash-check-time`,
		"not needed: members always verify their checksums, and compare their states",
		always,
	},
	{
		"enable-lease-checkpoint enable-lease-checkpoint-persist",
		"not needed: the handling of leases has no settings",
		always,
	},
	{
		`feature-gates txn-mode-write-with-shared-buffer downgrade-check-time wait-cluster-ready-timeout`,
		"not needed: it controls a part of etcd that Raftsman does not have",
		always,
	},
	{"enable-v2 enable-v2v3", "not supported: only the v3 API is served", isOff},
	{"v2-deprecation", "not needed: only the v3 API is served", always},
	{"proxy", "not supported: give clients the URLs of all members", isOff},
	{
		`proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval proxy-write-timeout
		discovery-fallback self-signed-cert-validity`,
		"not needed: it only tunes a feature that is turned off",
		always,
	},
	{"max-concurrent-streams", "not needed: the limit is derived from the member's memory", always},
	{
		"socket-reuse-address socket-reuse-port",
		"not needed: a member that restarts can listen on its ports at once",
		always,
	},
	{
		"host-whitelist",
		"programs may use any host name, and web pages only the hosts of --advertise-client-urls",
		isAnyHost,
	},
	{
		"cors",
		"not supported: web pages from other origins need a proxy in front of the client port",
		isAnyHost,
	},
	{
		`auto-tls peer-auto-tls`,
		"create certificates with `raftsman certs`, and pass --tls-dir",
		isOff,
	},
	{
		`client-cert-file client-key-file`,
		"not needed: a member is never its own client; --cert-file and --key-file secure the client port",
		always,
	},
	{
		`peer-client-cert-file peer-client-key-file`,
		"use one certificate for both server and client authentication in --peer-cert-file",
		never,
	},
	{
		`client-cert-allowed-hostname`,
		"not supported: give clients a CA of their own, or enable authentication with `etcdctl auth enable`",
		never,
	},
	{
		"peer-crl-file",
		"not supported: replace the peer CA, or list the remaining members in --peer-cert-allowed-cn",
		never,
	},
	{"ca-file peer-ca-file", "use --trusted-ca-file and --peer-trusted-ca-file", never},
	{"tls-max-version", "TLS 1.3 is always offered", func(value string) bool { return value == "TLS1.3" }},
	{
		`logger log-format log-output log-outputs enable-log-rotation log-rotation-config-json`,
		"not needed: the log is always JSON on standard error; let systemd or the container runtime store it",
		always,
	},
	{"debug log-package-levels", "use --log-level", isOff},
	{"metrics", "not needed: all metrics are always served; see --listen-metrics-urls", always},
	{
		`warning-apply-duration warning-unary-request-duration`,
		"slow requests are logged above a fixed duration; alert on the latency histograms in /metrics",
		always,
	},
	{
		`enable-distributed-tracing distributed-tracing-address distributed-tracing-instance-id
		distributed-tracing-sampling-rate distributed-tracing-service-name`,
		"not supported: use /metrics and --enable-pprof",
		isOff,
	},
}

// etcdSwitches lists the boolean flags in etcdFlags. All other flags take the next argument as their value.
const etcdSwitches = `discovery-insecure-skip-tls-verify discovery-insecure-transport pre-vote
	strict-reconfig-check initial-election-tick-advance memory-mlock stop-grpc-service-on-defrag unsafe-no-fsync
	initial-corrupt-check compact-hash-check-enabled enable-lease-checkpoint enable-lease-checkpoint-persist
	txn-mode-write-with-shared-buffer enable-v2 socket-reuse-address socket-reuse-port auto-tls
	peer-auto-tls enable-log-rotation debug enable-distributed-tracing version`

func always(string) bool { return true }

func never(string) bool { return false }

// isOff reports whether value disables a feature. It also accepts "off", which --proxy uses, and "no", which start
// scripts use.
func isOff(value string) bool { return hasWord("false f 0 off no", strings.ToLower(value)) }

// isAnyHost reports whether a list of hosts or origins is equivalent to etcd's default, "*". Templates often spell
// out that default.
func isAnyHost(value string) bool { return slices.Contains(config.SplitList(value), "*") }

func hasWord(list, word string) bool { return slices.Contains(strings.Fields(list), word) }

// etcdValue is the value of an unsupported etcd flag. It may be a password, so it must never appear in a message.
type etcdValue struct {
	text     string
	harmless func(value string) bool
}

func (v *etcdValue) Set(text string) error {
	v.text = strings.TrimSpace(text)
	return nil
}

func (v *etcdValue) String() string { return v.text }

func (*etcdValue) Type() string { return "string" }

// registerEtcdFlags registers the unsupported etcd flags as hidden flags, with the advice as their usage text.
// Otherwise the parser would stop at the first unknown flag, and the user would have to fix the flags one at a time.
func registerEtcdFlags(cmd *cobra.Command) {
	flags := cmd.Flags()

	// Many flags had this prefix in some version of etcd.
	flags.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(strings.TrimPrefix(name, "experimental-"))
	})

	for _, row := range etcdFlags {
		for name := range strings.FieldsSeq(row.names) {
			addEtcdFlag(flags, name, row.advice, row.harmless)
		}
	}
}

// WithTwoDashes rewrites single-dash long flags, which etcd accepts, to use two dashes: -name becomes --name. Flag
// values are left unchanged, even if they look like flags.
func WithTwoDashes(flags *pflag.FlagSet, args []string) []string {
	args = slices.Clone(args)
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		rest, isFlag := strings.CutPrefix(args[i], "-")
		rest = strings.TrimPrefix(rest, "-")
		name, _, hasValue := strings.Cut(rest, "=")
		if !isFlag || len(name) < 2 {
			continue
		}

		args[i] = "--" + rest
		if f := flags.Lookup(name); f != nil && f.NoOptDefVal == "" && !hasValue {
			i++
		}
	}
	return args
}

// AddRejected registers an etcd flag that a command does not support. RejectEtcdFlags reports it with the given advice.
func AddRejected(flags *pflag.FlagSet, name, advice string) { addEtcdFlag(flags, name, advice, never) }

// addEtcdFlag registers an unsupported etcd flag. If it is set to a value that is not harmless, rejectEtcdFlags reports
// it with the given advice.
func addEtcdFlag(flags *pflag.FlagSet, name, advice string, harmless func(string) bool) {
	f := flags.VarPF(&etcdValue{harmless: harmless}, name, "", advice)
	f.Hidden = true
	input.Verbatim(flags, name) // the value must keep its type, by which usedEtcdFlags finds it
	if hasWord(etcdSwitches, name) {
		f.NoOptDefVal = "true"
	}
}

// usedEtcdFlags returns the unsupported etcd flags that are set to a non-empty value.
func usedEtcdFlags(flags *pflag.FlagSet) (harmless, refused []*pflag.Flag) {
	flags.Visit(func(f *pflag.Flag) {
		value, ok := f.Value.(*etcdValue)
		switch {
		case !ok || value.text == "":
		case value.harmless(value.text):
			harmless = append(harmless, f)
		default:
			refused = append(refused, f)
		}
	})
	return harmless, refused
}

// RejectEtcdFlags returns an error with one line of advice for each unsupported etcd flag that cannot be ignored. It is
// a cobra.PositionalArgs.
func RejectEtcdFlags(cmd *cobra.Command, _ []string) error { return rejectEtcdFlags(cmd.Flags()) }

func rejectEtcdFlags(flags *pflag.FlagSet) error {
	_, refused := usedEtcdFlags(flags)
	if len(refused) == 0 {
		return nil
	}

	var lines strings.Builder
	for _, f := range refused {
		fmt.Fprintf(&lines, "\n  --%s: %s", f.Name, f.Usage)
	}
	return fmt.Errorf("remove these etcd flags:%s", &lines)
}

// checkEmptyFlags rejects the empty etcd flags with which a member would admit clients or peers that etcd rejects. It
// records a warning for the others, because an unset variable may have removed a setting such as --trusted-ca-file.
func (s *Settings) checkEmptyFlags() error {
	hasPeerTLS := s.cfg.TLS().Files(certs.Peer).Enabled()
	for _, name := range emptyInEtcd {
		f := s.env.flags.Lookup(name)
		switch {
		case !f.Changed || f.Value.String() != "":
		case name == "auth-token":
			return errors.New("--auth-token is empty, which in etcd turns logins with passwords off: " +
				"remove the flag, and create the users with --no-password")
		case f.Value.Type() == "names" && hasPeerTLS:
			return fmt.Errorf("--%s is empty: list the allowed names, or remove the flag to allow all names", name)
		default:
			s.env.ignore("--"+name, "its value is empty, so the default applies: specify a value, or remove the flag")
		}
	}
	return nil
}
