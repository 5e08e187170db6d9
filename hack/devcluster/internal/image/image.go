// Package image makes container images without a container engine: from a list of files, or from the final stage of a
// Dockerfile. Files of earlier stages must already be built. Write writes the image for this machine, WriteIndex those
// for several architectures.
//
// BuildKit's packages parse the Dockerfile. The few instructions of a final stage FROM scratch are applied here,
// because BuildKit applies them only in its daemon. go-containerregistry writes the manifests and the image layout.
// Its helpers for layers cannot set modes, owners or links, so the layer is written with archive/tar.
package image

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// Spec describes the content of an image and how it runs.
type Spec struct {
	Files       []File
	Directories []Directory
	Links       []Link
	v1.Config
}

// Directory is a directory of an image with its own mode and owner. All others belong to root, with the mode 0755.
type Directory struct {
	Path     string
	Mode     int64 // as for chmod, with the sticky bit
	UID, GID int
}

// Link is a symbolic link of an image.
type Link struct {
	Path   string
	Target string
}

// File is one file of an image, copied from the local file Source to Path. Its owner is root, its mode the mode of
// Source.
type File struct {
	Path   string
	Source string
}

// Build makes the image for this machine, with all files in one layer. The same input gives the same bytes. It fails if
// a file cannot be read, or two files have the same path.
func (s Spec) Build() (v1.Image, error) {
	layer, err := s.layer()
	if err != nil {
		return nil, err
	}
	// The layer is not compressed, because the archive is unpacked on this machine right away.
	made := static.NewLayer(layer, types.DockerUncompressedLayer)
	return s.assemble(empty.Image, made, runtime.GOARCH)
}

// assemble adds the layer and the configuration to an empty image.
func (s Spec) assemble(base v1.Image, layer v1.Layer, arch string) (v1.Image, error) {
	img, err := mutate.AppendLayers(base, layer)
	if err != nil {
		return nil, err
	}
	file, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}

	file = file.DeepCopy()
	file.OS = "linux"
	file.Architecture = arch
	file.Config = s.Config
	return mutate.ConfigFile(img, file)
}

// layer returns a tar archive with all files, links and directories, and their parents.
func (s Spec) layer() ([]byte, error) {
	var buf bytes.Buffer
	w := tar.NewWriter(&buf)
	dirs := s.directories()
	for _, name := range slices.Sorted(maps.Keys(dirs)) { // a parent sorts before its children
		header := &tar.Header{
			Typeflag: tar.TypeDir,
			Name:     name + "/",
			Mode:     dirs[name].Mode,
			Uid:      dirs[name].UID,
			Gid:      dirs[name].GID,
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
	}

	seen := map[string]bool{}
	for _, link := range s.Links {
		seen[link.Path] = true
		header := &tar.Header{
			Typeflag: tar.TypeSymlink,
			Name:     strings.Trim(link.Path, "/"),
			Linkname: link.Target,
			Mode:     0o777,
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
	}

	for _, f := range s.Files {
		_, isDirectory := dirs[strings.Trim(f.Path, "/")]
		if seen[f.Path] || isDirectory {
			return nil, fmt.Errorf("%s is in the image twice", f.Path)
		}
		seen[f.Path] = true
		if err := add(w, f); err != nil {
			return nil, err
		}
	}

	// Close pads the last file and writes the end of the archive, so the buffer is complete only afterwards.
	if err := w.Close(); err != nil {
		return nil, err
	}
	return buf.Bytes(), nil
}

// directories returns all directories of the image, by their paths without the leading slash.
func (s Spec) directories() map[string]Directory {
	dirs := map[string]Directory{}
	addParents := func(name string) {
		for dir := path.Dir(strings.Trim(name, "/")); dir != "."; dir = path.Dir(dir) {
			if _, ok := dirs[dir]; !ok {
				dirs[dir] = Directory{Path: "/" + dir, Mode: 0o755}
			}
		}
	}

	for _, d := range s.Directories {
		dirs[strings.Trim(d.Path, "/")] = d
		addParents(d.Path)
	}
	for _, f := range s.Files {
		addParents(f.Path)
	}
	for _, link := range s.Links {
		addParents(link.Path)
	}
	return dirs
}

func add(w *tar.Writer, f File) error {
	src, err := os.Open(f.Source)
	if err != nil {
		return err
	}
	defer src.Close()

	info, err := src.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", f.Source)
	}

	header := &tar.Header{
		Typeflag: tar.TypeReg,
		Name:     strings.Trim(f.Path, "/"),
		Mode:     int64(info.Mode().Perm()),
		Size:     info.Size(),
	}

	if err := w.WriteHeader(header); err != nil {
		return err
	}

	_, err = io.Copy(w, src)
	return err
}

// Write writes an image under the name ref to a tar archive that container runtimes can import. It fails if ref is not
// a valid name with a tag, or the file cannot be written.
func Write(file, ref string, img v1.Image) error {
	tag, err := name.NewTag(ref)
	if err != nil {
		return fmt.Errorf("image name: %w", err)
	}
	return writeFile(file, func(w io.Writer) error { return tarball.Write(tag, img, w) })
}

// writeFile writes a temporary file and renames it, so that an archive is never incomplete.
func writeFile(file string, write func(io.Writer) error) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	part, err := os.Create(file + ".part")
	if err != nil {
		return err
	}

	if err := errors.Join(write(part), part.Close()); err != nil {
		return fmt.Errorf("write %s: %w", file, errors.Join(err, os.Remove(part.Name())))
	}
	return os.Rename(part.Name(), file)
}
