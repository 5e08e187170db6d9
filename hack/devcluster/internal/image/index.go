package image

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/partial"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// machines maps the supported architectures to the machine in the header of their programs.
var machines = map[string]elf.Machine{
	"amd64": elf.EM_X86_64,
	"arm64": elf.EM_AARCH64,
}

// BuildIndex makes an OCI image index with one image for Linux on each architecture in specs. The same input gives the
// same digests. It fails if an architecture is not supported, a file cannot be read, or a program is for another
// architecture than its image.
func BuildIndex(specs map[string]Spec) (v1.ImageIndex, error) {
	index := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	for _, arch := range slices.Sorted(maps.Keys(specs)) {
		img, err := specs[arch].buildOCI(arch)
		if err != nil {
			return nil, fmt.Errorf("image for %s: %w", arch, err)
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add:        plainImage{img},
			Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: arch}},
		})
	}
	return index, nil
}

// plainImage keeps the library from giving an image an artifact type in the index. With that field, skopeo cannot copy
// the index without changing its digest.
type plainImage struct{ v1.Image }

func (plainImage) ArtifactType() (string, error) { return "", nil }

// buildOCI makes the image with a compressed layer, so that a registry can serve it with the same digests.
func (s Spec) buildOCI(arch string) (v1.Image, error) {
	if err := s.checkPrograms(arch); err != nil {
		return nil, err
	}

	files, err := s.layer()
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}

	base := mutate.MediaType(empty.Image, types.OCIManifestSchema1)
	base = mutate.ConfigMediaType(base, types.OCIConfigJSON)
	return s.assemble(base, layer, arch)
}

// checkPrograms rejects a program for another architecture, which would otherwise fail only on a user's node.
func (s Spec) checkPrograms(arch string) error {
	want, ok := machines[arch]
	if !ok {
		return fmt.Errorf("unsupported architecture: use one of %v", slices.Sorted(maps.Keys(machines)))
	}

	for _, f := range s.Files {
		program, err := elf.Open(f.Source)
		if err != nil {
			continue // not a program; layer reports a file that cannot be read
		}
		program.Close()
		if program.Machine != want {
			return fmt.Errorf("%s is a program for %s: build it with GOARCH=%s", f.Source, program.Machine, arch)
		}
	}
	return nil
}

// WriteIndex writes an index under the name ref to a tar archive of an OCI image layout. It fails if ref is not a
// valid name with a tag, or the file cannot be written.
func WriteIndex(file, ref string, index v1.ImageIndex) error {
	tag, err := name.NewTag(ref)
	if err != nil {
		return fmt.Errorf("image name: %w", err)
	}

	entry, err := partial.Descriptor(index)
	if err != nil {
		return err
	}
	// containerd and Docker take the whole name from the first annotation, skopeo the tag from the second.
	entry.Annotations = map[string]string{
		"io.containerd.image.name":          ref,
		"org.opencontainers.image.ref.name": tag.TagStr(),
	}
	top, err := json.Marshal(v1.IndexManifest{
		SchemaVersion: 2,
		MediaType:     types.OCIImageIndex,
		Manifests:     []v1.Descriptor{*entry},
	})
	if err != nil {
		return err
	}

	files := ociLayout{
		"oci-layout": []byte(`{"imageLayoutVersion":"1.0.0"}`),
		"index.json": top,
	}
	if err := files.addIndex(index); err != nil {
		return err
	}
	return writeFile(file, files.pack)
}

// ociLayout holds the files of an OCI image layout by their paths. The library's own package for layouts is not used,
// because it depends on a registry client and on Docker's command line.
type ociLayout map[string][]byte

// addBlob stores the result of read under its digest.
func (l ociLayout) addBlob(read func() ([]byte, error)) error {
	data, err := read()
	if err != nil {
		return err
	}
	l[fmt.Sprintf("blobs/sha256/%x", sha256.Sum256(data))] = data
	return nil
}

func (l ociLayout) addIndex(index v1.ImageIndex) error {
	manifest, err := index.IndexManifest()
	if err != nil {
		return err
	}

	for _, entry := range manifest.Manifests {
		img, err := index.Image(entry.Digest)
		if err != nil {
			return err
		}
		if err := l.addImage(img); err != nil {
			return err
		}
	}

	return l.addBlob(index.RawManifest)
}

func (l ociLayout) addImage(img v1.Image) error {
	layers, err := img.Layers()
	if err != nil {
		return err
	}
	for _, layer := range layers {
		if err := l.addBlob(func() ([]byte, error) { return compressed(layer) }); err != nil {
			return err
		}
	}

	if err := l.addBlob(img.RawConfigFile); err != nil {
		return err
	}
	return l.addBlob(img.RawManifest)
}

func compressed(layer v1.Layer) ([]byte, error) {
	r, err := layer.Compressed()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// pack writes the files as a tar archive. It has no owners and times, so that the same files give the same bytes.
func (l ociLayout) pack(w io.Writer) error {
	archive := tar.NewWriter(w)
	for _, dir := range []string{"blobs/", "blobs/sha256/"} {
		if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: dir, Mode: 0o755}); err != nil {
			return err
		}
	}

	for _, path := range slices.Sorted(maps.Keys(l)) {
		header := &tar.Header{Typeflag: tar.TypeReg, Name: path, Mode: 0o644, Size: int64(len(l[path]))}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(l[path]); err != nil {
			return err
		}
	}
	return archive.Close()
}
