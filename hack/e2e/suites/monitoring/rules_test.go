package monitoring

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"raftsman.dev/hack/programs"
	"raftsman.dev/node/nodetest"
)

const (
	chartFiles = "../../../../charts/raftsman/monitoring"
	envBinary  = "RAFTSMAN_MONITORING"
)

// The phases of every case, in minutes: all is well, then a fault lasts, then all is well again.
const (
	faultBegins = 20
	faultEnds   = 60
	caseEnds    = 90
)

// values maps series to their values. A series stands for one of each of the three members of cluster shop/demo, unless
// it is the operator's or begins with a member, as in "1:up". A value "+n" grows by n each minute, and "_" is absent.
type values map[string]string

const (
	clientExpiry = `raftsman_tls_client_certificate_expiry_timestamp_seconds{user="shop"}`
	archiving    = `raftsman_cluster_condition{condition="Archiving"}`
	unproven     = `raftsman_cluster_condition{condition="ArchiveUnproven"}`
)

// healthy returns the series of a healthy cluster and its operator.
func healthy() values {
	const handled = `grpc_server_handled_total{grpc_type="unary",grpc_code=`
	return values{
		`up`:                                    "1",
		`etcd_server_has_leader`:                "1",
		`etcd_server_leader_changes_seen_total`: "+0",
		`etcd_server_is_learner`:                "0",
		`0:etcd_server_is_leader`:               "1",
		`raftsman_voters`:                       "3",
		`raftsman_ready`:                        "1",
		`raftsman_healthy`:                      "1",
		`raftsman_clock_offset_seconds`:         "-1",
		`raftsman_clock_uncertainty_seconds`:    "1",
		`raftsman_no_space`:                     "0",
		`raftsman_disk_free_bytes`:              "2001",
		`raftsman_disk_reserve_bytes`:           "1000",
		`raftsman_diverged`:                     "0",
		`raftsman_diverged_members`:             "0",
		`raftsman_suspected_index`:              "1024",
		`raftsman_attested_index`:               "2048",
		`raftsman_is_rebuilding`:                "0",
		`raftsman_store_damaged`:                "0",
		`raftsman_lost_entries`:                 "0",
		`0:raftsman_standby_following`:          "1",
		`0:raftsman_standby_lag_seconds`:        "5",
		`0:raftsman_standby_lag_revisions`:      "0",
		`0:raftsman_archive_owner`:              "1",
		`0:raftsman_archive_healthy`:            "1",
		`0:raftsman_archive_rpo_seconds`:        "60",
		`0:raftsman_archive_proof_failed`:       "0",

		handled + `"OK"}`:          "+600",
		handled + `"OutOfRange"}`:  "+600",
		handled + `"Unavailable"}`: "+6",

		`etcd_disk_wal_fsync_duration_seconds_bucket{le="0.128"}`:            "+1000",
		`etcd_disk_wal_fsync_duration_seconds_bucket{le="1.024"}`:            "+1005",
		`etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"}`:             "+1005",
		`etcd_network_peer_round_trip_time_seconds_bucket{To="a",le="0.1"}`:  "+29",
		`etcd_network_peer_round_trip_time_seconds_bucket{To="a",le="0.8"}`:  "+30",
		`etcd_network_peer_round_trip_time_seconds_bucket{To="a",le="+Inf"}`: "+30",

		`raftsman_tls_reload_failed`:                                 "0",
		`raftsman_tls_certificate_expiry_timestamp_seconds`:          "2592000", // 30 days
		`raftsman_tls_certificate_lifetime_seconds`:                  "7776000", // 90 days
		`raftsman_tls_ca_expiry_timestamp_seconds`:                   "315360000",
		`raftsman_denied_requests_total{reason="invalid_token"}`:     "+5",
		`raftsman_denied_requests_total{reason="permission_denied"}`: "+0",

		clientExpiry: "2592000", // 30 days
		`raftsman_tls_client_certificate_lifetime_seconds{user="shop"}`: "7776000",
		`raftsman_tls_handshake_failures_total{port="client"}`:          "+0",
		`raftsman_tls_handshake_failures_total{port="metrics"}`:         "+1",

		`raftsman_operator_active`:                            "1",
		`raftsman_cluster_condition{condition="Available"}`:   "1",
		`raftsman_cluster_condition{condition="Initialized"}`: "1",
		`raftsman_cluster_condition{condition="Degraded"}`:    "0",
		`raftsman_cluster_condition{condition="Stalled"}`:     "0",
		`raftsman_cluster_members{kind="desired"}`:            "3",
		`raftsman_cluster_members{kind="ready"}`:              "3",
		`raftsman_cluster_archive_rpo_seconds`:                "60",
		`raftsman_backup_schedule_ready`:                      "1",
		`raftsman_backup_pruning_failed`:                      "0",

		archiving: "1",
		unproven:  "_",
	}
}

// ruleCase is a fault, and the only alerts that it fires.
type ruleCase struct {
	name   string
	fault  values
	alerts []string
}

func ruleCases() []ruleCase {
	const (
		available   = `raftsman_cluster_condition{condition="Available"}`
		initialized = `raftsman_cluster_condition{condition="Initialized"}`
		degraded    = `raftsman_cluster_condition{condition="Degraded"}`
	)
	fires := func(name string, fault values, alerts ...string) ruleCase { return ruleCase{name, fault, alerts} }

	return []ruleCase{
		fires("no leader", values{"etcd_server_has_leader": "0", "raftsman_healthy": "0"}, "RaftsmanUnavailable"),
		fires("one member knows no leader", values{"1:etcd_server_has_leader": "0"}),
		fires("the operator cannot read", values{available: "0"}, "RaftsmanUnavailable"),
		fires("only the scrapes fail", values{"up": "0"}, "RaftsmanMemberDown"),
		fires("no member and no operator answers", values{"up": "0", available: "_"},
			"RaftsmanUnavailable", "RaftsmanMemberDown"),
		fires("hibernated", values{
			available: "0",
			`raftsman_cluster_members{kind="desired"}`: "0",
			`raftsman_cluster_members{kind="ready"}`:   "0",
			`raftsman_cluster_archive_rpo_seconds`:     "9000",
			`raftsman_backup_schedule_ready`:           "0",
		}),
		fires("not bootstrapped yet", values{
			available:                "0",
			initialized:              "0",
			degraded:                 "1",
			"0:up":                   "0",
			"etcd_server_has_leader": "0",
			"raftsman_voters":        "0",
		}),
		fires("a member is not ready", values{"1:raftsman_ready": "0"}, "RaftsmanMemberDown"),
		fires("a member is unhealthy", values{"1:raftsman_healthy": "0"}, "RaftsmanMemberUnhealthy"),
		fires("a learner catches up", values{"1:raftsman_healthy": "0", "1:etcd_server_is_learner": "1"}),
		fires("the disks of both followers hang", values{"1:raftsman_ready": "0", "2:raftsman_ready": "0"},
			"RaftsmanMemberDown", "RaftsmanUnavailable"),
		fires("a former leader has suspected a difference", values{"1:raftsman_suspected_index": "3072"}),
		fires("a Pod is missing", values{"1:up": "_", "1:raftsman_ready": "_"}, "RaftsmanMemberDown"),
		fires("elections", values{"etcd_server_leader_changes_seen_total": "+1"}, "RaftsmanFrequentElections"),
		fires("timeouts", values{`grpc_server_handled_total{grpc_type="unary",grpc_code="Unavailable"}`: "+100"},
			"RaftsmanRequestsFailing"),
		fires("slow syncs", values{`2:etcd_disk_wal_fsync_duration_seconds_bucket{le="0.128"}`: "+900"},
			"RaftsmanSlowDisk"),
		fires("slow round trips", values{`2:etcd_network_peer_round_trip_time_seconds_bucket{To="a",le="0.1"}`: "+10"},
			"RaftsmanSlowNetwork"),
		fires("a clock is behind", values{"1:raftsman_clock_offset_seconds": "-2"}, "RaftsmanClockSkew"),
		fires("no majority of the clocks agrees", values{"1:raftsman_clock_uncertainty_seconds": "2"},
			"RaftsmanClockSkew"),

		fires("puts are rejected", values{"raftsman_no_space": "1"}, "RaftsmanNoSpace"),
		fires("a disk fills up", values{"1:raftsman_disk_free_bytes": "1999"}, "RaftsmanDiskLow"),
		fires("a member differs", values{"1:raftsman_diverged": "1"}, "RaftsmanDiverged"),
		fires("the leader reports a difference", values{"0:raftsman_diverged_members": "1"}, "RaftsmanDiverged"),
		fires("no state has a majority", values{"0:raftsman_suspected_index": "3072"}, "RaftsmanDiverged"),
		fires("a store is damaged", values{"1:raftsman_store_damaged": "1"}, "RaftsmanStoreDamaged"),
		fires("a store is rebuilt", values{"1:raftsman_is_rebuilding": "1"}, "RaftsmanMemberRebuilding"),
		fires("a log lacks entries", values{"1:raftsman_lost_entries": "7"}, "RaftsmanMemberRebuilding"),
		fires("uploads fail", values{"0:raftsman_archive_healthy": "0"}, "RaftsmanArchiveFailing"),
		fires("the upload interval is an hour", values{
			"0:raftsman_archive_rpo_seconds":       "3590",
			"raftsman_cluster_archive_rpo_seconds": "3590",
		}),
		fires("the operator reports a failing archive", values{archiving: "0"}, "RaftsmanArchiveFailing"),
		fires("the operator knows no archived state", values{"raftsman_cluster_archive_rpo_seconds": "Inf"},
			"RaftsmanArchiveFailing"),
		fires("the archive is damaged", values{"0:raftsman_archive_proof_failed": "1"}, "RaftsmanArchiveUnproven"),
		fires("the operator reports a damaged archive", values{unproven: "1"}, "RaftsmanArchiveUnproven"),
		fires("there is no archive", values{
			archiving:                              "_",
			"0:raftsman_archive_healthy":           "_",
			"0:raftsman_archive_proof_failed":      "_",
			"raftsman_cluster_archive_rpo_seconds": "_",
		}),
		fires("a backup has failed", values{"raftsman_backup_schedule_ready": "0"}, "RaftsmanBackupsFailing"),
		fires("another cluster owns the location", values{"0:raftsman_archive_owner": "0"}, "RaftsmanNotLocationOwner"),
		fires("a standby is stalled", values{"0:raftsman_standby_following": "0"}, "RaftsmanStandbyBehind"),
		fires("a standby cannot keep up",
			values{"0:raftsman_standby_lag_seconds": "300", "0:raftsman_standby_lag_revisions": "9"},
			"RaftsmanStandbyBehind"),
		fires("a standby",
			values{"raftsman_cluster_standby": "1", available: "0", "raftsman_backup_schedule_ready": "0"}),
		fires("pruning has failed", values{"raftsman_backup_pruning_failed": "1"}, "RaftsmanPruningFailing"),

		fires("14 of 90 days are left", values{"1:raftsman_tls_certificate_expiry_timestamp_seconds": "1209600"},
			"RaftsmanCertificateExpiring"),
		fires("a certificate of one day", values{
			"raftsman_tls_certificate_expiry_timestamp_seconds": "43200",
			"raftsman_tls_certificate_lifetime_seconds":         "86400",
		}),
		fires("the CAs expire", values{"raftsman_tls_ca_expiry_timestamp_seconds": "500000"},
			"RaftsmanCertificateExpiring"),
		fires("a client has 14 days left", values{"1:" + clientExpiry: "1209600"}, "RaftsmanClientCertificateExpiring"),
		fires("a client's certificate has expired", values{clientExpiry: "1"}, "RaftsmanClientCertificateExpiring"),
		fires("rejected clients", values{`raftsman_tls_handshake_failures_total{port="client"}`: "+1"},
			"RaftsmanHandshakesFailing"),
		fires("invalid files", values{"1:raftsman_tls_reload_failed": "1"}, "RaftsmanCertificateInvalid"),
		fires("denials", values{`raftsman_denied_requests_total{reason="permission_denied"}`: "+1"},
			"RaftsmanRequestsDenied"),

		fires("stalled", values{`raftsman_cluster_condition{condition="Stalled"}`: "1"}, "RaftsmanStalled"),
		fires("the operator reaches no member", values{available: "_", degraded: "_"}, "RaftsmanDegraded"),
		fires("degraded", values{degraded: "1"}, "RaftsmanDegraded"),
		fires("no operator", values{"raftsman_operator_active": "_"}, "RaftsmanOperatorDown"),
	}
}

// TestEveryAlertHasCase needs no Prometheus.
func TestEveryAlertHasCase(t *testing.T) {
	var file struct {
		Groups []struct{ Rules []struct{ Alert string } }
	}
	nodetest.NoError(t, yaml.Unmarshal(readChartFile(t, "alerts.yaml"), &file))
	if len(file.Groups) == 0 {
		t.Fatal("alerts.yaml has no groups")
	}

	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			fires := func(c ruleCase) bool { return slices.Contains(c.alerts, rule.Alert) }
			if !slices.ContainsFunc(ruleCases(), fires) {
				t.Errorf("no case of ruleCases fires %s", rule.Alert)
			}
		}
	}
}

// TestRules checks each case with promtool, beside a healthy cluster of the same name in another namespace: nothing
// fires at the first sample of the fault, the case's alerts fire while it lasts, and they end after it.
func TestRules(t *testing.T) {
	binary(t)
	promtool, err := programs.Path(t.Context(), "promtool")
	nodetest.NoError(t, err)
	rules, err := filepath.Abs(filepath.Join(chartFiles, "alerts.yaml"))
	nodetest.NoError(t, err)

	for _, c := range ruleCases() {
		t.Run(c.name, func(t *testing.T) {
			series := inputSeries(t, "shop", c.fault)
			if !slices.Contains(c.alerts, "RaftsmanOperatorDown") {
				series = append(series, inputSeries(t, "other", nil)...)
			}

			checks := []any{firingAt(faultBegins), firingAt(faultEnds-1, c.alerts...), firingAt(caseEnds - 1)}
			runChecks(t, promtool, series, checks, rules)
		})
	}
}

// runChecks lets promtool evaluate checks on series with one sample a minute.
func runChecks(t *testing.T, promtool string, series, checks []any, ruleFiles ...string) {
	t.Helper()
	test := map[string]any{"interval": "1m", "input_series": series, "promql_expr_test": checks}
	text, err := yaml.Marshal(map[string]any{"rule_files": ruleFiles, "tests": []any{test}})
	nodetest.NoError(t, err)

	file := filepath.Join(t.TempDir(), "test.yaml")
	nodetest.WriteFile(t, file, text)
	out, err := exec.CommandContext(t.Context(), promtool, "test", "rules", file).CombinedOutput()
	if err != nil {
		t.Errorf("promtool test rules: %v\n%s", err, out)
	}
}

// firingAt returns promtool's check that exactly these alerts fire at a minute, each once and for the namespace shop.
func firingAt(minute int, alerts ...string) any {
	samples := []any{}
	for _, name := range alerts {
		labels := fmt.Sprintf(`{alertname=%q, namespace="shop"}`, name)
		if name == "RaftsmanOperatorDown" {
			labels = fmt.Sprintf(`{alertname=%q}`, name)
		}
		samples = append(samples, map[string]any{"labels": labels, "value": 1})
	}

	return map[string]any{
		"expr":        `count by (alertname, namespace) (ALERTS{alertstate="firing"})`,
		"eval_time":   fmt.Sprint(minute, "m"),
		"exp_samples": samples,
	}
}

// inputSeries returns the series of the cluster demo in a namespace, in promtool's format.
func inputSeries(t *testing.T, namespace string, fault values) (all []any) {
	used := map[string]bool{}
	for key, normal := range healthy() {
		for member, series := range expand(key, namespace) {
			own := member + ":" + key
			used[key], used[own] = true, true
			all = append(all, map[string]string{
				"series": series,
				"values": timeline(normal, cmp.Or(fault[own], fault[key], normal)),
			})
		}
	}

	for key := range fault {
		if !used[key] {
			t.Fatalf("the fault changes %s, which a healthy cluster does not have", key)
		}
	}
	return all
}

// expand returns the full series that a key of values stands for, by the number of their member.
func expand(key, namespace string) map[string]string {
	members := []string{"0", "1", "2"}
	if member, rest, ok := strings.Cut(key, ":"); ok {
		members, key = []string{member}, rest
	}

	name, labels, _ := strings.Cut(strings.TrimSuffix(key, "}"), "{")
	prefix := fmt.Sprintf(`%s{namespace=%q,name="demo",`, name, namespace)
	for _, operators := range []string{"raftsman_cluster_", "raftsman_operator_", "raftsman_backup"} {
		if strings.HasPrefix(name, operators) {
			return map[string]string{"": prefix + labels + "}"}
		}
	}

	all := map[string]string{}
	for _, m := range members {
		all[m] = fmt.Sprintf(`%sjob="etcd/%s/demo",instance="demo-%s",%s}`, prefix, namespace, m, labels)
	}
	return all
}

// timeline returns the samples of all minutes of a case.
func timeline(normal, faulty string) string {
	var samples []string
	total := 0
	for minute := range caseEnds {
		value := normal
		if faultBegins <= minute && minute < faultEnds {
			value = faulty
		}

		var step int
		if _, err := fmt.Sscanf(value, "+%d", &step); err == nil {
			total += step
			value = fmt.Sprint(total)
		}
		samples = append(samples, value)
	}
	return strings.Join(samples, " ")
}

func readChartFile(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(chartFiles, name))
	nodetest.NoError(t, err)
	return text
}

// binary returns the path of raftsman, or skips a test that make has not started.
func binary(t *testing.T) string {
	t.Helper()
	path := os.Getenv(envBinary)
	if path == "" {
		t.Skip("NOT RUN: this test needs root and Debian's Prometheus: run `make test-monitoring`")
	}
	return path
}
