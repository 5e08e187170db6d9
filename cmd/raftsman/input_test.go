package main

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/input/inputtest"
	"raftsman.dev/node/nodetest"
)

func TestEveryFlagWithEmptyValueAndSpaces(t *testing.T) {
	for name, newRoot := range map[string]func() *cobra.Command{
		"raftsman": newRootCommand,
		"etcd":     func() *cobra.Command { return newEtcdCommand("etcd") },
	} {
		program := inputtest.Program{
			NewRoot: newRoot,
			Samples: map[string]string{
				"ID":              "00000000000000ab",
				"URL":             "http://a:1",
				"URLs":            "http://a:1",
				"output":          "json",
				"cluster-version": "0.2",
				"managed":         "false", // true would let later flags be empty
			},
			Verbatim: []string{
				"usage --prefix", "usage --separator",
				"revert --prefix", "revert --exact-key", "revert --exclude-prefix", "revert --exclude-key",
				"revert --show-value",
				"etcd --name", "node --name", "restore --name", "migrate --name", "import --name",
			},
		}

		for _, flag := range emptyInEtcd {
			program.MayBeEmpty = append(program.MayBeEmpty, "node --"+flag, "etcd --"+flag)
		}
		for _, cmd := range help.All(newRoot()) {
			cmd.Flags().VisitAll(func(f *pflag.Flag) {
				if _, isUnsupported := f.Value.(*etcdValue); isUnsupported {
					program.Verbatim = append(program.Verbatim, cmd.Name()+" --"+f.Name)
				}
			})
		}
		t.Run(name, program.Check)
	}
}

// Spaces must not change whether an unsupported etcd flag is ignored or rejected.
func TestUnsupportedEtcdFlagsWithSpaces(t *testing.T) {
	newNodeCommand().Flags().VisitAll(func(f *pflag.Flag) {
		value, isUnsupported := f.Value.(*etcdValue)
		for _, text := range []string{"", "false", "true", "*", "TLS1.3"} {
			if isUnsupported && value.harmless(" "+text+"\r") != value.harmless(text) {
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

// An unset variable must not restore the latest state. The operator of every release passes empty values, though.
func TestRestoreWithUnsetState(t *testing.T) {
	unset := []string{"--from-cluster=", "--branch=", "--backup=", "--file=", "--time=", "--revision=0"}
	for _, flag := range unset {
		name, _, _ := strings.Cut(flag, "=")
		_, err := runImport(t, "restore", "--from", t.TempDir(), "--or-empty", flag)
		if !strings.Contains(fmt.Sprint(err), name) {
			t.Errorf("%s: error = %v, want one that names the flag", flag, err)
		}
	}

	managed := []string{"restore", "--managed", "--cluster-id=00000000000000ab", "--from", t.TempDir(), "--or-empty"}
	if _, err := runImport(t, append(managed, unset...)...); err != nil {
		t.Errorf("with the operator's flags: error = %v, want nil", err)
	}
}

// The program must accept the arguments of the Jobs that the operator creates.
func TestArgumentsOfJobs(t *testing.T) {
	manifests, err := os.ReadFile("../../controllers/resource/testdata/jobs.golden.yaml")
	nodetest.NoError(t, err)

	jobs := strings.Split(string(manifests), "- args:\n")[1:]
	if len(jobs) == 0 {
		t.Fatal("found no Job")
	}
	for _, job := range jobs {
		var args []string
		for line := range strings.Lines(job) {
			arg, isArg := strings.CutPrefix(strings.TrimSpace(line), "- ")
			if !isArg {
				break
			}
			args = append(args, arg)
		}

		cmd, flags, err := newRootCommand().Find(args)
		nodetest.NoError(t, err)
		if err := cmd.ParseFlags(flags); err != nil {
			t.Errorf("%v: error = %v, want nil", args, err)
		}
	}
}

func TestRestoreAcceptsTimeFromDate(t *testing.T) {
	for text, wantRejected := range map[string]bool{"2027-01-05 09:00:00+00:00": false, "2027-01-05 09:00:00": true} {
		_, err := runImport(t, "restore", "--from", t.TempDir(), "--time", text)
		if strings.Contains(fmt.Sprint(err), "include a time zone") != wantRejected {
			t.Errorf("--time %q: error = %v, want the time to be rejected: %t", text, err, wantRejected)
		}
	}
}
