package programs

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func sourceDir(t *testing.T) string {
	t.Helper()
	dir, err := findSource()
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestNeed builds the smallest program into an empty cache and checks that the second call does not build it again.
func TestNeed(t *testing.T) {
	var out bytes.Buffer
	s := Cache{Dir: filepath.Join(t.TempDir(), "cache"), Source: sourceDir(t), Out: &out}
	if err := s.Need(t.Context(), "pause"); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "built from source") || !strings.Contains(out.String(), "pause is ready") {
		t.Errorf("the output is %q", out.String())
	}

	path, err := s.Path("pause")
	if err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(t.TempDir(), "written")
	if text, err := exec.Command(path, "write", file).CombinedOutput(); err != nil {
		t.Errorf("the program does not run: %v: %s", err, text)
	}
	if data, err := os.ReadFile(file); err != nil || string(data) != "written\n" {
		t.Errorf("it wrote %q, %v", data, err)
	}

	out.Reset()
	if tool, err := s.Provide(t.Context(), "pause"); err != nil || tool[0] != path || out.Len() > 0 {
		t.Errorf("the second call returns %s, %v and prints %q", tool, err, out.String())
	}

	left, err := filepath.Glob(filepath.Join(s.Dir, "locks", "pause", "*"))
	if err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// TestFailedBuild: after a compile error the program still counts as missing.
func TestFailedBuild(t *testing.T) {
	s := Cache{Dir: t.TempDir(), Source: t.TempDir(), Out: &bytes.Buffer{}}
	for name, text := range map[string]string{
		"go.mod":        "module x\n\ngo 1.26.0\n",
		"go.sum":        "",
		"pause/main.go": "package main\n\nfunc main() { nonsense }\n",
	} {
		path := filepath.Join(s.Source, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	before, err := s.Path("pause")
	if err != nil {
		t.Fatal(err)
	}

	err = s.Need(t.Context(), "pause")
	if err == nil || !strings.Contains(err.Error(), "build pause") || !strings.Contains(err.Error(), "nonsense") {
		t.Errorf("the error is %v", err)
	}
	if missing, err := s.missing([]string{"pause"}); err != nil || len(missing) != 1 {
		t.Errorf("missing %v, %v; want pause", missing, err)
	}

	err = os.WriteFile(filepath.Join(s.Source, "pause/main.go"), []byte("package main\n\nfunc main() {}\n"), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	if after, err := s.Path("pause"); err != nil || after == before {
		t.Errorf("another source has the same path %s, %v", after, err)
	}
}

// TestCatalogueFitsTheModule compares the release that is built from source with the go.mod of Kubernetes.
func TestCatalogueFitsTheModule(t *testing.T) {
	release, err := Installers{}.Release("")
	if err != nil {
		t.Fatal(err)
	}
	mod, err := os.ReadFile(filepath.Join(sourceDir(t), "kube", "go.mod"))
	if err != nil {
		t.Fatal(err)
	}

	if !strings.Contains(string(mod), "k8s.io/kubernetes v"+release.String()+"\n") {
		t.Errorf("the module requires another Kubernetes than %s", release)
	}
	for _, part := range []string{"api", "client-go", "kubelet", "kubectl"} {
		want := "k8s.io/" + part + " => k8s.io/" + part + " v0." + strings.TrimPrefix(release.String(), "1.")
		if !strings.Contains(string(mod), want+"\n") {
			t.Errorf("go.mod does not contain %s", want)
		}
	}

	for _, name := range Node() {
		if !slices.Contains(Tools(), name) {
			t.Errorf("program %s is needed and not known", name)
		}
	}
	s := Cache{Dir: t.TempDir(), Source: sourceDir(t), Out: &bytes.Buffer{}}
	if _, err := s.Provide(t.Context(), "nonsense"); err == nil || !strings.Contains(err.Error(), "kube-apiserver") {
		t.Errorf("an unknown tool gives %v", err)
	}
}

// TestProgramsShareDependencies: one different version, even of a small module, makes the first quickstart compile gRPC
// or client-go a second time, which takes minutes.
func TestProgramsShareDependencies(t *testing.T) {
	requirements := func(dir string) map[string]string {
		mod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err != nil {
			t.Fatal(err)
		}
		versions := map[string]string{}
		for _, m := range regexp.MustCompile(`(?m)^\t(\S+) (v\S+)`).FindAllStringSubmatch(string(mod), -1) {
			versions[m[1]] = m[2]
		}
		return versions
	}
	raftsman := requirements(filepath.Join(sourceDir(t), "..", "..", ".."))
	programs := requirements(sourceDir(t))

	if programs["k8s.io/client-go"] == "" || raftsman["k8s.io/client-go"] == "" {
		t.Fatal("client-go is not among the requirements: this test checks nothing")
	}
	for module, version := range programs {
		if want := raftsman[module]; want != "" && want != version {
			t.Errorf("Raftsman requires %[1]s@%[2]s, but hack/devcluster/programs %[1]s@%[3]s: "+
				"run go get with the newer version in the other module", module, want, version)
		}
	}
}

func TestRelease(t *testing.T) {
	for _, c := range []struct {
		version    string
		micromamba bool
		want       string
	}{
		{"", true, "1.34.3"},
		{"", false, "1.37.2"},
		{"1.30", true, "1.30.3"},
		{"v1.30.3", true, "1.30.3"},
		{"1.37", true, "1.37.2"},
	} {
		got, err := Installers{Micromamba: c.micromamba}.Release(c.version)
		if err != nil || got.String() != c.want {
			t.Errorf("%+v: got %s, %v", c, got, err)
		}
	}

	for _, version := range []string{"1.3", "1.29", "1.35", "1.30.1", "latest"} {
		_, err := Installers{Micromamba: true}.Release(version)
		if err == nil || !strings.Contains(err.Error(), "1.30, 1.31") || !strings.Contains(err.Error(), "1.37") {
			t.Errorf("the error for %s does not list the choices: %v", version, err)
		}
	}
}

// TestAnnounce checks the source of each program on different machines, and that long builds are announced.
func TestAnnounce(t *testing.T) {
	both := Installers{Micromamba: true, Apt: true}
	for _, c := range []struct {
		installers Installers
		version    string
		want       string // pattern
	}{
		{both, "", `kubernetes-1.34.3 +prebuilt, from conda-forge\n.*Debian package containerd\n +helm +prebuilt`},
		{both, "1.37", `kubernetes-1.37.2 +built .* 10 minutes.*\n +containerd +built .*\n +helm +prebuilt`},
		{Installers{Micromamba: true}, "1.30", `kubernetes-1.30.3 +prebuilt.*\n +containerd +built`},
		{Installers{Apt: true}, "", `kubernetes-1.37.2 +built.*\n +containerd +built.*\n +helm +built.*\n.*micromamba`},
		{Installers{Apt: true}, "1.30", `^cannot download Kubernetes 1.30.3, because micromamba is not on PATH.*1.37`},
	} {
		var out bytes.Buffer
		cache, err := Cache{Dir: t.TempDir(), Source: sourceDir(t), Installers: c.installers, Out: &out}.For(c.version)
		if err != nil {
			t.Fatal(err)
		}

		if err := cache.Announce("kubelet", "kubectl", "ctr", "helm"); err != nil {
			out.WriteString(err.Error())
		}
		if !regexp.MustCompile(c.want).MatchString(out.String()) {
			t.Errorf("%+v: got\n%s", c, out.String())
		}
	}
}

// TestFailedDownload: the error has the output of the installer and a remedy, and nothing stays in the cache.
func TestFailedDownload(t *testing.T) {
	bin := t.TempDir()
	script := "#!/bin/sh\necho no such package\nexit 1\n"
	if err := os.WriteFile(filepath.Join(bin, "micromamba"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)
	cache, err := Cache{Dir: t.TempDir(), Installers: Installers{Micromamba: true}, Out: &bytes.Buffer{}}.For("")
	if err != nil {
		t.Fatal(err)
	}

	err = cache.Need(t.Context(), "kubectl")
	if err == nil || !strings.Contains(err.Error(), "no such package") || !strings.Contains(err.Error(), "1.37") {
		t.Errorf("the error is %v", err)
	}
	if missing, err := cache.missing([]string{"kubectl"}); err != nil || len(missing) != 1 {
		t.Errorf("missing %v, %v; want Kubernetes", missing, err)
	}
	if _, err := os.Stat(cache.workDir(cache.kubernetes())); err == nil {
		t.Error("the work directory is left behind")
	}
}

// TestLongBuildBlocksOnlyItself: while one process builds Kubernetes, another can obtain other programs.
func TestLongBuildBlocksOnlyItself(t *testing.T) {
	cache := Cache{Dir: t.TempDir(), Source: sourceDir(t), Out: &bytes.Buffer{}}
	unlock, err := cache.lock(cache.kubernetes())
	if err != nil {
		t.Fatal(err)
	}
	defer unlock()

	if err := cache.Need(t.Context(), "pause"); err != nil {
		t.Error(err)
	}
}
