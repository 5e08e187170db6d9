package main

import (
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"raftsman.dev/hack/devcluster/internal/image"
)

// imageOptions are the flags of the image command.
type imageOptions struct {
	dockerfile    string
	target        string
	binaries      []string
	architectures []string
	tag           string
	out           string
}

func newImage() *cobra.Command {
	var o imageOptions
	cmd := &cobra.Command{
		Use:   "image",
		Short: "Make an image archive from a Dockerfile's final stage, without a container engine",
		Long: `Image reads the final stage of a Dockerfile and makes the image that it describes. Files that the stage
copies from an earlier stage are built outside and given with --binary. Files that it copies from the build context are
taken from the directory of the Dockerfile. The final stage must be FROM scratch. An unsupported instruction is an
error. With --target, the named stage counts as the final stage.

A source that ends in a slash stands for directories and symbolic links. The earlier stage must create each of them
with one of the lines
  RUN install -d -m MODE -o UID -g GID PATH
  RUN ln -s TARGET PATH

The archive has the format of docker save, with an image for this machine. With --arch it is an OCI archive with one
image index, and {arch} in --binary stands for each architecture.`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return o.run() },
	}

	f := cmd.Flags()
	f.StringVar(&o.dockerfile, "dockerfile", "", "`path` of the Dockerfile")
	f.StringVar(&o.target, "target", "", "the `stage` to build (default: the last one)")
	f.StringArrayVar(&o.binaries, "binary", nil,
		"a `[SOURCE=]FILE` that an earlier stage would have built; SOURCE is its path in that stage, "+
			"needed only if there are several")
	f.StringSliceVar(&o.architectures, "arch", nil, "`architectures` of an image index, such as amd64,arm64")
	f.StringVar(&o.tag, "tag", "", "`name` and tag of the image")
	f.StringVar(&o.out, "out", "", "the archive `file` to write")
	for _, name := range []string{"dockerfile", "tag", "out"} {
		if err := cmd.MarkFlagRequired(name); err != nil {
			panic(err) // only if the flag does not exist
		}
	}
	return cmd
}

func (o imageOptions) run() error {
	stage, err := image.ReadDockerfile(o.dockerfile, o.target)
	if err != nil {
		return err
	}
	if len(o.architectures) > 0 {
		return o.writeIndex(stage)
	}

	spec, err := stage.Spec(filepath.Dir(o.dockerfile), o.binaries)
	if err != nil {
		return err
	}
	img, err := spec.Build()
	if err != nil {
		return err
	}
	return image.Write(o.out, o.tag, img)
}

func (o imageOptions) writeIndex(stage *image.Stage) error {
	specs := map[string]image.Spec{}
	for _, arch := range o.architectures {
		var binaries []string
		for _, binary := range o.binaries {
			binaries = append(binaries, strings.ReplaceAll(binary, "{arch}", arch))
		}

		spec, err := stage.Spec(filepath.Dir(o.dockerfile), binaries)
		if err != nil {
			return err
		}
		specs[arch] = spec
	}

	index, err := image.BuildIndex(specs)
	if err != nil {
		return err
	}
	return image.WriteIndex(o.out, o.tag, index)
}
