package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/input/inputtest"
	"raftsman.dev/node/nodetest"
)

// emptyInEtcd lists the flags of a member for which etcd accepts an empty value.
const emptyInEtcd = `data-dir config-file log-level initial-cluster auto-compaction-retention auth-token
	listen-client-urls listen-client-http-urls listen-peer-urls listen-metrics-urls
	advertise-client-urls initial-advertise-peer-urls
	cert-file key-file trusted-ca-file client-crl-file tls-min-version
	peer-cert-file peer-key-file peer-trusted-ca-file peer-cert-allowed-cn peer-cert-allowed-hostname`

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

		for flag := range strings.FieldsSeq(emptyInEtcd) {
			program.MayBeEmpty = append(program.MayBeEmpty, "node --"+flag, "etcd --"+flag)
		}
		for _, cmd := range help.All(newRoot()) {
			cmd.Flags().VisitAll(func(f *pflag.Flag) {
				if _, isVerbatim := f.Annotations["verbatim"]; isVerbatim && f.Hidden { // an unsupported etcd flag
					program.MayBeEmpty = append(program.MayBeEmpty, cmd.Name()+" --"+f.Name)
				}
			})
		}
		t.Run(name, program.Check)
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
