package main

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

		" name: a\ndata-dir: d":     "the same indentation",
		"name: a\n---\ndata-dir: d": "remove the --- in line 2",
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
