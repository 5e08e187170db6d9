package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/stress/members"
)

// How often each member is asked by an open live page, and by Prometheus with a short scrape interval.
const (
	pageInterval   = time.Second
	scrapeInterval = 15 * time.Second
)

// observe sends every member the requests of an open live page and of Prometheus. stop ends that, and returns the error
// of the first request that has failed.
func (g *group) observe(ctx context.Context) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var observers errgroup.Group
	for _, m := range g.Members {
		observers.Go(func() error {
			err := observeMember(ctx, m)
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("observe member %s: %w", m.Name, err)
		})
	}

	return func() error {
		cancel()
		return observers.Wait()
	}
}

// observeMember asks one member until a request fails, which it does once the context has ended.
func observeMember(ctx context.Context, m launch.Member) error {
	client := admin.Client{HTTP: http.DefaultClient}
	url := "http://" + m.Metrics
	options := admin.ActivityOptions{Trace: true}

	for elapsed := time.Duration(0); ; elapsed += pageInterval {
		activity, err := client.Activity(ctx, url, options)
		if err != nil {
			return err
		}
		options.After = activity.Cursor

		if elapsed%scrapeInterval == 0 {
			if _, err := members.Get(ctx, url+"/metrics"); err != nil {
				return err
			}
		}
		pause(ctx, pageInterval)
	}
}
