//go:build linux

package torture

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
)

// killedBootstrap kills all members when the founder has logged a step of the bootstrap, and starts them with the same
// command lines. They must become one cluster. The kill may come some steps late.
func killedBootstrap(t *testing.T) {
	g := newGroup(t)
	for _, step := range []string{"member is up", "joined a cluster", "adding members", "promoting the members"} {
		for _, m := range g.members {
			for _, path := range []string{m.Dir, m.Log} {
				if err := os.RemoveAll(path); err != nil {
					t.Fatal(err)
				}
			}
		}

		g.start(g.members...)
		g.until("the founder logs "+step, func(context.Context) error {
			if log := g.members[0].Tail(1 << 16); !strings.Contains(log, step) {
				return fmt.Errorf("its log: %s", log)
			}
			return nil
		})
		g.kill(g.members...)

		g.start(g.members...)
		g.ready(g.members...)
		g.equal()
		g.kill(g.members...)
	}
}
