//go:build linux

package machine

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"raftsman.dev/hack/devcluster/internal/programs"
)

// able returns a machine that meets all requirements.
func able() View {
	return View{
		UID:        0,
		Memory:     minMemory,
		Disk:       minDisk,
		LookPath:   func(name string) (string, error) { return "/usr/bin/" + name, nil },
		Cgroups:    func() ([]string, error) { return nil, nil },
		Kernel:     func() error { return nil },
		Filesystem: func() (string, error) { return "nodev\toverlay\n\text4\n", nil },
	}
}

func TestCheck(t *testing.T) {
	if found := Check(able()); len(found) != 0 {
		t.Fatalf("an able machine lacks %v", found)
	}
	for want, spoil := range map[string]func(*View){
		"needs root": func(v *View) { v.UID = 1000 },
		"runc":       func(v *View) { v.LookPath = without("runc") },
		"nft":        func(v *View) { v.LookPath = without("nft") },
		"plugin ptp": func(v *View) { v.LookPath = without("/ptp") },
		"missing: memory, cpu": func(v *View) {
			v.Cgroups = func() ([]string, error) { return []string{"memory", "cpu"}, nil }
		},
		"no control groups": func(v *View) {
			v.Cgroups = func() ([]string, error) { return nil, errors.New("no control groups") }
		},
		"kernel module veth": func(v *View) { v.Kernel = func() error { return errors.New("kernel module veth") } },
		"overlay":            func(v *View) { v.Filesystem = func() (string, error) { return "\text4\n", nil } },
		"of memory":          func(v *View) { v.Memory-- },
		"free in /var/lib":   func(v *View) { v.Disk-- },
	} {
		v := able()
		spoil(&v)
		found := Check(v)
		if len(found) != 1 || !strings.Contains(found[0].What, want) {
			t.Errorf("spoiled by %q, the check finds %v", want, found)
		}
	}
}

func without(name string) func(string) (string, error) {
	return func(asked string) (string, error) {
		if strings.HasSuffix(asked, name) {
			return "", errors.New("not found")
		}
		return "/usr/bin/" + asked, nil
	}
}

// TestPrepareListsEverything: if packages provide only a part of what is missing, none is installed and the error lists
// everything.
func TestPrepareListsEverything(t *testing.T) {
	v := able()
	v.LookPath = func(name string) (string, error) {
		if name == "apt-get" {
			t.Error("apt-get is looked up although packages alone cannot fix this machine")
		}
		return "", errors.New("not found")
	}

	v.Memory = 0
	var out bytes.Buffer
	err := Prepare(t.Context(), v, &out)
	if err == nil {
		t.Fatal("a machine without runc is found able")
	}

	for _, want := range []string{"runc", "Debian package runc", "Debian package nftables", "memory"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error does not name %s: %v", want, err)
		}
	}

	if out.Len() > 0 {
		t.Errorf("the output is %q", out.String())
	}
}

// TestPrepareWithoutAptGet: without apt-get the error still lists every missing package.
func TestPrepareWithoutAptGet(t *testing.T) {
	v := able()
	v.LookPath = func(string) (string, error) { return "", errors.New("not found") }
	err := Prepare(t.Context(), v, &bytes.Buffer{})
	if err == nil || strings.Count(err.Error(), "containernetworking-plugins") != len(needs())-2 {
		t.Errorf("the error is %v", err)
	}
	if packages := packagesOf(Check(v)); len(packages) != 3 {
		t.Errorf("packages %v, want each of three once", packages)
	}
}

// TestQuickstartAnnouncesInstallation runs the quickstart as if it were root, with a go command that fails. So all that
// it prints comes before it can install anything.
func TestQuickstartAnnouncesInstallation(t *testing.T) {
	bin := t.TempDir()
	for name, script := range map[string]string{"id": "echo 0", "go": "exit 1"} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}

	cmd := exec.CommandContext(t.Context(), "../../../scripts/quickstart.sh")
	cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "IMG=localhost/a:1", "CLUSTER=announcement"}
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Fatalf("the quickstart succeeds without Go:\n%s", out)
	}

	wanted := programs.Node()
	for _, n := range needs() {
		wanted = append(wanted, n.pkg)
	}
	for _, name := range wanted {
		if !strings.Contains(string(out), name) {
			t.Errorf("the quickstart does not announce %s:\n%s", name, out)
		}
	}
}
