package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/input"
)

// newProbeCommand returns `raftsman-operator probe URL`. The Helm chart's test uses it, because the image has no shell.
func newProbeCommand() *cobra.Command {
	timeout := 10 * time.Second
	cmd := &cobra.Command{
		Use:   "probe URL",
		Short: "Request a URL until it returns 200, or fail after a timeout",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			return probe(ctx, args[0])
		},
	}

	cmd.Flags().Var(input.Duration(&timeout, timeout), "timeout", "how long to retry")
	return cmd
}

// probe requests url until it returns 200. If ctx is done first, it returns the error from the last attempt.
func probe(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return fmt.Errorf("%s is not a URL: %w", url, err)
	}

	attempt := func() error {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()

		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s returned %s", url, response.Status)
		}
		return nil
	}

	for {
		err := attempt()
		if err == nil {
			return nil
		}

		select {
		case <-ctx.Done():
			return err
		case <-time.After(500 * time.Millisecond):
		}
	}
}
