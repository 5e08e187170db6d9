//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"raftsman.dev/api/admin"
)

// resumeWithin is the maximum time without writes when the leader's disk hangs.
const resumeWithin = 3 * time.Second

// fsyncHangs makes the leader's disk hang for several seconds under load, with the default timeouts. Another member
// must lead within 3 s, writes must continue, no read may be stale, the affected member must not be ready, and it must
// recover together with its disk.
func fsyncHangs(t *testing.T) {
	g := newGroup(t)
	m := g.members[0]
	d := g.mountDisk(m)
	g.start(g.members...)
	g.ready(g.members...)
	g.lead(m)
	r := g.load()
	hung, began := d.hang(), time.Now()
	moved := g.leaderBut(m, began)

	g.until("an fsync hangs", func(context.Context) error {
		if hung.seen.Load() == 0 {
			return errors.New("no fsync yet")
		}
		return nil
	})

	r.more(50)
	g.until("the member is not ready", func(ctx context.Context) error {
		if s, err := m.status(ctx, admin.StatusOptions{}); err != nil || s.Ready {
			return fmt.Errorf("%s: ready=%v (%v)", m.Name, s.Ready, err)
		}
		return nil
	})

	g.pause(time.Until(began.Add(2 * resumeWithin)))
	d.heal()
	g.ready(g.members...)
	r.more(50)
	figures := r.stop()
	g.equal()
	if moved > resumeWithin {
		t.Errorf("another member led %v after the leader's disk began to hang, want within %v", moved, resumeWithin)
	}

	r.steady(figures, resumeWithin)
	say("torture: fsync hung %v: another member led after %v; "+
		"%d writes acknowledged, %d outcomes unknown, largest gap %v",
		2*resumeWithin, moved.Round(time.Millisecond), figures.Writes, figures.Unknown, figures.Gap)
}

// handsOverSlowly stops one leader after the other with SIGTERM, and makes all disks hang at about the time of the
// leadership transfer. The old leader may exit only after another one is elected, and no earlier campaign may depose
// the new leader. Writes must continue as soon as the disks do.
func handsOverSlowly(t *testing.T) {
	const hang, promised = 1500 * time.Millisecond, time.Second
	g := newGroup(t)
	var disks []*disk
	for _, m := range g.members {
		disks = append(disks, g.mountDisk(m))
	}

	g.start(g.members...)
	worst := time.Duration(0)
	for round := range *asked.cycles {
		g.ready(g.members...)
		leader := g.leading()
		r := g.load()
		leader.End(syscall.SIGTERM)
		g.pause(time.Duration(round%16) * 250 * time.Microsecond) // a transfer takes some milliseconds
		for _, d := range disks {
			d.hang()
		}

		g.pause(hang)
		for _, d := range disks {
			d.heal()
		}

		r.more(50)
		leader.AwaitExit()
		figures := r.stop()
		r.steady(figures, hang+promised)
		worst = max(worst, figures.Gap.Length())
		g.start(leader)
	}

	g.ready(g.members...)
	g.equal()
	say("torture: %d leaders stopped while the disks hung for %v: largest gap %v",
		*asked.cycles, hang, worst.Round(time.Millisecond))
}

// fsyncFails makes fsync on the leader return EIO. The process must exit with an error that names the file and the
// cause, while the others continue. Once the disk is healthy, the member must start and catch up.
func fsyncFails(t *testing.T) {
	g := newGroup(t)
	m := g.members[0]
	d := g.mountDisk(m)
	g.start(g.members...)
	g.ready(g.members...)
	g.lead(m)
	r := g.load()
	began := time.Now()
	d.failing(syscall.EIO)

	g.until("the member stops", func(context.Context) error {
		if _, gone := m.Crashed(); !gone {
			return errors.New("it still runs")
		}
		return nil
	})

	stopped := time.Since(began)
	m.ExpectExit()
	last := lastLine(m.Tail(4000))
	if !strings.Contains(last, syscall.EIO.Error()) || !strings.Contains(last, m.Dir) {
		t.Errorf("the last message does not contain the file and the error:\n%s", last)
	}

	moved := g.leaderBut(m, began)
	r.more(200)
	d.heal()
	g.start(m)
	g.ready(m)
	r.more(50)
	figures := r.stop()
	g.equal()
	r.steady(figures, 5*time.Second)
	say("torture: fsync failed: the member stopped after %v, another led after %v; "+
		"%d writes acknowledged, largest gap %v; its last message: %s",
		stopped.Round(time.Millisecond), moved.Round(time.Millisecond), figures.Writes, figures.Gap,
		strings.ReplaceAll(last, g.dir, ""))
}

// lead transfers leadership to a member.
func (g *group) lead(m *member) {
	g.t.Helper()
	g.until(m.Name+" leads", func(ctx context.Context) error {
		s, err := m.status(ctx, admin.StatusOptions{})
		if err != nil || s.Role == admin.RoleLeader {
			return err
		}

		for _, other := range g.others(m) {
			if o, err := other.status(ctx, admin.StatusOptions{}); err == nil && o.Role == admin.RoleLeader {
				return errors.Join(
					errors.New("transfer requested"), g.admin.Transfer(ctx, "http://"+other.Admin,
						admin.TransferRequest{ClusterID: o.ClusterID, To: s.MemberID}))
			}
		}

		return fmt.Errorf("no leader: %s is %s", m.Name, s.Role)
	})
}

// leaderBut waits until another member leads with a quorum, and returns the time since began.
func (g *group) leaderBut(not *member, began time.Time) time.Duration {
	g.t.Helper()
	g.until("another member than "+not.Name+" leads", func(ctx context.Context) error {
		for _, m := range g.others(not) {
			s, err := m.status(ctx, admin.StatusOptions{Quorum: true})
			if err == nil && s.Role == admin.RoleLeader && s.Quorate {
				return nil
			}
		}
		return errors.New("no other member is the leader")
	})
	return time.Since(began)
}

// lastLine returns the last line of a text.
func lastLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return lines[len(lines)-1]
}
