package members

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// findMembers finds the members' processes: the started ones, or their children if one process runs several members.
func (g *Group) findMembers() (err error) {
	for _, p := range g.processes {
		g.pids = append(g.pids, p.Pid)
	}
	if len(g.pids) < g.size {
		g.pids, err = children(g.pids[0])
	}
	if err == nil && len(g.pids) != g.size {
		err = fmt.Errorf("%d member processes, want %d", len(g.pids), g.size)
	}
	return err
}

// children returns the running child processes of pid.
func children(pid int) (pids []int, err error) {
	all, err := procfs.AllProcs()
	for _, p := range all {
		if s, err := p.Stat(); err == nil && s.PPID == pid { // others may have exited in the meantime
			pids = append(pids, p.PID)
		}
	}
	return pids, err
}

// CPU returns the CPU time that the members have used.
func (g *Group) CPU() (sum time.Duration, err error) {
	for _, pid := range g.pids {
		// This is the clock that clock_getcpuclockid(3) returns. It counts nanoseconds, whereas /proc/PID/stat counts
		// ticks of 10 ms.
		clock := int32(^pid<<3 | 2)

		var used unix.Timespec
		if err := unix.ClockGettime(clock, &used); err != nil {
			return 0, fmt.Errorf("CPU time of member process %d: %w", pid, err)
		}
		sum += time.Duration(used.Nano())
	}
	return sum, nil
}

// Memory returns the total peak resident memory and the total current anonymous memory of the members, in bytes.
func (g *Group) Memory() (peak, anonymous uint64, err error) {
	for _, pid := range g.pids {
		s, err := processStatus(pid)
		if err != nil {
			return 0, 0, err
		}
		peak, anonymous = peak+s.VmHWM, anonymous+s.RssAnon
	}
	return peak, anonymous, nil
}

// MemberMemory returns the current anonymous memory of member i, in bytes.
func (g *Group) MemberMemory(i int) (uint64, error) {
	s, err := processStatus(g.pids[i])
	return s.RssAnon, err
}

// Usage describes the resources of one member's process.
type Usage struct {
	// Anonymous is its current memory that is not backed by files, in bytes.
	Anonymous uint64
	OpenFiles int
	// CPU and ReadBytes are totals since its start. ReadBytes includes the page cache and the network.
	CPU       time.Duration
	ReadBytes uint64
}

// Usage measures the process of member i. It fails if the process has exited.
func (g *Group) Usage(i int) (Usage, error) {
	p, err := procfs.NewProc(g.pids[i])
	if err != nil {
		return Usage{}, err
	}

	status, statusErr := p.NewStatus()
	stat, statErr := p.Stat()
	io, ioErr := p.IO()
	files, filesErr := p.FileDescriptorsLen()
	return Usage{
		Anonymous: status.RssAnon,
		OpenFiles: files,
		CPU:       time.Duration(stat.CPUTime() * float64(time.Second)),
		ReadBytes: io.RChar,
	}, errors.Join(statusErr, statErr, ioErr, filesErr)
}

// ProgramMemory returns the most resident pages of mapped files that any member has, in bytes. In members without data
// these are the pages of the program, which they share.
func (g *Group) ProgramMemory() (bytes uint64, err error) {
	for _, pid := range g.pids {
		s, err := processStatus(pid)
		if err != nil {
			return 0, err
		}
		bytes = max(bytes, s.RssFile)
	}
	return bytes, nil
}

func processStatus(pid int) (procfs.ProcStatus, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return procfs.ProcStatus{}, err
	}

	s, err := p.NewStatus()
	if err != nil {
		return s, fmt.Errorf("memory of member process %d: %w", pid, err)
	}
	return s, nil
}

// Allocated returns the bytes that a file, or all files below a directory, occupy on the disk.
func Allocated(path string) (bytes float64) {
	// A running member deletes files during the walk, so errors are expected.
	_ = filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			bytes += 512 * float64(info.Sys().(*syscall.Stat_t).Blocks)
		}
		return nil
	})
	return bytes
}

// Cgroup is a control group that measures or limits the memory of its processes, including their page cache and kernel
// memory.
type Cgroup struct {
	dir         string
	peak, limit string // names of files in dir
}

// findCgroups returns possible control groups with the given name, the best one first.
func findCgroups(controller, name string) ([]*Cgroup, error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	_, v2 := os.Stat(filepath.Join(cgroupRoot, controller))
	return cgroups(controller, name, string(own), v2 == nil)
}

// cgroups returns possible control groups for a controller with the given name: below the group of this process, beside
// it, and at the top. In version 2 a group with processes cannot have children, and in a container the top is the group
// of this process.
//
// own is the content of /proc/self/cgroup, and v1 whether the controller is mounted in version 1.
func cgroups(controller, name, own string, v1 bool) (all []*Cgroup, err error) {
	root := cgroupRoot
	line := `(?m)^0::(.*)$`
	peak := "memory.peak"
	limit := "memory.max"
	if v1 {
		root = filepath.Join(cgroupRoot, controller)
		line = `(?m)^\d+:(?:.*,)?` + controller + `(?:,.*)?:(.*)$`
		peak = "memory.max_usage_in_bytes"
		limit = "memory.limit_in_bytes"
	}

	group := regexp.MustCompile(line).FindStringSubmatch(own)
	if group == nil {
		return nil, fmt.Errorf("no control group for %s in /proc/self/cgroup", controller)
	}

	for _, parent := range []string{group[1], path.Dir(group[1]), "/"} {
		all = append(all, &Cgroup{filepath.Join(root, parent, name), peak, limit})
	}
	return all, nil
}

// cgroupRoot is where control groups are mounted. Version 1 has a directory for each controller there.
const cgroupRoot = "/sys/fs/cgroup"

// NewCgroup creates a control group. It returns an error if none can be created that counts memory and accepts
// processes.
func NewCgroup(name string) (*Cgroup, error) {
	all, err := findCgroups("memory", name)
	for _, c := range all {
		made := c.create()
		if made == nil {
			return c, nil
		}
		err = errors.Join(err, made)
	}
	return nil, err
}

func (c *Cgroup) create() error {
	if err := os.Mkdir(c.dir, 0o755); err != nil {
		return fmt.Errorf("create a control group: %w", err)
	}

	_, err := c.Peak()
	if err == nil {
		probe := c.Command([]string{"true"})
		err = exec.Command(probe[0], probe[1:]...).Run()
	}
	if err != nil {
		return errors.Join(err, c.Remove())
	}

	return nil
}

// Command returns a command that runs the given one in the control group from the beginning. A nil group changes
// nothing.
func (c *Cgroup) Command(command []string) []string {
	if c == nil {
		return command
	}
	return append([]string{
		"/bin/sh", "-c", `echo 0 > "$0" && exec "$@"`, filepath.Join(c.dir, "cgroup.procs"),
	}, command...)
}

func (c *Cgroup) isVersion1() bool { return c.limit != "memory.max" }

// Limit limits the memory of the group.
func (c *Cgroup) Limit(bytes int64) error {
	err := os.WriteFile(filepath.Join(c.dir, c.limit), []byte(strconv.FormatInt(bytes, 10)), 0o600)
	if err != nil || !c.isVersion1() {
		return err
	}

	// Version 1 counts sockets apart from all other memory, and only after their limit has been set. -1 is no limit.
	return os.WriteFile(filepath.Join(c.dir, "memory.kmem.tcp.limit_in_bytes"), []byte("-1"), 0o600)
}

// Peak returns the peak memory use of the group in bytes.
func (c *Cgroup) Peak() (uint64, error) { return c.number(c.peak) }

// number returns the content of a file that has a single number.
func (c *Cgroup) number(file string) (uint64, error) {
	text, err := os.ReadFile(filepath.Join(c.dir, file))
	if err != nil {
		return 0, fmt.Errorf("read the memory of a control group: %w", err)
	}
	return strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
}

// Anonymous returns the memory of the group's processes that is not backed by files, in bytes.
func (c *Cgroup) Anonymous() (uint64, error) { return c.Stat("rss|anon") }

// Sockets returns the memory in the buffers of the group's TCP sockets, in bytes. It includes closed sockets whose data
// the kernel still tries to send. The group must have a limit.
func (c *Cgroup) Sockets() (uint64, error) {
	if c.isVersion1() {
		return c.number("memory.kmem.tcp.usage_in_bytes")
	}
	return c.Stat("sock")
}

// Stat returns a value of memory.stat. "a|b" names a value that has different names in version 1 and version 2.
func (c *Cgroup) Stat(name string) (uint64, error) {
	text, err := os.ReadFile(filepath.Join(c.dir, "memory.stat"))
	if err != nil {
		return 0, fmt.Errorf("read the memory of a control group: %w", err)
	}

	line := regexp.MustCompile(`(?m)^(?:` + name + `) (\d+)$`).FindSubmatch(text)
	if line == nil {
		return 0, fmt.Errorf("no %s in memory.stat of %s", name, c.dir)
	}
	return strconv.ParseUint(string(line[1]), 10, 64)
}

// CheckNoOOM returns an error if the kernel has killed a process of the group for lack of memory, or if that is
// unknown. A nil group has no such process.
func (c *Cgroup) CheckNoOOM() error {
	if c == nil {
		return nil
	}

	text, err := os.ReadFile(filepath.Join(c.dir, "memory.events"))
	if errors.Is(err, fs.ErrNotExist) { // version 1
		text, err = os.ReadFile(filepath.Join(c.dir, "memory.oom_control"))
	}
	if err != nil {
		return fmt.Errorf("read the OOM kills of a control group: %w", err)
	}

	if !regexp.MustCompile(`(?m)^oom_kill 0$`).Match(text) {
		return errors.New("the process was OOM-killed")
	}
	return nil
}

// Remove removes the group. It retries, because processes that were killed may still be exiting.
func (c *Cgroup) Remove() error {
	return Wait{Limit: stopTimeout}.Until(context.Background(), func(context.Context) error { return os.Remove(c.dir) })
}

// RemoveCgroups removes all control groups whose names begin with prefix.
func RemoveCgroups(prefix string) error {
	all, err := findCgroups("memory", prefix+"*")
	cpu, _ := findCgroups("cpu", prefix+"*") // without this controller there is nothing to remove
	for _, c := range append(all, cpu...) {
		dirs, _ := filepath.Glob(c.dir) // the pattern is valid
		for _, dir := range dirs {
			err = errors.Join(err, (&Cgroup{dir: dir}).Remove())
		}
	}
	return err
}
