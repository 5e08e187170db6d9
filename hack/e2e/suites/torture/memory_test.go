//go:build linux

package torture

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

// The memory limit of a small member and its load. The values are larger than any memtable or cache of such a member,
// and together exceed the limit several times.
const (
	smallMemory = 128 << 20
	largeValue  = 1_000_000
	largePuts   = 300
	largeKeys   = 40
)

// smallMembers gives every member a memory limit. The members must stay within it with large values, and when they are
// killed and start again with a log that is several times as large.
func smallMembers(t *testing.T) {
	g := newGroup(t)
	for _, m := range g.members {
		m.limitMemory(smallMemory)
	}

	g.start(g.members...)
	g.ready(g.members...)
	c := g.dial()
	value := strings.Repeat("v", largeValue)

	for i := range largePuts {
		g.until("a large value is stored", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 5*opLimit)
			defer cancel()
			_, err := c.Put(ctx, fmt.Sprintf("large/%d", i%largeKeys), value)
			return err
		})
	}

	began := time.Now()
	for range *asked.cycles {
		g.kill(g.members...)
		g.start(g.members...)
		g.ready(g.members...)
	}

	each := time.Since(began) / time.Duration(max(*asked.cycles, 1))
	g.until("a put is served", c.put("key"))
	for _, m := range g.members {
		if state, gone := m.Crashed(); gone {
			t.Errorf("%s exited unexpectedly: %s", m.Name, state)
		}
	}

	g.equal()
	say("torture: members with %d MiB: %d values of %d bytes, killed %d times, %v per start",
		smallMemory>>20, largePuts, largeValue, *asked.cycles, each.Round(time.Millisecond))
}

// limitMemory makes the member's process run in a control group with the given memory limit from its next start on. The
// outer process removes the group.
func (m *member) limitMemory(bytes int64) {
	m.g.t.Helper()
	memory, err := members.NewCgroup(fmt.Sprintf("%s-%s-%d",
		filepath.Base(os.Getenv(envInner)), m.Name, time.Now().UnixNano()))
	m.memory = memory
	if err == nil {
		err = memory.Limit(bytes)
	}
	if err != nil {
		m.g.t.Fatalf("create a control group with a memory limit: %v", err)
	}
}
