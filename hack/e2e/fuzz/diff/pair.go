package main

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"raftsman.dev/hack/e2e/lib/members"
)

// pair is an etcd and a Raftsman group that start without data.
type pair struct{ etcd, raftsman *store }

// pairs starts pairs of stores. It prepares the next pair while the current one is in use.
type pairs struct {
	ctx            context.Context
	etcd, raftsman members.System
	root           string

	mu    sync.Mutex
	ahead func() (*pair, error) // waits for the next pair; nil if none is being prepared
	// want is the number of pairs that will be needed, or 0 if that is unknown. begun is the number started so far.
	want, begun int
}

// take returns a fresh pair.
func (p *pairs) take() (*pair, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ahead == nil {
		p.begin()
	}
	got, err := p.ahead()
	p.ahead = nil
	if err == nil && (p.want == 0 || p.begun < p.want) {
		p.begin()
	}
	return got, err
}

func (p *pairs) begin() {
	p.begun++
	p.ahead = sync.OnceValues(p.start)
	go p.ahead()
}

// close stops the prepared pair that was not used.
func (p *pairs) close() error {
	if p.ahead == nil {
		return nil
	}
	unused, err := p.ahead()
	if err != nil {
		return nil // take has returned the cause already
	}
	return unused.stop()
}

func (p *pairs) start() (*pair, error) {
	var started pair
	var both errgroup.Group
	both.Go(func() (err error) {
		started.etcd, err = startStore(p.ctx, p.etcd, p.root)
		return err
	})
	both.Go(func() (err error) {
		started.raftsman, err = startStore(p.ctx, p.raftsman, p.root)
		return err
	})
	if err := both.Wait(); err != nil {
		return nil, errors.Join(err, started.stop())
	}

	return &started, nil
}

func (p *pair) stop() error {
	var errs []error
	for _, s := range []*store{p.etcd, p.raftsman} {
		if s != nil {
			errs = append(errs, s.stop())
		}
	}
	return errors.Join(errs...)
}

// run plays operations on fresh stores, up to the first difference. ops returns them; it may derive them from the state
// of etcd. run returns the operations that were played and the difference that the last of them has shown, if any.
func (p *pairs) run(met *matrix, ops func(etcd *side) iter.Seq[op]) (done []op, diff string, err error) {
	stores, err := p.take()
	if err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithCancel(p.ctx)
	s := newSession(ctx, stores, met)
	diff, err = s.play(ops(s.etcd))
	cancel()
	return s.done, diff, errors.Join(err, stores.stop())
}

// play is run for operations whose outcomes are not counted.
func (p *pairs) play(ops func(etcd *side) iter.Seq[op]) (done []op, diff string, err error) {
	return p.run(newMatrix(), ops)
}

// replay plays a script on fresh stores.
func (p *pairs) replay(script []op) (done []op, diff string, err error) {
	return p.play(func(*side) iter.Seq[op] { return slices.Values(script) })
}
