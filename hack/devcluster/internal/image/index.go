package image

import (
	"archive/tar"
	"bytes"
	"debug/elf"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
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

	dir, err := os.MkdirTemp("", "image-layout-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	files, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	// containerd and Docker take the whole name from the first annotation, skopeo the tag from the second.
	names := layout.WithAnnotations(map[string]string{
		"io.containerd.image.name":          ref,
		"org.opencontainers.image.ref.name": tag.TagStr(),
	})
	if err := files.AppendIndex(index, names); err != nil {
		return err
	}

	return writeFile(file, func(w io.Writer) error { return pack(w, os.DirFS(dir)) })
}

// pack writes files as a tar archive. Unlike tar.Writer.AddFS, it omits their owners and times, so that the same files
// give the same bytes.
func pack(w io.Writer, files fs.FS) error {
	archive := tar.NewWriter(w)
	err := fs.WalkDir(files, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		if entry.IsDir() {
			return archive.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: path + "/", Mode: 0o755})
		}

		data, err := fs.ReadFile(files, path)
		if err != nil {
			return err
		}
		header := &tar.Header{Typeflag: tar.TypeReg, Name: path, Mode: 0o644, Size: int64(len(data))}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		_, err = archive.Write(data)
		return err
	})
	if err != nil {
		return err
	}
	return archive.Close()
}
