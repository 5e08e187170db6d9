package settings

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"raftsman.dev/hack/textforms"
	"raftsman.dev/node/nodetest"
)

func configureFile(t *testing.T, file string) startup {
	nodetest.WriteFile(t, "f", []byte(file))
	return configure("--config-file=f")
}

func TestConfigFileInEveryForm(t *testing.T) {
	t.Chdir(t.TempDir())
	clean := strings.TrimSpace(fileWithTLS)
	want := configureFile(t, clean)

	for form, file := range textforms.Encodings([]byte(clean)) {
		got := configureFile(t, string(file))
		if got.err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\ngot  %+v\nwant %+v", form, got, want)
		}
	}
}

// No part of the file is changed or dropped in silence.
func TestMisleadingConfigFiles(t *testing.T) {
	t.Chdir(t.TempDir())

	for file, want := range map[string]string{
		"name: 01":      "name in f is 01, which YAML reads as 1: write '01', or '1' if",
		"name: 1.10":    "reads as 1.1",
		"name: 0x1f":    "reads as 31",
		"name: no":      "reads as false",
		"Data-Dir: 010": "reads as 8",

		"x: &x 01\nname: *x": "reads as 1",
		"<<: {name: 01}":     "reads as 1",
		"peer-transport-security: {allowed-cn: [a, 007]}": "peer-transport-security.allowed-cn in f is 007",

		"discovery-config:\n\ttoken: t": "does not allow tabs",
		" name: a\ndata-dir: d":         "the same indentation",
		"name: a\n---\ndata-dir: d":     "remove the --- in line 2",
	} {
		if err := configureFile(t, file).err; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("file %q: error = %v, want one that contains %q", file, err, want)
		}
	}

	got := configureFile(t, "name: a\nname: b")
	if got.err != nil || got.cfg.Name != "b" || !got.warnsAbout("the earlier name in f") {
		t.Errorf("a repeated key: got %+v, want the name b and a warning", got)
	}
}

func TestUnambiguousConfigFiles(t *testing.T) {
	t.Chdir(t.TempDir())

	for file, want := range map[string]string{
		"name: '01'":             "01",
		"name: 1":                "1",
		"name: 1.5":              "1.5",
		"name: node01 # comment": "node01",
		"name: 10.0.0.1":         "10.0.0.1",
		"name: 2027-01-05":       "2027-01-05",
		"name: ~":                "default",
		"":                       "default",
		"# only a comment":       "default",
		"---\nname: a\n---\n":    "a",

		"{name: a, proxy: off, enable-pprof: no, auto-compaction-retention: 01, quota-backend-bytes: 8e9}": "a",
	} {
		if got := configureFile(t, file); got.err != nil || got.cfg.Name != want {
			t.Errorf("file %q: name = %q and error = %v, want %q and nil", file, got.cfg.Name, got.err, want)
		}
	}
}

// The error names the key, the line and the type. Only a wrong indentation may be reported as one.
func TestValuesOfTheWrongType(t *testing.T) {
	t.Chdir(t.TempDir())

	for file, want := range map[string]string{
		"data-dir: {name: a}":               "data-dir in f has a mapping in line 1, but must be a single value",
		"name: a\ndata-dir: [d, e]":         "data-dir in f has a list in line 2, but must be a single value",
		"name: {{ host }}":                  "name in f has a mapping in line 1",
		"initial-cluster:\n  a: http://a:1": "has a mapping in line 2, but must be a value or a list of values",
		"initial-cluster:\n- a: http://a:1": "has a mapping in line 2, but must be a value or a list of values",
		"cipher-suites: &x [*x]":            "cipher-suites in f has a list in line 1",
		"peer-transport-security: true":     "has a value in line 1, but must be a section",
		"discovery-config: [a]":             "has a list in line 1, but must be a section",
		"grpc-keepalive-timeout: yes":       "specify a duration",
		"enable-pprof: 5":                   "enable-pprof in f",
		"name: [a":                          "the file is not valid YAML",
		"name: a\n---\n[":                   "the file is not valid YAML",
	} {
		got := fmt.Sprint(configureFile(t, file).err)
		if !strings.Contains(got, want) || strings.Contains(got, "indentation") {
			t.Errorf("file %q: error = %s, want one that contains %q and does not mention indentation", file, got, want)
		}
	}
}

// Each file gives the same member as the flags, whichever features of YAML it uses.
func TestYAMLFeatures(t *testing.T) {
	t.Chdir(t.TempDir())
	const tls = "--cert-file=c --key-file=k"

	for file, flags := range map[string]string{
		"name: &n a\ndata-dir: *n":                        "--name=a --data-dir=a",
		"<<: {name: a, data-dir: d}\nname: b":             "--name=b --data-dir=d",
		"x: &x {y: *x}\nname: a":                          "--name=a",
		"enable-pprof: On\nenable-grpc-gateway: n":        "--enable-pprof --enable-grpc-gateway=false",
		"max-txn-ops: 1_000\nquota-backend-bytes: 8e9":    "--max-txn-ops=1000 --quota-backend-bytes=8GB",
		"max-txn-ops: 9223372036854775807":                "--max-txn-ops=9223372036854775807",
		"grpc-keepalive-timeout: 3e9":                     "--grpc-keepalive-timeout=3s",
		"advertise-client-urls:\n- http://[::1]:1\n- ~\n": "--advertise-client-urls=http://[::1]:1",

		"x: &tls {cert-file: c, key-file: k}\nclient-transport-security: *tls": tls,

		// A repeated section replaces the whole earlier section.
		"client-transport-security: {trusted-ca-file: a}\nclient-transport-security: {cert-file: c, key-file: k}": tls,
	} {
		got, want := configureFile(t, file), configure(flags)
		if got.err != nil || !reflect.DeepEqual(got.cfg, want.cfg) {
			t.Errorf("file %q: error = %v, configuration:\n%+v\nwant\n%+v", file, got.err, got.cfg, want.cfg)
		}
	}
}
