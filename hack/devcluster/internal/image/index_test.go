package image

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"debug/elf"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// program returns the smallest ELF file for a machine.
func program(t *testing.T, machine elf.Machine) string {
	t.Helper()
	header := elf.Header64{Machine: uint16(machine), Version: uint32(elf.EV_CURRENT)}
	copy(header.Ident[:], elf.ELFMAG)
	header.Ident[elf.EI_CLASS] = byte(elf.ELFCLASS64)
	header.Ident[elf.EI_DATA] = byte(elf.ELFDATA2LSB)
	header.Ident[elf.EI_VERSION] = byte(elf.EV_CURRENT)

	data, err := binary.Append(nil, binary.LittleEndian, header)
	check(t, err)
	return string(data)
}

func specWithProgram(t *testing.T, machine elf.Machine) Spec {
	t.Helper()
	source := file(t, t.TempDir(), "program", program(t, machine), 0o755)
	return Spec{
		Files:  []File{{Path: "/program", Source: source}},
		Config: v1.Config{User: "1:2", Entrypoint: []string{"/program"}},
	}
}

// indexArchive writes an index for amd64 and arm64, and returns the bytes of the archive.
func indexArchive(t *testing.T) []byte {
	t.Helper()
	index, err := BuildIndex(map[string]Spec{
		"arm64": specWithProgram(t, elf.EM_AARCH64),
		"amd64": specWithProgram(t, elf.EM_X86_64),
	})
	check(t, err)

	out := filepath.Join(t.TempDir(), "index.tar")
	check(t, WriteIndex(out, "example.org/a:1", index))
	archive, err := os.ReadFile(out)
	check(t, err)
	return archive
}

// untar returns the entries of a tar archive by their names. Go's reader accepts an archive that is cut off after the
// data of its last file, whereas GNU tar rejects it, so untar also checks the end.
func untar(t *testing.T, archive []byte) map[string][]byte {
	t.Helper()
	const block = 512
	if len(archive)%block != 0 || !bytes.HasSuffix(archive, make([]byte, 2*block)) {
		t.Fatalf("the archive of %d bytes does not end with two whole blocks of zeros", len(archive))
	}

	files := map[string][]byte{}
	r := tar.NewReader(bytes.NewReader(archive))
	for {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		check(t, err)
		files[header.Name], err = io.ReadAll(r)
		check(t, err)
	}
}

func digestOf(data []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }

// blob follows a descriptor as a container runtime does: media type, size and digest must match.
func blob(t *testing.T, files map[string][]byte, d v1.Descriptor, want types.MediaType) []byte {
	t.Helper()
	data := files["blobs/sha256/"+d.Digest.Hex]
	if d.MediaType != want || d.Size != int64(len(data)) || d.Digest.String() != digestOf(data) {
		t.Fatalf("%+v leads to %d bytes with the digest %s; want the type %s", d, len(data), digestOf(data), want)
	}
	return data
}

func decode[T any](t *testing.T, data []byte) T {
	t.Helper()
	var v T
	check(t, json.Unmarshal(data, &v))
	return v
}

// TestIndex: the archive has one named index, which leads to the right program on each platform.
func TestIndex(t *testing.T) {
	files := untar(t, indexArchive(t))
	if marker := decode[map[string]string](t, files["oci-layout"]); marker["imageLayoutVersion"] != "1.0.0" {
		t.Errorf("oci-layout is %v", marker)
	}

	top := decode[v1.IndexManifest](t, files["index.json"])
	if len(top.Manifests) != 1 {
		t.Fatalf("the archive has %+v, want one index", top.Manifests)
	}
	names := top.Manifests[0].Annotations
	if names["io.containerd.image.name"] != "example.org/a:1" || names["org.opencontainers.image.ref.name"] != "1" {
		t.Errorf("the index has the names %v", names)
	}

	var platforms []string
	index := decode[v1.IndexManifest](t, blob(t, files, top.Manifests[0], types.OCIImageIndex))
	for _, entry := range index.Manifests {
		platforms = append(platforms, entry.Platform.String())
		checkOCIImage(t, files, entry)
		if entry.ArtifactType != "" {
			t.Errorf("%s: the image is listed as an artifact of type %s", entry.Platform, entry.ArtifactType)
		}
	}
	if want := []string{"linux/amd64", "linux/arm64"}; !slices.Equal(platforms, want) {
		t.Errorf("the index has the platforms %q, want %q", platforms, want)
	}
}

func checkOCIImage(t *testing.T, files map[string][]byte, entry v1.Descriptor) {
	t.Helper()
	platform := entry.Platform
	manifest := decode[v1.Manifest](t, blob(t, files, entry, types.OCIManifestSchema1))
	config := decode[v1.ConfigFile](t, blob(t, files, manifest.Config, types.OCIConfigJSON))
	if !config.Platform().Equals(*platform) || config.Config.User != "1:2" {
		t.Errorf("%s: the configuration is for %s and user %q", platform, config.Platform(), config.Config.User)
	}

	r, err := gzip.NewReader(bytes.NewReader(blob(t, files, manifest.Layers[0], types.OCILayer)))
	check(t, err)
	layer, err := io.ReadAll(r)
	check(t, err)
	if want := config.RootFS.DiffIDs[0].String(); digestOf(layer) != want {
		t.Errorf("%s: the unpacked layer has the digest %s, want %s", platform, digestOf(layer), want)
	}
	if string(untar(t, layer)["program"]) != program(t, machines[platform.Architecture]) {
		t.Errorf("%s: the image contains another program", platform)
	}
}

func TestIndexIsReproducible(t *testing.T) {
	first := indexArchive(t)
	second := indexArchive(t)
	if !bytes.Equal(first, second) {
		t.Error("the same input gives different archives")
	}
}

func TestIndexRejectsWrongArchitecture(t *testing.T) {
	for arch, want := range map[string]string{"arm64": "GOARCH=arm64", "vax": "unsupported architecture"} {
		_, err := BuildIndex(map[string]Spec{arch: specWithProgram(t, elf.EM_X86_64)})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a program for amd64 in an image for %s gives %v, want an error with %q", arch, err, want)
		}
	}
}

// TestSingleImageHasDockerFormat: without an index the archive is one of docker save, which every runtime imports.
func TestSingleImageHasDockerFormat(t *testing.T) {
	img, err := specWithProgram(t, machines[runtime.GOARCH]).Build()
	check(t, err)
	out := filepath.Join(t.TempDir(), "image.tar")
	check(t, Write(out, "example.org/a:1", img))

	archive, err := os.ReadFile(out)
	check(t, err)
	files := untar(t, archive)
	manifest := files["manifest.json"]
	if !bytes.Contains(manifest, []byte(`"RepoTags":["example.org/a:1"]`)) {
		t.Fatalf("manifest.json is %s", manifest)
	}

	layer := files[decode[[]struct{ Layers []string }](t, manifest)[0].Layers[0]]
	if string(untar(t, layer)["program"]) != program(t, machines[runtime.GOARCH]) {
		t.Error("the image contains another program")
	}

	config, err := img.ConfigFile()
	check(t, err)
	if got := config.Platform().String(); got != "linux/"+runtime.GOARCH {
		t.Errorf("the image is for %s", got)
	}
}
