package settings

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"raftsman.dev/node/nodetest"
)

func etcdVariableOf(flag string) string {
	return etcdPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// For every etcd flag, with both valid and invalid values, the ETCD_* variable must produce the same configuration,
// warning or error as the flag. An unsupported flag must never be ignored silently.
func TestVariableEqualsFlag(t *testing.T) {
	// Cover the etcd flags that Raftsman supports, those that it does not, and two with an old prefix.
	names := strings.Fields(sharedFlags)
	for _, row := range etcdFlags {
		names = append(names, strings.Fields(row.names)...)
	}
	names = append(names, "experimental-watch-progress-notify-interval", "experimental-max-learners")

	flags := newFlags()

	// The list has a valid value for each type of flag.
	values := []string{"true", "false", "5000", "2s", "existing", "http://[::1]:1", "default=http://[::1]:1"}

	for _, name := range names {
		for _, value := range values {
			variable := etcdVariableOf(name)
			f := flags.Lookup(name)
			byFlag := configure("--" + name + "=" + value)
			byVariable := configure(variable + "=" + value)

			// The variable's error may add the variable's name. Its warning mentions the variable instead of the flag.
			flagError := fmt.Sprint(byFlag.err)
			if !strings.Contains(fmt.Sprint(byVariable.err), flagError) {
				t.Errorf("%s=%s: error = %v, want the flag's error %q", variable, value, byVariable.err, flagError)
			}
			if got := strings.Replace(byVariable.warnings, variable, "--"+f.Name, 1); got != byFlag.warnings {
				t.Errorf("%s=%s: warnings = %q, want the flag's warnings %q", variable, value, got, byFlag.warnings)
			}
			if !reflect.DeepEqual(byFlag.cfg, byVariable.cfg) {
				t.Errorf("%s=%s: configuration\ngot  %+v\nwant %+v", variable, value, byVariable.cfg, byFlag.cfg)
			}

			// The unsupported flags are the hidden ones.
			if f.Hidden && byFlag.err == nil && byFlag.warnings == "" {
				t.Errorf("--%s=%s was ignored silently, want a warning or an error", name, value)
			}
		}
	}
}

// A setting that provides security or protects data must never be ignored. The error must mention the setting, but not
// its value.
func TestUnsafeSettingsAreRejected(t *testing.T) {
	for _, settings := range []string{
		"ETCD_AUTO_TLS=true",
		"ETCD_PEER_AUTO_TLS=1",
		"ETCD_CA_FILE=secret",
		"ETCD_CIPHER_SUITES=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA",
		"ETCD_TLS_MAX_VERSION=TLS1.2",
		"ETCD_PEER_CRL_FILE=secret",
		"ETCD_CLIENT_CERT_AUTH=true",
		"ETCD_CLIENT_CERT_ALLOWED_HOSTNAME=secret",
		"ETCD_HOST_WHITELIST=secret",
		"ETCD_DISCOVERY_SRV=secret",
		"ETCD_DISCOVERY_PASSWORD=secret",
		"ETCD_PROXY=on",
		"ETCD_WAL_DIR=secret",
		"ETCD_INITIAL_CLUSTER_STATE=old",
		"ETCD_INITIAL_CLUSTER=other=http://[::1]:1 --initial-cluster-state=existing",
		"RAFTSMAN_AUTO_TLS=true",
		"--auth-token=",
		"--listen-peer-urls=unix://socket",
		"--listen-client-urls=unix://",
		"--listen-client-urls=unixs://socket",
		"--listen-client-urls=http://[::1]:1 --cert-file=c --key-file=k",
		"--peer-cert-allowed-cn=,",
		"--peer-cert-allowed-cn= --peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca",
		"--peer-cert-allowed-hostname= --tls-dir=d",
		"--listen-metrics-urls=http://[::1]:1,https://[::1]:2 --cert-file=c --key-file=k --trusted-ca-file=ca",

		// Variables that only the start script of Bitnami's image would handle.
		"ETCD_ROOT_PASSWORD=secret",
		"ETCD_ROOT_PASSWORD_FILE=secret",
		"ETCD_START_FROM_SNAPSHOT=yes",
		"ETCD_DISASTER_RECOVERY=yes",
		"ETCD_INITIAL_CLUSTER_FILE=secret",
		"ETCD_CFG_CLIENT_CERT_AUTH=true",
		"ETCD_CONF_FILE=secret",

		// Variables that conflict with another setting.
		"ETCD_DATA_DIR=secret --data-dir=other",
		"ETCD_DATA_DIR=secret RAFTSMAN_DATA_DIR=other",
		"ETCD_AUTO_TLS=true --auto-tls=false",
	} {
		name, _, _ := strings.Cut(settings, "=")
		got := fmt.Sprint(configure(settings).err)
		if !strings.Contains(got, name) || strings.Contains(got, "secret") {
			t.Errorf("%s: got %q, want an error that names %s and hides the value", settings, got, name)
		}
	}
}

func TestForceNewClusterSetting(t *testing.T) {
	t.Chdir(t.TempDir())
	nodetest.WriteFile(t, "f", []byte("force-new-cluster: true"))

	for settings, want := range map[string]bool{
		"-force-new-cluster":           true,
		"ETCD_FORCE_NEW_CLUSTER=true":  true,
		"--config-file=f":              true,
		"ETCD_FORCE_NEW_CLUSTER=false": false,
	} {
		got := configure(settings)
		if got.err != nil || got.cfg.ForceNewCluster != want {
			t.Errorf("%s: ForceNewCluster = %v with error %v, want %v",
				settings, got.cfg.ForceNewCluster, got.err, want)
		}
	}
}

// Adding harmless settings to the base settings must not change the configuration. The warning must mention them, but
// not their values. If warning is empty, there must be none.
func TestIgnoredSettings(t *testing.T) {
	for name, test := range map[string]struct{ base, added, warning string }{
		"tuning flags of etcd": {
			added:   "--snapshot-count 5 --pre-vote",
			warning: "--snapshot-count",
		},
		"a flag that would disable fsync": {
			added:   "--unsafe-no-fsync",
			warning: "still syncs",
		},
		"an experimental flag with one dash": {
			added:   "-experimental-warning-apply-duration 1s",
			warning: "--warning-apply-duration",
		},
		"a value that looks like a flag": {
			base:  "--name=-pre-vote",
			added: "-name -pre-vote",
		},
		"the cluster token": {
			added:   "ETCD_INITIAL_CLUSTER_TOKEN=secret",
			warning: "ETCD_INITIAL_CLUSTER_TOKEN",
		},
		"unsupported features that are turned off": {
			added:   "ETCD_AUTO_TLS=False ETCD_FORCE_NEW_CLUSTER=0 ETCD_START_FROM_SNAPSHOT=no",
			warning: "ETCD_AUTO_TLS",
		},
		"variables that are not etcd flags": {
			added:   "ETCD_VERSION=3.7.3 ETCD_PASSWORD=secret",
			warning: "ETCD_VERSION",
		},
		"Raftsman's own flags with etcd's prefix": {
			added:   "ETCD_INSECURE=true ETCD_ARCHIVE=etcd.tar ETCD_MANAGED=true",
			warning: "ETCD_INSECURE",
		},
		"a variable that would keep the member from running": {
			added:   "RAFTSMAN_CHECK=true",
			warning: "RAFTSMAN_CHECK",
		},
		"a misspelled Raftsman variable": {
			added:   "RAFTSMAN_DATADIR=secret",
			warning: "RAFTSMAN_DATADIR",
		},
		"etcd's variables under the operator": {
			base:    "--managed --name=a",
			added:   "ETCD_NAME=b ETCD_CERT_FILE=secret ETCD_ROOT_PASSWORD=secret",
			warning: "ETCD_CERT_FILE",
		},
		"empty values": {
			added: "ETCD_ROOT_PASSWORD= ETCD_WAL_DIR= RAFTSMAN_UNKNOWN= --discovery=",
		},
		"an empty variable whose flag is set": {
			base:  "--name=a --archive-interval=1m",
			added: "ETCD_NAME= RAFTSMAN_ARCHIVE_INTERVAL=",
		},
		"an empty variable of etcd": {
			added:   "ETCD_TRUSTED_CA_FILE=",
			warning: `"ETCD_TRUSTED_CA_FILE" "advice"="its value is empty`,
		},
		"an empty variable that replaces the image's": {
			base:    "ETCD_DATA_DIR=data",
			added:   "RAFTSMAN_DATA_DIR=",
			warning: "RAFTSMAN_DATA_DIR",
		},
		"an empty variable under the operator": {
			base:    "--managed",
			added:   "RAFTSMAN_ARCHIVE_RECIPIENT=",
			warning: "RAFTSMAN_ARCHIVE_RECIPIENT",
		},
		"variables of Services named etcd": {
			added: "ETCD_SERVICE_HOST=x ETCD_PORT=x ETCD_PORT_2379_TCP=x ETCD_METRICS_SERVICE_PORT_HTTP=1",
		},
		"variables of Services named raftsman": {
			added: "RAFTSMAN_PORT=x RAFTSMAN_SERVICE_HOST=x RAFTSMAN_XYZ_PORT_2379_TCP_ADDR=x",
		},
		"variables for clients": {
			added: "RAFTSMAN_PASSWORD=secret ETCDCTL_CACERT=x",
		},
		"variables that agree with other settings": {
			base:  "--election-timeout=2s RAFTSMAN_NAME=a",
			added: "ETCD_ELECTION_TIMEOUT=2000 ETCD_NAME=a",
		},
	} {
		got := configure(test.base + " " + test.added)
		if got.err != nil {
			t.Errorf("%s: error = %v, want nil", name, got.err)
		}
		if want := configure(test.base).cfg; !reflect.DeepEqual(got.cfg, want) {
			t.Errorf("%s: the configuration has changed:\ngot  %+v\nwant %+v", name, got.cfg, want)
		}

		if !got.warnsAbout(test.warning) {
			t.Errorf("%s: warnings = %q, want %q", name, got.warnings, test.warning)
		}
		if strings.Contains(got.warnings, "secret") {
			t.Errorf("%s: warnings = %q, want them to omit the value", name, got.warnings)
		}
	}
}

// No supported flag may correspond to a variable that Kubernetes sets for a Service.
func TestServicesSetNoFlag(t *testing.T) {
	newFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && serviceVariable.MatchString(etcdVariableOf(f.Name)) {
			t.Errorf("the variable for --%s matches serviceVariable, so a Kubernetes Service could set it", f.Name)
		}
	})
}
