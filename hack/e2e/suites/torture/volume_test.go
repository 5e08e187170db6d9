//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/api/admin"
	"raftsman.dev/hack/e2e/lib/members"
)

// volumeBytes gives log segments of 8 MiB, so that a short test creates and removes some.
const volumeBytes = 512 << 20

// quickElections allow more restarts in the same time, and do not change which code runs.
var quickElections = []string{"--election-timeout=300ms", "--heartbeat-interval=30ms"}

// volumeGroup is a group whose members keep their data in ext4 on simulated disks with a volatile write cache.
type volumeGroup struct {
	*group
	volumes []*members.Volume // those of the members come first
}

// newVolumeGroup returns n members that have never run. Each of the other directories gets a volume too.
func newVolumeGroup(t *testing.T, rng *rand.Rand, n int, otherDirs ...string) *volumeGroup {
	t.Helper()
	g := &volumeGroup{group: newEmptyGroup(t, members.ReserveFor(t), n, quickElections...)}
	var dirs []string
	for _, m := range g.members {
		dirs = append(dirs, m.Dir)
	}
	dirs = append(dirs, otherDirs...)

	for range dirs {
		v, err := members.NewFaultyVolume(g.dir, "ext4", volumeBytes, rng.Uint64())
		g.must(err)
		g.volumes = append(g.volumes, v)
		g.heals = append(g.heals, func() { _ = v.Drain() }) // Close reports a server that has exited
		g.unmounts = append(g.unmounts, v.Close)
	}
	for i, v := range g.volumes {
		g.must(v.Mount(dirs[i]))
	}
	return g
}

// cyclePower cuts the power of all volumes that still have it, kills the members, and restores the power.
func (g *volumeGroup) cyclePower() {
	g.t.Helper()
	for _, v := range g.volumes {
		g.must(v.CutPower(0))
	}
	g.pause(30 * time.Millisecond) // a response that wrongly does not wait for the disk can still reach its client

	for _, m := range g.members {
		m.End(syscall.SIGKILL)
	}
	for _, v := range g.volumes {
		g.must(v.Drain())
	}
	for _, m := range g.members {
		m.AwaitExit()
	}
	for _, v := range g.volumes {
		g.must(v.RestorePower())
	}
}

// faults returns the sum of the fault states of all volumes.
func (g *volumeGroup) faults() (sum members.FaultState) {
	g.t.Helper()
	for _, v := range g.volumes {
		state, err := v.Faults()
		g.must(err)
		sum.PowerCut = sum.PowerCut || state.PowerCut
		sum.FailedWrites += state.FailedWrites
		sum.LostSectors += state.LostSectors
		sum.KeptSectors += state.KeptSectors
	}
	return sum
}

func (g *group) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// startAll starts all members and waits until they are ready.
func (g *group) startAll() {
	g.t.Helper()
	g.start(g.members...)
	g.ready(g.members...)
}

// command runs the binary under test, and returns its output.
func (g *group) command(args ...string) string {
	g.t.Helper()
	return g.commandWithExitCode(0, args...)
}

// commandWithExitCode is like command, but requires the given exit code.
func (g *group) commandWithExitCode(code int, args ...string) string {
	g.t.Helper()
	command := g.commandMemory.Command(append([]string{os.Getenv(envBinary)}, args...))
	process := exec.CommandContext(g.t.Context(), command[0], command[1:]...)
	out, err := process.CombinedOutput()
	if oom := g.commandMemory.CheckNoOOM(); oom != nil || process.ProcessState.ExitCode() != code {
		g.t.Fatalf("raftsman %v: %v, want exit code %d\n%s", args, errors.Join(oom, err), code, out)
	}
	return string(out)
}

// restore restores the newest state of a backup location for this member, into a directory.
func (m *member) restore(location, dir string, flags ...string) {
	m.g.t.Helper()
	m.g.command(append([]string{
		"restore",
		"--from=" + location,
		"--data-dir=" + dir,
		"--name=" + m.Name,
		"--initial-advertise-peer-urls=http://" + m.Peer,
	}, flags...)...)
}

// restoredKeys returns the keys and values of the newest state in a backup location.
func restoredKeys(t *testing.T, location string) map[string]string {
	t.Helper()
	g := newEmptyGroup(t, members.ReserveFor(t), 1, quickElections...)
	m := g.members[0]
	m.restore(location, m.Dir)
	g.startAll()
	defer g.kill(m)
	return g.keys()
}

// keys returns all keys with their values.
func (g *group) keys() map[string]string {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), waitLimit)
	defer cancel()

	response, err := g.dial().Get(ctx, "", clientv3.WithPrefix())
	g.must(err)

	all := map[string]string{}
	for _, kv := range response.Kvs {
		all[string(kv.Key)] = string(kv.Value)
	}
	return all
}

// putKeys writes n keys, one after the other, so that each is a write of its own in the log.
func (g *group) putKeys(prefix string, n, valueBytes int) {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), waitLimit)
	defer cancel()

	c := g.dial()
	for i := range n {
		_, err := c.Put(ctx, numberedKey(prefix, i), randomValue(valueBytes))
		g.must(err)
	}
}

func numberedKey(prefix string, i int) string { return fmt.Sprintf("%s/%03d", prefix, i) }

// newestFile returns the path and the content of the last file in the data directory that matches a pattern.
func (m *member) newestFile(pattern string) (path string, content []byte) {
	m.g.t.Helper()
	paths, err := matches(m.Dir, pattern)
	m.g.must(err)

	path = slices.Max(paths)
	content, err = os.ReadFile(path)
	m.g.must(err)
	return path, content
}

// awaitQuorum waits until the member has a quorum and has applied its log. It returns the status with the state's hash.
func (m *member) awaitQuorum() (s admin.Status) {
	m.g.t.Helper()
	m.g.until(m.Name+" has a quorum", func(ctx context.Context) (err error) {
		s, err = m.status(ctx, admin.StatusOptions{Quorum: true, Hash: true})
		if err == nil && !s.Quorate {
			err = fmt.Errorf("state=%s problem=%q", s.State, s.Problem)
		}
		return err
	})
	return s
}
