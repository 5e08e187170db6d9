package settings

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"filippo.io/age"

	"raftsman.dev/node/nodetest"
)

// fileWithTLS has every form of value that etcd's file allows: empty values, milliseconds, nanoseconds, durations,
// lists, sections, and a key in mixed case.
const fileWithTLS = `
name: a
data-dir: d
wal-dir:
initial-cluster: a=https://192.0.2.1:2380
initial-cluster-state: ''
listen-peer-urls: https://192.0.2.1:2380
election-timeout: 5000
max-request-bytes: 10485760
auto-compaction-retention: 8
experimental-watch-progress-notify-interval: 5000000000
grpc-keepalive-timeout: 3s
client-transport-security:
  cert-file: c
  key-file: k
  Trusted-CA-File: ca
  client-cert-auth: yes
peer-transport-security:
  cert-file: pc
  key-file: pk
  trusted-ca-file: pca
  allowed-cn: [a, b]
  allowed-hostname: []
`

// Each case writes a configuration file named f, and parses settings, which consist of flags and variables. The result
// must be the same configuration as from the flags in equals, with the expected warning or none.
func TestConfigFile(t *testing.T) {
	t.Chdir(t.TempDir())
	ownFlags := "--insecure --archive=x --archive-interval=2s"
	for range 2 {
		key, err := age.GenerateHybridIdentity()
		if err != nil {
			t.Fatal(err)
		}
		ownFlags += " --archive-recipient=" + key.Recipient().String()
	}

	for _, test := range []struct{ file, settings, equals, warning string }{
		{
			file:     fileWithTLS,
			settings: "--config-file=f",
			equals: `--name=a --data-dir=d --initial-cluster=a=https://192.0.2.1:2380 --election-timeout=5s
				--listen-peer-urls=https://192.0.2.1:2380 --max-request-bytes=10485760 --auto-compaction-retention=8
				--watch-progress-notify-interval=5s --grpc-keepalive-timeout=3s
				--cert-file=c --key-file=k --trusted-ca-file=ca --client-cert-auth
				--peer-cert-file=pc --peer-key-file=pk --peer-trusted-ca-file=pca --peer-cert-allowed-cn=a,b`,
		},

		// A variable can specify the file. The flag overrides the variable.
		{"name: a", "ETCD_CONFIG_FILE=f", "--name=a", ""},
		{"name: a", "ETCD_CONFIG_FILE=missing --config-file=f", "--name=a", ""},

		// The file replaces etcd's flags and variables, with a warning.
		{"name: a", "--config-file=f --name=b --data-dir=d --auto-tls", "--name=a", "--data-dir"},
		{"name: a", "--config-file=f ETCD_NAME=b ETCD_ELECTION_TIMEOUT=soon", "--name=a", "ETCD_NAME"},

		// Raftsman's own variables and flags still apply to what the file does not set.
		{"name: a", "--config-file=f RAFTSMAN_NAME=b RAFTSMAN_DATA_DIR=d", "--name=a --data-dir=d", ""},
		{"name: a", "--config-file=f " + ownFlags, "--name=a " + ownFlags, ""},

		// Under the operator, etcd's variables are ignored.
		{"name: a", "ETCD_CONFIG_FILE=f --managed", "--managed", "ETCD_CONFIG_FILE"},

		// Keys without an effect: a Raftsman flag, a TLS key outside its section, a default, and disabled features.
		{"# nothing", "--config-file=f", "", "the file has no settings"},
		{"insecure: true", "--config-file=f", "", "insecure in f"},
		{"peer-skip-client-san-verification: true", "--config-file=f", "", "its section"},
		{"watch-progress-notify-interval: 0", "--config-file=f", "", ""},
		{
			file:     "{proxy: off, proxy-dial-timeout: 9, discovery-fallback: proxy, self-signed-cert-validity: 1}",
			settings: "--config-file=f",
			warning:  "proxy in f",
		},
	} {
		nodetest.WriteFile(t, "f", []byte(test.file))
		got := configure(test.settings)
		if got.err != nil {
			t.Errorf("file %q with %s: error = %v, want nil", test.file, test.settings, got.err)
		}
		if want := configure(test.equals); !reflect.DeepEqual(got.cfg, want.cfg) {
			t.Errorf("file %q with %s: configuration\ngot  %+v\nwant %+v", test.file, test.settings, got.cfg, want.cfg)
		}
		if !got.warnsAbout(test.warning) {
			t.Errorf("file %q with %s: warnings = %q, want %q", test.file, test.settings, got.warnings, test.warning)
		}
	}
}

// The storage quota comes from a flag, a variable or the file, without a warning. By default there is none.
func TestQuotaSetting(t *testing.T) {
	t.Chdir(t.TempDir())
	nodetest.WriteFile(t, "f", []byte("quota-backend-bytes: 8589934592"))

	for settings, want := range map[string]int64{
		"":                                    0,
		"--quota-backend-bytes=2097152":       2 << 20,
		"--quota-backend-bytes=-1":            -1,
		"ETCD_QUOTA_BACKEND_BYTES=4294967296": 4 << 30,
		"--config-file=f":                     8 << 30,
	} {
		got := configure(settings)
		if got.err != nil || !got.warnsAbout("") {
			t.Errorf("%q: error = %v and warnings = %q, want neither", settings, got.err, got.warnings)
		}
		if got.cfg.QuotaBytes != want {
			t.Errorf("%q: QuotaBytes = %d, want %d", settings, got.cfg.QuotaBytes, want)
		}
	}
}

func TestRejectedConfigFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := configure("--config-file=f").err; !strings.Contains(fmt.Sprint(err), "cannot read --config-file") {
		t.Errorf("a missing file: error = %v, want one that says that the file cannot be read", err)
	}

	for file, wantText := range map[string]string{
		"ETCD_NAME=a":            "must be YAML",
		"wal-dir: w":             "wal-dir in f",
		"election-timeout: soon": "election-timeout in f",
		"auth-token: ''":         "--auth-token is empty",

		"client-transport-security: [cert-file: c]":    "must be a section",
		"client-transport-security: {allowed-cn: [a]}": "allowed-cn in f",
		"peer-transport-security: {cert-file: c}":      "peer-transport-security.cert-file in f",
		"discovery-config: {client: {endpoints: [a]}}": "--initial-cluster",
	} {
		nodetest.WriteFile(t, "f", []byte(file))
		if err := configure("--config-file=f").err; !strings.Contains(fmt.Sprint(err), wantText) {
			t.Errorf("file %q: error = %v, want one that contains %q", file, err, wantText)
		}
	}
}

// Every entry in sectionFlags must refer to an existing flag. If a flag were renamed, its key would be ignored with
// only a warning, even if it secures a port.
func TestSectionKeysHaveFlags(t *testing.T) {
	for key, name := range sectionFlags {
		if newFlags().Lookup(name) == nil {
			t.Errorf("key %s maps to --%s, want an existing flag", key, name)
		}
	}
}
