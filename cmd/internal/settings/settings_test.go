package settings

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"github.com/go-logr/logr/funcr"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"raftsman.dev/node"
	"raftsman.dev/node/nodetest"
)

// TestMain clears the variables, so that this machine's settings do not affect the tests.
func TestMain(m *testing.M) {
	UnsetVariables()
	for _, name := range variablesWith(etcdPrefix) {
		_ = os.Unsetenv(name)
	}
	m.Run()
}

// startup is the result of parsing the settings of `raftsman node`, without starting a member.
type startup struct {
	cfg      node.Config
	warnings string
	err      error
}

// warnsAbout reports whether the warnings contain text. If text is empty, it reports whether there are no warnings.
func (s startup) warnsAbout(text string) bool {
	if text == "" {
		return s.warnings == ""
	}
	return strings.Contains(s.warnings, text)
}

// configure parses and validates settings, a space-separated list. Words of the form NAME=value are set as environment
// variables, and all other words are command-line arguments.
func configure(settings string) startup { return configureAs("raftsman", settings) }

// configureAs is configure for a program with the given name.
func configureAs(program, words string) (s startup) {
	var args []string
	for word := range strings.FieldsSeq(words) {
		if name, value, ok := strings.Cut(word, "="); ok && name == strings.ToUpper(name) {
			_ = os.Setenv(name, value)
			defer os.Unsetenv(name)
		} else {
			args = append(args, word)
		}
	}

	cmd := &cobra.Command{Args: cobra.NoArgs}
	settings := Register(cmd, Program{
		Path:            program,
		AsEtcd:          program == "etcd",
		ClientVariables: []string{"RAFTSMAN_PASSWORD"},
	})
	if err := cmd.ParseFlags(WithTwoDashes(cmd.Flags(), args)); err != nil {
		return startup{err: err}
	}
	if err := cmd.ValidateArgs(cmd.Flags().Args()); err != nil {
		return startup{err: err}
	}

	cfg, err := settings.Config()
	if err != nil {
		return startup{err: settings.Explain(err)}
	}
	s.cfg = cfg
	s.cfg.Log = logr.Logger{} // so that two configurations can be compared

	settings.Warn(funcr.New(func(_, line string) { s.warnings += line + "\n" }, funcr.Options{}))
	cfg.Default()
	s.err = settings.Explain(cfg.Validate())
	return s
}

// newFlags returns a member's flags, none of which is set.
func newFlags() *pflag.FlagSet { return Register(&cobra.Command{}, Program{}).env.flags }

// Spaces must not change whether an unsupported etcd flag is ignored or rejected.
func TestUnsupportedEtcdFlagsWithSpaces(t *testing.T) {
	isRejected := func(name, text string) bool {
		flags := newFlags()
		nodetest.NoError(t, flags.Set(name, text))
		return rejectEtcdFlags(flags) != nil
	}
	newFlags().VisitAll(func(f *pflag.Flag) {
		for _, text := range []string{"", "false", "true", "*", "TLS1.3"} {
			if f.Hidden && isRejected(f.Name, " "+text+"\r") != isRejected(f.Name, text) {
				t.Errorf("--%s: spaces change whether %q is harmless", f.Name, text)
			}
		}
	})

	t.Setenv("ETCD_AUTO_TLS", "false\r")
	nodetest.NoError(t, configure("").err)
}

// As in etcd, an empty value must give the same member as a missing flag. It must cause a warning.
func TestEmptyEtcdFlags(t *testing.T) {
	want := configure("")
	for _, name := range emptyInEtcd {
		if !hasWord(sharedFlags, name) {
			t.Errorf("--%s may be empty, but is not an etcd flag", name)
		}
		if name == "auth-token" {
			continue
		}

		got := configure("--" + name + "=")
		if got.err != nil || !reflect.DeepEqual(got.cfg, want.cfg) {
			t.Errorf("--%s=: error = %v, configuration:\n%+v\nwant\n%+v", name, got.err, got.cfg, want.cfg)
		}
		if !got.warnsAbout(`"--` + name + `" "advice"="its value is empty`) {
			t.Errorf("--%s=: warnings = %q, want one about the empty value", name, got.warnings)
		}
	}
}

// An unset value in a template must not turn a protection off.
func TestEmptyVariablesOfOwnFlags(t *testing.T) {
	for _, name := range []string{"RAFTSMAN_ARCHIVE", "RAFTSMAN_ARCHIVE_RECIPIENT", "RAFTSMAN_TLS_DIR"} {
		if err := configure(name + "=").err; !strings.Contains(fmt.Sprint(err), name+" is empty") {
			t.Errorf("%s=: error = %v, want one that calls the variable empty", name, err)
		}
	}
}

// Variables and the configuration file must follow the same rules as the command line.
func TestRulesApplyToAllSourcesOfSettings(t *testing.T) {
	t.Chdir(t.TempDir())
	nodetest.WriteFile(t, "f", []byte("quota-backend-bytes: ' 1GiB'\nauto-compaction-retention: 7d\n"))
	t.Setenv("RAFTSMAN_ARCHIVE_INTERVAL", " 1m\r")

	got := configure("--config-file=f --store-check-interval=1d")
	nodetest.NoError(t, got.err)

	values := []any{got.cfg.QuotaBytes, got.cfg.AutoCompaction.Period, got.cfg.Archive.Interval,
		got.cfg.StoreCheckInterval}
	want := []any{int64(1 << 30), 7 * 24 * time.Hour, time.Minute, 24 * time.Hour}
	if !slices.Equal(values, want) {
		t.Errorf("quota, retention, archive interval and check interval = %v, want %v", values, want)
	}
}

// `raftsman node` rejects plain text on a non-loopback address unless --insecure is set. Under the name etcd, it is
// accepted with a warning.
func TestPlainTextUnderEtcdsName(t *testing.T) {
	for _, settings := range []string{
		"--listen-client-urls=http://192.0.2.1:2379",
		"--listen-peer-urls=http://192.0.2.1:2380 --initial-cluster=default=http://192.0.2.1:2380",
		"--listen-metrics-urls=http://0.0.0.0:2381 --cert-file=c --key-file=k",
	} {
		if err := configure(settings).err; !strings.Contains(fmt.Sprint(err), "--insecure") {
			t.Errorf("raftsman node %s: %v; want the advice to add --insecure", settings, err)
		}

		got := configureAs("etcd", settings)
		if got.err != nil {
			t.Errorf("etcd %s: error = %v, want nil", settings, got.err)
		}
		if ports := got.cfg.ExposedPorts(); len(ports) != 1 {
			t.Errorf("etcd %s: ExposedPorts = %v, want one port", settings, ports)
		}
	}
}

// `raftsman node` rejects these settings and asks for a correction. Under the name etcd they must be accepted, because
// a tool that starts etcd cannot correct them.
func TestSettingsThatEtcdAccepts(t *testing.T) {
	for _, settings := range []string{
		"ETCD_ENABLE_V2=true",
		"--listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://0.0.0.0:2379",
		"--listen-client-urls=http://localhost:0 --advertise-client-urls=http://localhost:0",
		"--listen-peer-urls=http://0.0.0.0:2380",
		"--listen-peer-urls=http://0.0.0.0:2380 --initial-cluster=default=http://0.0.0.0:2380",
		"--initial-cluster=default=http://a:2380 --advertise-client-urls=http://localhost:2379",
	} {
		if configure(settings+" --insecure").err == nil {
			t.Errorf("raftsman node %s succeeded, want an error", settings)
		}

		got := configureAs("etcd", settings)
		if got.err != nil {
			t.Errorf("etcd %s: error = %v, want nil", settings, got.err)
		}
		if len(got.cfg.InitialCluster) != 1 {
			t.Errorf("etcd %s: InitialCluster = %v, want one member", settings, got.cfg.InitialCluster)
		}
	}
}

func TestInvalidHTTPURLsAreRejected(t *testing.T) {
	t.Chdir(t.TempDir())
	const samePort = "--listen-client-urls=http://127.0.0.1:1 --listen-client-http-urls=http://127.0.0.1:1"

	for settings, advice := range map[string]string{
		samePort: "use different ports",
		"--listen-client-http-urls=https://localhost:1": "--listen-client-http-urls has https",
		"--listen-client-http-urls=http://192.0.2.1:1":  "--listen-client-http-urls is not limited to loopback",
	} {
		if err := configure(settings + " --data-dir=d").err; !strings.Contains(fmt.Sprint(err), advice) {
			t.Errorf("%s: %v; want an error with %q", settings, err, advice)
		}
	}
}

// The archive would look healthy in the wrong place, so the member must not start, wherever the setting comes from.
func TestMemberRejectsMistakenArchiveLocation(t *testing.T) {
	for settings, want := range map[string]string{
		"--archive=s3:/bucket/x":                "--archive: the location is a misspelled URL",
		`RAFTSMAN_ARCHIVE="/var/backups"`:       "--archive: the location begins or ends with a quote",
		"RAFTSMAN_ARCHIVE=$HOME/backups":        "--archive: the location contains a variable",
		"--archive=backups":                     "<nil>",
		"--archive=s3://bucket/x?ca=/not/there": "<nil>", // the file may appear later, and clients must not wait for it
	} {
		t.Run(settings, func(t *testing.T) {
			if err := configure(settings).err; !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("error = %v, want %q", err, want)
			}
		})
	}
}
