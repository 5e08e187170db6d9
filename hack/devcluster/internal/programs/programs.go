// Package programs builds the programs of a development cluster from their Go modules and keeps them in the user's cache
// directory. Each program has its own directory, named after a hash of everything that its build depends on, and is built
// only if that directory is missing.
package programs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"raftsman.dev/hack/devcluster/internal/lock"
)

// Cache is the cache of built programs, together with their source.
type Cache struct {
	Dir    string    // cache directory
	Source string    // directory of the programs module
	Out    io.Writer // receives progress, one line each
}

// Open returns the cache in the user's cache directory. It finds the source of the programs in the repository.
func Open(out io.Writer) (Cache, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return Cache{}, fmt.Errorf("find the cache directory (set HOME or XDG_CACHE_HOME): %w", err)
	}
	source, err := findSource()
	if err != nil {
		return Cache{}, err
	}
	return Cache{Dir: filepath.Join(cache, "raftsman", "devcluster"), Source: source, Out: out}, nil
}

// findSource searches the working directory and its parents, then the directory in which this tool was compiled.
func findSource() (string, error) {
	var tried []string
	if dir, err := os.Getwd(); err == nil {
		for ; ; dir = filepath.Dir(dir) {
			tried = append(tried, filepath.Join(dir, "programs"), filepath.Join(dir, "hack", "devcluster", "programs"))
			if dir == filepath.Dir(dir) {
				break
			}
		}
	}
	if _, file, _, ok := runtime.Caller(0); ok {
		tried = append(tried, filepath.Join(filepath.Dir(file), "..", "..", "programs"))
	}
	for _, dir := range tried {
		data, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && strings.HasPrefix(string(data), "module raftsman.dev/hack/devcluster/programs\n") {
			return filepath.Clean(dir), nil
		}
	}
	return "", errors.New("hack/devcluster/programs not found: run this inside the repository")
}

// find returns a program by its name or by that of one of its links.
func find(name string) (Program, error) {
	all := catalogue()
	i := slices.IndexFunc(all, func(p Program) bool { return p.Name == name || p.Name == "kube" && slices.Contains(links(), name) })
	if i < 0 {
		return Program{}, fmt.Errorf("unknown program %q; choose one of %s", name, strings.Join(Tools(), ", "))
	}
	return all[i], nil
}

// Path returns the path of a program, whether or not it is built.
func (s Cache) Path(name string) (string, error) {
	p, err := find(name)
	if err != nil {
		return "", err
	}
	dir, err := s.dir(p)
	return filepath.Join(dir, name), err
}

// SearchPath returns a PATH with the programs of a node, followed by those of the system, even if the caller's PATH is short.
func (s Cache) SearchPath() (string, error) {
	var dirs []string
	for _, name := range Node() {
		path, err := s.Path(name)
		if err != nil {
			return "", err
		}
		dirs = append(dirs, filepath.Dir(path))
	}
	return strings.Join(dirs, ":") + ":/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", nil
}

// ldflags returns the flags for the linker.
func (p Program) ldflags() string { return "-s -w" + p.Ldflags }

// dir returns the directory of a program. Its name contains a hash of all that the build depends on.
func (s Cache) dir(p Program) (string, error) {
	h := sha256.New()
	fmt.Fprintln(h, runtime.Version(), runtime.GOOS, runtime.GOARCH, p.Package, p.Version, p.ldflags(), []string{p.Name})
	var files []string
	if p.Version == "" {
		files = []string{"go.mod", "go.sum"}
	}
	if p.Package == "" {
		own, err := fs.Glob(os.DirFS(s.Source), p.Name+"/*.go")
		if err != nil {
			return "", err
		}
		files = append(files, own...)
	}
	for _, f := range files {
		data, err := os.ReadFile(filepath.Join(s.Source, f))
		if err != nil {
			return "", err
		}
		fmt.Fprintln(h, f, len(data))
		h.Write(data)
	}
	const digits = 12
	return filepath.Join(s.Dir, p.Name+"-"+hex.EncodeToString(h.Sum(nil))[:digits]), nil
}

// Missing returns the programs among names that are not built yet.
func (s Cache) Missing(names []string) ([]string, error) {
	var missing []string
	for _, name := range names {
		path, err := s.Path(name)
		if err != nil {
			return nil, err
		}
		if _, err := os.Stat(filepath.Dir(path)); err != nil {
			missing = append(missing, name)
		}
	}
	return missing, nil
}

// Need builds the missing programs among names one after the other, because one build already uses all cores. A lock keeps
// two processes from building at the same time.
func (s Cache) Need(ctx context.Context, names ...string) error {
	missing, err := s.Missing(names)
	if err != nil || len(missing) == 0 {
		return err
	}
	if _, err := exec.LookPath("go"); err != nil {
		return fmt.Errorf("cannot build %s: the command go is not on PATH: install Go", strings.Join(missing, ", "))
	}
	if err := os.MkdirAll(s.Dir, 0o755); err != nil {
		return err
	}
	unlock, err := lock.Directory(s.Dir)
	if err != nil {
		return err
	}
	defer unlock()
	if missing, err = s.Missing(names); err != nil || len(missing) == 0 { // another process may have built them in the meantime
		return err
	}
	fmt.Fprintf(s.Out, "building %d programs into %s: %s\n", len(missing), s.Dir, strings.Join(missing, ", "))
	for i, name := range missing {
		p, err := find(name)
		if err != nil {
			return err
		}
		if err := s.build(ctx, p, fmt.Sprintf("%d of %d", i+1, len(missing))); err != nil {
			return err
		}
	}
	return nil
}

// build builds one program in a temporary directory and renames that once it is complete.
func (s Cache) build(ctx context.Context, p Program, which string) error {
	final, err := s.dir(p)
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp(s.Dir, "building-"+p.Name+"-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	began := time.Now()
	note := ""
	if p.Note != "" {
		note = " (" + p.Note + ")"
	}
	fmt.Fprintf(s.Out, "building %s, program %s%s\n", p.Name, which, note)
	out, err := s.watch(ctx, p, work, began)
	if err != nil {
		return fmt.Errorf("build %s: %w\n%s", p.Name, err, out)
	}
	if p.Name == "kube" {
		for _, link := range links() {
			if err := os.Symlink("kube", filepath.Join(work, link)); err != nil {
				return err
			}
		}
	}
	if err := os.Chmod(work, 0o755); err != nil {
		return err
	}
	if err := os.Rename(work, final); err != nil {
		return err
	}
	fmt.Fprintf(s.Out, "built %s in %s\n", p.Name, time.Since(began).Round(time.Second))
	return nil
}

// watch runs the compiler and prints a line every 30 seconds while it runs.
func (s Cache) watch(ctx context.Context, p Program, work string, began time.Time) ([]byte, error) {
	const silence = 30 * time.Second
	var out []byte
	var err error
	done := make(chan struct{})
	go func() {
		out, err = s.command(ctx, p, work).CombinedOutput()
		close(done)
	}()
	tick := time.NewTicker(silence)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return out, err
		case <-tick.C:
			fmt.Fprintf(s.Out, "  still building %s: %s\n", p.Name, time.Since(began).Round(time.Second))
		}
	}
}

// command returns the compiler's command line. Programs whose module is in the requirements of the programs module are
// built there: they use the same versions of their dependencies, so that most packages are compiled only once.
func (s Cache) command(ctx context.Context, p Program, work string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", "build", "-ldflags", p.ldflags(), "-o", filepath.Join(work, p.Name), cmp.Or(p.Package, "./"+p.Name))
	cmd.Dir = s.Source
	if p.Version != "" {
		cmd = exec.CommandContext(ctx, "go", "install", "-ldflags", p.ldflags(), p.Package+"@"+p.Version)
		cmd.Dir = work
	}
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOBIN="+work, "GOFLAGS=-buildvcs=false", "GOWORK=off")
	return cmd
}

// Tool returns the path of a program and builds it if necessary. It prefers a helm on PATH. The other programs always come
// from the cache, so that their versions are known.
func (s Cache) Tool(ctx context.Context, name string) (string, error) {
	if name == "helm" {
		if path, err := exec.LookPath("helm"); err == nil {
			return path, nil
		}
	}
	if err := s.Need(ctx, name); err != nil {
		return "", err
	}
	return s.Path(name)
}
