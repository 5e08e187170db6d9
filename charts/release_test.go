//go:build integration && linux

package charts

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"raftsman.dev/hack/programs"
)

// fakeGo stands in for the go command, so that a release needs no cross build. Only the image builder and the builds
// for this machine really run. Every other command writes its arguments into its output file.
const fakeGo = `#!/bin/sh
case "$GOOS/$GOARCH $*" in
  *" run -C hack/devcluster . image "* | "linux/` + runtime.GOARCH + ` build "*) PATH=${PATH#*:} exec go "$@" ;;
esac
for word; do
  case $previous in -o | -output) echo "$*" > "$word" && chmod +x "$word" ;; esac
  previous=$word
done
`

// makeRelease runs make release in a tree that counts as clean. It returns the output, and the release's directory.
func makeRelease(t *testing.T, options ...string) (out, dir string, err error) {
	t.Helper()
	bin, dist := t.TempDir(), t.TempDir()
	for name, script := range map[string]string{"go": fakeGo, "git": "#!/bin/sh\n"} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"helm", "kubectl"} {
		path, err := programs.Path(t.Context(), name)
		if err == nil {
			err = os.Symlink(path, filepath.Join(bin, name))
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	args := append([]string{"-C", "..", "release", "DIST=" + dist}, options...)
	cmd := exec.CommandContext(t.Context(), "make", args...)
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "MAKEFLAGS=", "REPOSITORY_URL=", "SIGNING_KEY=")
	text, err := cmd.CombinedOutput()
	return string(text), filepath.Join(dist, chartVersion(t)), err
}

func chartVersion(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("raftsman/Chart.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return fields(t, string(text))["version"].(string)
}

const (
	releaseImage = "registry.example:5000/team/raftsman:v9"
	releaseURL   = "https://git.example/team/raftsman"
)

func TestReleaseRequiresRegistryAndURL(t *testing.T) {
	for options, want := range map[string]string{
		"REPOSITORY_URL=" + releaseURL:                          "set IMG=",
		"IMG=localhost/raftsman:1 REPOSITORY_URL=" + releaseURL: "set IMG=",
		"IMG=team/raftsman:1 REPOSITORY_URL=" + releaseURL:      "set IMG=",
		"IMG=registry.example/a REPOSITORY_URL=" + releaseURL:   "set IMG=",
		"IMG=" + releaseImage:                                   "set REPOSITORY_URL=",
		"REPOSITORY_URL=git.example/a IMG=" + releaseImage:      "set REPOSITORY_URL=",
	} {
		if out, _, err := makeRelease(t, strings.Fields(options)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: err %v, want %q in the output:\n%s", options, err, want, out)
		}
	}
}

// TestRelease makes one release for all its subtests, because that takes most of the time.
func TestRelease(t *testing.T) {
	key := filepath.Join(t.TempDir(), "release")
	newShell(t).run(`ssh-keygen -q -t ed25519 -N '' -f "$1"`, key)

	out, dir, err := makeRelease(t, "IMG="+releaseImage, "REPOSITORY_URL="+releaseURL, "SIGNING_KEY="+key)
	if err != nil {
		t.Fatalf("make the release: %v\n%s", err, out)
	}

	t.Run("registry and URL", func(t *testing.T) { checkRegistryAndURL(t, dir) })
	t.Run("files", func(t *testing.T) { checkFiles(t, dir) })
	t.Run("signature", func(t *testing.T) { checkSignature(t, dir, key) })
	t.Run("publish", func(t *testing.T) { checkPublishing(t, dir, key) })
}

// checkRegistryAndURL checks that the files of a release refer to its image and its repository.
func checkRegistryAndURL(t *testing.T, dir string) {
	version := chartVersion(t)
	image := releaseImage + "@" + indexDigest(t, filepath.Join(dir, "raftsman-"+version+".oci.tar"))
	operator := filepath.Join(dir, "raftsman-"+version+".tgz")
	cluster := filepath.Join(dir, "raftcluster-"+version+".tgz")
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"template", operator}, `image: "` + image + `"`},
		{[]string{"template", cluster}, `image: "` + image + `"`},
		{[]string{"template", operator, "--set=image.tag=v10,image.digest="}, `/raftsman:v10"`},
		{[]string{"show", "chart", operator}, "home: " + releaseURL + "\n"},
		{[]string{"show", "chart", cluster}, "home: " + releaseURL + "\n"},
		{
			[]string{"template", operator, "--set=metrics.prometheusRule.enabled=true"},
			"runbook_url: " + releaseURL + "/blob/v" + version + "/docs/guides/runbooks.md#raftsmanunavailable\n",
		},
	} {
		if out, err := helm(t, c.args...); err != nil || !strings.Contains(out, c.want) {
			t.Errorf("helm %v: err %v, want %q in the output:\n%.500s", c.args, err, c.want, out)
		}
	}

	if out, err := helm(t, "template", operator, "--set=image.tag=v10"); !strings.Contains(out, "still pins") {
		t.Errorf("the chart accepts another tag with the digest of the release (%v):\n%.500s", err, out)
	}

	for file, want := range map[string]string{
		"install.yaml":                     "image: " + image + "\n",
		"raft.yaml":                        "uri: " + releaseURL + "/releases/download/v" + version + "/",
		"SHA256SUMS":                       "etcdctl-linux-arm64.cdx.json",
		"raftsman-" + version + ".oci.tar": releaseImage,

		"raftsman-" + version + "-darwin-arm64-development": "./cmd/raftsman",

		"raftsman-etcd-" + version + ".oci.tar": "registry.example:5000/team/raftsman/etcd:" + version,
	} {
		if text, err := os.ReadFile(filepath.Join(dir, file)); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s: err %v, want %q in it", file, err, want)
		}
	}

	for _, program := range []string{"raftsman", "raftsman-operator"} {
		sbom := program + "-" + version + "-linux-arm64.cdx.json"
		if _, err := os.Stat(filepath.Join(dir, sbom)); err != nil {
			t.Errorf("a program of the image has no SBOM: %v", err)
		}
	}
}

// indexDigest returns the digest of the image index in an OCI archive, under which a registry serves it.
func indexDigest(t *testing.T, archive string) string {
	t.Helper()
	text, err := exec.Command("tar", "-xOf", archive, "index.json").Output()
	if err != nil {
		t.Fatal(err)
	}

	var top struct{ Manifests []struct{ Digest string } }
	if err := yaml.Unmarshal(text, &top); err != nil || len(top.Manifests) != 1 {
		t.Fatalf("want one image index in %s: %v", text, err)
	}
	return top.Manifests[0].Digest
}

// job is a job of a workflow.
type job struct {
	Needs []string
	Steps []struct{ Name, Run string }
}

func publishJob(t *testing.T) job {
	t.Helper()
	text, err := os.ReadFile("../.github/workflows/release.yml")
	if err != nil {
		t.Fatal(err)
	}

	var workflow struct{ Jobs map[string]job }
	if err := yaml.Unmarshal(text, &workflow); err != nil {
		t.Fatal(err)
	}
	return workflow.Jobs["publish"]
}

func TestWorkflowPublishesNothingUnchecked(t *testing.T) {
	publish := publishJob(t)
	if !slices.Contains(publish.Needs, "govulncheck") {
		t.Errorf("publishing waits only for %v, and not for govulncheck", publish.Needs)
	}

	first := publish.Steps[1] // after the download
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", first.Run)
	cmd.Env = []string{"SIGNING_KEY="}
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "RELEASE_SIGNING_KEY") {
		t.Errorf("the step %q does not stop a release without a key (%v):\n%s", first.Name, err, out)
	}
}
