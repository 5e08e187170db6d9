package scenarios

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	reference "github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// stage is the final stage of a Dockerfile. files maps each path in the image to its source.
type stage struct {
	from, user string
	entrypoint []string
	command    []string
	env        []string
	ports      []string
	files      map[string]string
}

// finalStage parses the final stage of a Dockerfile. Unsupported instructions are errors.
func finalStage(text string) (stage, error) {
	var s stage
	for _, line := range strings.Split(text, "\n") {
		words := strings.Fields(line)
		if len(words) == 0 || strings.HasPrefix(words[0], "#") {
			continue
		}

		rest := strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(line), words[0]))
		switch words[0] {
		case "FROM":
			s = stage{from: words[1], files: map[string]string{}}
		case "USER":
			s.user = rest
		case "EXPOSE":
			for _, p := range words[1:] {
				if !strings.Contains(p, "/") {
					p += "/tcp"
				}
				s.ports = append(s.ports, p)
			}
		case "ENTRYPOINT":
			s.entrypoint = nil
			if err := json.Unmarshal([]byte(rest), &s.entrypoint); err != nil {
				return s, fmt.Errorf("%s: %w", line, err)
			}
		case "CMD":
			if err := json.Unmarshal([]byte(rest), &s.command); err != nil {
				return s, fmt.Errorf("%s: %w", line, err)
			}
		case "ENV":
			s.env = append(s.env, words[1:]...)
		case "LABEL": // no effect on a container
		case "COPY":
			paths := slices.DeleteFunc(words[1:], func(word string) bool { return strings.HasPrefix(word, "--from=") })
			if len(paths) != 2 && s.from == "scratch" {
				return s, fmt.Errorf("%s: only COPY [--from=STAGE] SOURCE FILE is supported", line)
			}
			if !strings.HasSuffix(paths[0], "/") { // not the empty directories
				s.files[paths[1]] = paths[0]
			}
		case "WORKDIR", "RUN", "ARG":
			if s.from == "scratch" {
				return s, fmt.Errorf("%s: not supported in a final stage", line)
			}
		default:
			return s, fmt.Errorf("%s: not supported", line)
		}
	}

	slices.Sort(s.ports)
	return s, nil
}

// loadedImage exports the image from the container runtime of a node and compares it with the Dockerfile.
func (s *suite) loadedImage(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(s.repo, "Dockerfile"))
	if err != nil {
		t.Fatal(err)
	}

	want, err := finalStage(string(text))
	if err != nil {
		t.Fatal(err)
	}

	img := s.exportImage(t)
	file, err := img.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}

	got := file.Config
	ports := slices.Sorted(maps.Keys(got.ExposedPorts))
	if got.User != want.user || !slices.Equal(got.Entrypoint, want.entrypoint) || !slices.Equal(ports, want.ports) ||
		!slices.Equal(got.Cmd, want.command) || !slices.Equal(got.Env, want.env) {
		t.Errorf("the loaded image has %+v; the Dockerfile has %+v", got, want)
	}
	if want.user == "" || strings.HasPrefix(want.user, "0") || strings.HasPrefix(want.user, "root") {
		t.Errorf("the image runs as %q: it must not be root", want.user)
	}

	etcdctl, err := s.dev.Run(t.Context(), "tool", "etcdctl")
	if err != nil {
		t.Fatal(err)
	}
	local := map[string]string{
		"/out/raftsman":          filepath.Join(s.dir, "raftsman"),
		"/out/raftsman-operator": filepath.Join(s.dir, "raftsman-operator"),
		"/out/etcdctl":           etcdctl,
		"LICENSE":                filepath.Join(s.repo, "LICENSE"),
	}

	held := contents(t, img)
	for path, source := range want.files {
		data, err := os.ReadFile(local[source])
		if err != nil || held[path] != sha256.Sum256(data) {
			t.Errorf("%s differs from its source %s: %v", path, source, err)
		}
		delete(held, path)
	}

	if len(held) > 0 || len(want.files) != len(local) {
		t.Errorf("besides %v, the image contains %v",
			slices.Collect(maps.Keys(want.files)), slices.Collect(maps.Keys(held)))
	}
}

// nodeImages runs `ctr images` on the kubelet's images of a node, and returns the output.
func (s *suite) nodeImages(t *testing.T, node int, args ...string) string {
	t.Helper()
	ctr, err := s.dev.Run(t.Context(), "tool", "ctr")
	if err != nil {
		t.Fatal(err)
	}

	command := []string{"exec", "--node", strconv.Itoa(node), "--", ctr, "--namespace", "k8s.io", "images"}
	out, err := s.dev.Run(t.Context(), append(command, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// exportImage exports the image from a node's container runtime.
func (s *suite) exportImage(t *testing.T) v1.Image {
	t.Helper()
	archive := filepath.Join(t.TempDir(), "image.tar")
	s.nodeImages(t, 1, "export", archive, s.image)

	tag, err := reference.NewTag(s.image)
	if err != nil {
		t.Fatal(err)
	}

	img, err := tarball.ImageFromPath(archive, &tag)
	if err != nil {
		t.Fatal(err)
	}
	return img
}

// contents returns the regular files of an image with their checksums.
func contents(t *testing.T, img v1.Image) map[string][sha256.Size]byte {
	t.Helper()
	layers, err := img.Layers()
	if err != nil {
		t.Fatal(err)
	}

	held := map[string][sha256.Size]byte{}
	for _, layer := range layers {
		r, err := layer.Uncompressed()
		if err != nil {
			t.Fatal(err)
		}

		in := tar.NewReader(r)
		for {
			header, err := in.Next()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			if header.Typeflag == tar.TypeDir {
				continue
			}

			data, err := io.ReadAll(in)
			if err != nil {
				t.Fatal(err)
			}

			held["/"+strings.Trim(header.Name, "/")] = sha256.Sum256(data)
		}

		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
	}

	return held
}

func TestFinalStage(t *testing.T) {
	s, err := finalStage("FROM a AS build\nRUN x\nFROM scratch\n# c\nCOPY --from=build /out/p /p\nUSER 1:1\nEXPOSE 2 " +
		"1/udp\nENTRYPOINT [\"/p\", \"x\"]\n")
	if err != nil || s.user != "1:1" || s.files["/p"] != "/out/p" ||
		!slices.Equal(s.ports, []string{"1/udp", "2/tcp"}) || !slices.Equal(s.entrypoint, []string{"/p", "x"}) {
		t.Errorf("the final stage is %+v (error %v), want the user, file, ports and entrypoint of the text", s, err)
	}
	for _, bad := range []string{
		"FROM scratch\nVOLUME /x\n", "FROM scratch\nRUN x\n", "FROM scratch\nCOPY a b c\n",
		"FROM scratch\nENTRYPOINT /x\n",
	} {
		if _, err := finalStage(bad); err == nil {
			t.Errorf("%q passes", bad)
		}
	}
}
