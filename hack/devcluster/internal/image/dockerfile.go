package image

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerfile/shell"
)

// Stage is the final stage of a Dockerfile. Spec turns it into an image, with a local file for each file of an earlier
// stage.
type Stage struct {
	v1.Config
	context []File // from the build context; Source is relative to it
	built   []File // from earlier stages; Source is the path in that stage

	directories []Directory
	links       []Link
	earlier     []instructions.Stage
}

// ReadDockerfile is ParseDockerfile for a file.
func ReadDockerfile(file, target string) (*Stage, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	s, err := ParseDockerfile(f, target)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return s, nil
}

// ParseDockerfile reads the final stage of a Dockerfile, which must be FROM scratch. Of the earlier stages it reads
// only the directories and links that the final stage copies. An unsupported instruction in the final stage is an
// error, because the image would differ from the one that the Dockerfile describes.
//
// A target that is not empty selects the final stage by its name, as in docker build. An unknown target is an error.
func ParseDockerfile(r io.Reader, target string) (*Stage, error) {
	file, err := parser.Parse(r)
	if at, ok := errors.AsType[*parser.LocationError](err); ok {
		return nil, fmt.Errorf("line %d: %w", at.Locations[0][0].Start.Line, err)
	}
	if err != nil {
		return nil, err
	}

	stages, _, err := instructions.Parse(file.AST, nil)
	if err != nil {
		return nil, err
	}

	if target != "" {
		at, ok := instructions.HasStage(stages, target)
		if !ok {
			return nil, fmt.Errorf("no stage has the name %s", target)
		}
		stages = stages[:at+1]
	}

	last, err := instructions.CurrentStage(stages)
	if err != nil {
		return nil, err
	}
	if last.BaseName != "scratch" {
		return nil, fmt.Errorf(
			"line %d: the final stage is FROM %s: only FROM scratch is supported, because there is no registry",
			last.Location[0].Start.Line, last.BaseName)
	}

	s := &Stage{
		Config:  v1.Config{ExposedPorts: map[string]struct{}{}, Labels: map[string]string{}},
		earlier: stages[:len(stages)-1],
	}
	words := shell.NewLex(file.EscapeToken)
	for _, c := range last.Commands {
		if err := s.take(c, words); err != nil {
			return nil, fmt.Errorf("line %d: %s: %w", c.Location()[0].Start.Line, strings.ToUpper(c.Name()), err)
		}
	}

	return s, nil
}

// take applies one instruction of the final stage. words removes the quotes in its arguments.
func (s *Stage) take(command instructions.Command, words *shell.Lex) error {
	if strings.Contains(fmt.Sprint(command), "$") {
		return errors.New("variables are not supported in the final stage")
	}

	if c, ok := command.(instructions.SupportsSingleWordExpansion); ok {
		err := c.Expand(func(word string) (string, error) {
			plain, _, err := words.ProcessWord(word, shell.EnvsFromSlice(nil))
			return plain, err
		})
		if err != nil {
			return err
		}
	}

	var err error
	switch c := command.(type) {
	case *instructions.CopyCommand:
		err = s.takeCopy(c)
	case *instructions.UserCommand:
		if strings.Contains(c.User, " ") {
			return fmt.Errorf("%q must be a single word", c.User)
		}
		s.User = c.User
	case *instructions.WorkdirCommand:
		s.WorkingDir = s.absolute(c.Path)
	case *instructions.ExposeCommand:
		err = s.takePorts(c.Ports)
	case *instructions.EntrypointCommand:
		s.Entrypoint, err = withoutShell(c.ShellDependantCmdLine)
	case *instructions.CmdCommand:
		s.Cmd, err = withoutShell(c.ShellDependantCmdLine)
	case *instructions.EnvCommand:
		for _, e := range c.Env {
			s.Env = append(s.Env, e.String())
		}
	case *instructions.LabelCommand:
		for _, l := range c.Labels {
			s.Labels[l.Key] = l.Value
		}
	default:
		err = errors.New("unsupported instruction")
	}

	return err
}

// absolute returns a path of the image as an absolute path.
func (s *Stage) absolute(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join("/", s.WorkingDir, name)
}

// withoutShell returns a command in JSON form. The shell form cannot work, because a scratch image has no shell.
func withoutShell(c instructions.ShellDependantCmdLine) ([]string, error) {
	if c.PrependShell || len(c.CmdLine) == 0 {
		return nil, fmt.Errorf(`%q needs a shell, which is not in the image: write it as ["program", "argument"]`,
			c.CmdLine)
	}
	return c.CmdLine, nil
}

func (s *Stage) takeCopy(c *instructions.CopyCommand) error {
	if len(c.SourceContents) > 0 {
		return errors.New("here-documents are not supported")
	}
	if c.Chown != "" || c.Chmod != "" || c.Link || c.Parents || len(c.ExcludePatterns) > 0 {
		return errors.New("of its flags only --from is supported")
	}

	directory := strings.HasSuffix(c.DestPath, "/") || c.DestPath == "."
	if len(c.SourcePaths) > 1 && !directory {
		return fmt.Errorf("several sources need a directory as destination: write %s/", c.DestPath)
	}

	for _, source := range c.SourcePaths {
		if c.From != "" && strings.HasSuffix(source, "/") {
			if err := s.takeDirectories(c.From, source, s.absolute(c.DestPath)); err != nil {
				return err
			}
			continue
		}

		f := File{Path: s.absolute(c.DestPath), Source: source}
		if directory {
			f.Path = path.Join(f.Path, path.Base(source))
		}
		if c.From != "" {
			s.built = append(s.built, f)
		} else if filepath.IsLocal(strings.TrimPrefix(source, "/")) {
			s.context = append(s.context, f)
		} else {
			return fmt.Errorf("%s is outside of the build context", source)
		}
	}

	return nil
}

// takeDirectories copies the directories and links that the stage from creates below source. No command can run here,
// so every RUN that mentions source must have one of two forms, which state all that a directory or a link has:
//
//	RUN install -d -m 1777 -o 0 -g 0 /out/dirs/tmp
//	RUN ln -s tmp /out/dirs/temp
//	COPY --from=build /out/dirs/ /                     gives /tmp, owned by root, with the mode 1777, and a link to it
func (s *Stage) takeDirectories(from, source, destination string) error {
	at, ok := instructions.HasStage(s.earlier, from)
	if !ok {
		return fmt.Errorf("no earlier stage has the name %s", from)
	}

	before := len(s.directories)
	for _, command := range s.earlier[at].Commands {
		run, ok := command.(*instructions.RunCommand)
		if !ok || !strings.Contains(run.String(), path.Clean(source)) {
			continue
		}

		var link Link
		_, err := fmt.Sscanf(run.String()+"\n", "RUN ln -s %s %s\n", &link.Target, &link.Path)
		if name, below := strings.CutPrefix(link.Path, source); err == nil && below {
			link.Path = path.Join(destination, name)
			s.links = append(s.links, link)
			continue
		}

		var d Directory
		_, err = fmt.Sscanf(run.String()+"\n", "RUN install -d -m %o -o %d -g %d %s\n",
			&d.Mode, &d.UID, &d.GID, &d.Path)
		name, below := strings.CutPrefix(d.Path, source)
		if err != nil || !below {
			return fmt.Errorf("%q is not supported: write RUN install -d -m MODE -o UID -g GID %sNAME, "+
				"or RUN ln -s TARGET %[2]sNAME", run, source)
		}

		d.Path = path.Join(destination, name)
		s.directories = append(s.directories, d)
	}

	if len(s.directories) == before {
		return fmt.Errorf("stage %s creates no directory in %s", from, source)
	}
	return nil
}

func (s *Stage) takePorts(ports []string) error {
	for _, word := range ports {
		port, protocol, ok := strings.Cut(word, "/")
		if !ok {
			protocol = "tcp"
		}
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return fmt.Errorf("%q is not a port", word)
		}
		if !slices.Contains([]string{"tcp", "udp", "sctp"}, protocol) {
			return fmt.Errorf("%q is not a protocol", protocol)
		}
		s.ExposedPorts[port+"/"+protocol] = struct{}{}
	}
	return nil
}

// Spec returns the image that the stage describes. Files of the build context are read from dir. binaries are the files
// of earlier stages: each is FILE, or SOURCE=FILE if the stage copies several.
func (s *Stage) Spec(dir string, binaries []string) (Spec, error) {
	given, err := s.match(binaries)
	if err != nil {
		return Spec{}, err
	}

	spec := Spec{Config: s.Config, Directories: s.directories, Links: s.links}
	for _, f := range s.context {
		spec.Files = append(spec.Files, File{Path: f.Path, Source: filepath.Join(dir, f.Source)})
	}

	for _, f := range s.built {
		spec.Files = append(spec.Files, File{Path: f.Path, Source: given[f.Source]})
	}
	return spec, nil
}

// match returns the local file for each file that the stage copies from earlier stages. Each needs exactly one.
func (s *Stage) match(binaries []string) (map[string]string, error) {
	var wanted []string
	for _, f := range s.built {
		wanted = append(wanted, f.Source)
	}

	slices.Sort(wanted)
	wanted = slices.Compact(wanted)
	given := map[string]string{}
	for _, b := range binaries {
		source, file, ok := strings.Cut(b, "=")
		if !ok && len(wanted) == 1 {
			source = wanted[0]
			file = b
			ok = true
		}
		if !ok {
			return nil, fmt.Errorf(
				"--binary %s: the final stage copies %v from earlier stages: name one with SOURCE=FILE", b, wanted)
		}

		if !slices.Contains(wanted, source) || given[source] != "" {
			return nil, fmt.Errorf("--binary %s: SOURCE must be one of the files that the final stage copies from "+
				"earlier stages, and given once: %v", b, wanted)
		}

		given[source] = file
	}

	for _, w := range wanted {
		if given[w] == "" {
			return nil, fmt.Errorf(
				"the final stage copies %s from an earlier stage: give the file with --binary %s=FILE", w, w)
		}
	}

	return given, nil
}
