package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/pprof"
	"strings"
	"sync"
	"testing"
)

// TestLeaksAreFound reads the profiles of this process, while it holds something and after it has released it.
func TestLeaksAreFound(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(pprof.Index))
	defer server.Close()

	read := func() footprint {
		f, err := readFootprint(t.Context(), server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		return f
	}

	for name, hold := range map[string]func(context.Context, *sync.WaitGroup){
		"holdMemory":     holdMemory,
		"holdGoroutines": holdGoroutines,
	} {
		before := read()
		ctx, release := context.WithCancel(t.Context())
		var holders sync.WaitGroup

		hold(ctx, &holders)
		if err := read().checkGrowth(before); !strings.Contains(fmt.Sprint(err), name) {
			t.Errorf("%s was not reported: %v", name, err)
		}

		release()
		holders.Wait()
		if err := read().checkGrowth(before); err != nil {
			t.Errorf("after %s has ended: %v", name, err)
		}
	}
}

func holdMemory(ctx context.Context, holders *sync.WaitGroup) {
	held := make([]byte, 4*heapSlack)
	holders.Go(func() {
		<-ctx.Done()
		clear(held)
	})
}

func holdGoroutines(ctx context.Context, holders *sync.WaitGroup) {
	for range 2 * goroutineSlack {
		holders.Go(func() { <-ctx.Done() })
	}
}
