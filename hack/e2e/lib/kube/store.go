package kube

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

const (
	firstKill  = 5 * time.Second // after the start
	deadFor    = 5 * time.Second // until the killed member is started again
	leaderless = 5 * time.Second // time limit for an election
)

// StoreKiller repeatedly kills the leader of the API server's store and starts it again. The store must be Raftsman.
type StoreKiller struct {
	dev  Dev
	stop func() error
	mu   struct {
		sync.Mutex
		killed []time.Time
	}
}

// KillStoreLeaders kills the leader at the given interval until Stop is called.
func KillStoreLeaders(dev Dev, every time.Duration) *StoreKiller {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	k := &StoreKiller{dev: dev, stop: sync.OnceValue(func() error { cancel(); return <-done })}
	go func() { done <- k.run(ctx, every) }()
	return k
}

// Stop ends the kills and returns once all members run again. It returns the error that ended them early, if any.
func (k *StoreKiller) Stop() error { return k.stop() }

// Killed returns the times of the kills so far.
func (k *StoreKiller) Killed() []time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mu.killed
}

func (k *StoreKiller) run(ctx context.Context, every time.Duration) error {
	next := time.NewTimer(firstKill)
	defer next.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-next.C:
		}
		next.Reset(every)
		if err := k.once(ctx); err != nil {
			return fmt.Errorf("kill the leader of the store and start it again: %w", err)
		}
	}
}

// once kills the leader with SIGKILL and starts it again after a while. Even if ctx ends, a killed member is started
// again.
func (k *StoreKiller) once(ctx context.Context) error {
	leader, err := k.leader(ctx)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}

	whole := context.WithoutCancel(ctx)
	if err := k.dev.do(whole, "stop-member", leader); err != nil {
		return err
	}

	k.mu.Lock()
	k.mu.killed = append(k.mu.killed, time.Now())
	k.mu.Unlock()
	dead := time.NewTimer(deadFor)
	defer dead.Stop()

	select {
	case <-dead.C:
	case <-ctx.Done():
	}

	return k.dev.do(whole, "start-member", leader)
}

// leader returns the number of the leader.
func (k *StoreKiller) leader(ctx context.Context) (number string, err error) {
	err = Wait(leaderless, k.dev.Out).For("the store has a leader").Until(ctx, func(ctx context.Context) error {
		text, err := k.dev.Run(ctx, "members")
		if err != nil {
			return err
		}
		if number = leaderOf(text); number == "" {
			return errors.New("no member leads:\n" + text)
		}
		return nil
	})
	return number, err
}

// leaderOf finds the number of the leader in the output of `devcluster members`. It returns "" if there is none.
func leaderOf(members string) string {
	for line := range strings.Lines(members) {
		fields := strings.Fields(line)
		if len(fields) > 1 && strings.TrimSuffix(fields[1], ",") == "leader" {
			return strings.TrimPrefix(fields[0], "raftsman-")
		}
	}
	return ""
}
