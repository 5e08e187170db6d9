//go:build integration && linux

package charts

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"raftsman.dev/hack/docpage"
	"raftsman.dev/hack/programs"
)

// This file reads the files of a release with other projects' tools. The libraries that wrote the files are no proof,
// because they accept their own mistakes: for example, Go reads a truncated tar archive that GNU tar rejects.

// shell runs scripts in an empty directory, which is also their home.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

// newShell returns a shell that has the given tools on its PATH.
func newShell(t *testing.T, tools ...string) *shell {
	t.Helper()
	path := os.Getenv("PATH")
	for _, name := range tools {
		path = filepath.Dir(toolPath(t, name)) + ":" + path
	}

	dir := t.TempDir()
	s := &shell{t: t, dir: dir}
	s.env = []string{"PATH=" + path, "HOME=" + dir, "XDG_RUNTIME_DIR=" + dir}

	// skopeo copies nothing without a policy for image signatures.
	s.run(`mkdir -p .config/containers
		echo '{"default": [{"type": "insecureAcceptAnything"}]}' > .config/containers/policy.json`)
	return s
}

// toolPath prefers a tool that the machine has to a download.
func toolPath(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		path, err = programs.Path(t.Context(), name)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// run runs a script that must succeed, and returns its standard output.
func (s *shell) run(script string, args ...string) string {
	s.t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(s.t.Context(), "bash", "-e", "-o", "pipefail", "-c", script, "bash")
	cmd.Args = append(cmd.Args, args...)
	cmd.Dir = s.dir
	cmd.Env = s.env
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s\nwith the arguments %q fails with %v:\n%.2000s%s", script, args, err, out, &stderr)
	}
	return string(out)
}

// expect runs a script, which must print a text.
func (s *shell) expect(want, script string, args ...string) {
	s.t.Helper()
	if out := s.run(script, args...); !strings.Contains(out, want) {
		s.t.Errorf("%s prints %.500q, want %q in it", script, out, want)
	}
}

// checkFiles reads every file of a release. It fails for a new kind of file until that has a reader.
func checkFiles(t *testing.T, dir string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}

	for _, entry := range entries {
		t.Run(entry.Name(), func(t *testing.T) { checkFile(t, filepath.Join(dir, entry.Name())) })
	}
}

func checkFile(t *testing.T, file string) {
	s := newShell(t, "helm", "skopeo")
	dir, name := filepath.Split(file)
	version := chartVersion(t)
	isNative := strings.Contains(name, "-linux-"+runtime.GOARCH)
	is := func(pattern string) bool {
		matches, _ := filepath.Match(pattern, name) // the patterns are valid
		return matches
	}

	if !is("SHA256SUMS*") {
		s.run(`cd "$1" && sha256sum "$2" | grep -xFf - SHA256SUMS`, dir, name)
	}

	switch {
	case is("SHA256SUMS*"):
		s.run(`cd "$1" && sha256sum --check --strict SHA256SUMS`, dir) // checkSignature reads the signature
	case is("*.oci.tar"):
		s.run(`tar --list --file "$1"`, file)
		s.unpackImage("oci-archive:"+file, "amd64")
		s.unpackImage("oci-archive:"+file, "arm64")
	case is("*.tgz"):
		s.run(`tar --list --gzip --file "$1" && helm lint --strict "$1"`, file)
	case is("kubectl-raft-*.tar.gz"):
		s.run(`tar --extract --gzip --file "$1" && test -s LICENSE && test -x kubectl-raft*`, file)
		if isNative {
			s.expect(version, "./kubectl-raft --version")
		}
	case is("install.yaml"):
		s = newShell(t, "kubectl")
		s.expect("kind: Deployment",
			`cp "$1" . && echo 'resources: [install.yaml]' > kustomization.yaml && kubectl kustomize .`, file)
	case is("raft.yaml"):
		checkKrewManifest(s, file)
	case is("*.cdx.json"), is("raftsman-*-darwin-*"), is("raftsman-*-linux-*") && !isNative:
		t.Log("only the checksum is checked, because fakeGo has written this file")
	case is("raftsman-*-linux-*"):
		s.expect(version, `"$1" --version`, file)
	default:
		t.Error("no tool reads this file: add it to checkFile")
	}
}

// unpackImage copies an image with skopeo, which verifies the digests, and extracts its layers with GNU tar. It returns
// the root directory of the image.
func (s *shell) unpackImage(source, arch string) string {
	s.t.Helper()
	dir := s.t.TempDir()
	s.run(`skopeo --override-arch "$2" copy --quiet "$1" "dir:$3/image"
		mkdir "$3/root"
		for digest in $(skopeo inspect --format '{{range .Layers}}{{.}} {{end}}' "dir:$3/image"); do
			tar --extract --gzip --directory "$3/root" --file "$3/image/${digest#sha256:}"
		done
		test -s "$3/root/usr/share/doc/raftsman/LICENSE"`, source, arch, dir)
	return filepath.Join(dir, "root")
}

// checkKrewManifest checks what krew checks at an installation: each archive has its checksum, and has the program.
func checkKrewManifest(s *shell, file string) {
	var manifest struct {
		Spec struct {
			Platforms []struct{ URI, SHA256, Bin string }
		}
	}
	if err := yaml.Unmarshal([]byte(s.run(`cat "$1"`, file)), &manifest); err != nil {
		s.t.Fatal(err)
	}
	if len(manifest.Spec.Platforms) == 0 {
		s.t.Error("the manifest has no platforms")
	}

	for _, p := range manifest.Spec.Platforms {
		archive := filepath.Join(filepath.Dir(file), filepath.Base(p.URI))
		s.run(`echo "$2  $1" | sha256sum --check --strict && tar --list --file "$1" "$3"`, archive, p.SHA256, p.Bin)
	}
}

// checkSignature follows the instructions of SECURITY.md.
func checkSignature(t *testing.T, dir, key string) {
	blocks, err := docpage.Blocks("../SECURITY.md")
	if err != nil {
		t.Fatal(err)
	}

	s := newShell(t)
	s.run(`ln -s "$1"/* . && cp "$2.pub" release.pub`, dir, key)
	for _, block := range blocks {
		if strings.Contains(block.Text, "ssh-keygen") {
			s.expect(`Good "file" signature for raftsman`, block.Text)
			return
		}
	}
	t.Error("SECURITY.md has no commands that verify the signature")
}
