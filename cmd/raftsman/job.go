package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/settings"
	"raftsman.dev/node/backup/catalog"
	"raftsman.dev/node/backup/newcluster"
	"raftsman.dev/node/outcome"
)

// The operator runs commands such as `raftsman backup create` and `raftsman restore` in Kubernetes Jobs. This file has
// the helpers with which those commands report their results, both to the operator and to a user.

// asJob sets run as the action of a command that the operator may run in a Kubernetes Job. It adds the --result-file
// flag, through which the operator receives the result or the error. A shutdown signal cancels run's context.
func asJob(cmd *cobra.Command, run func(context.Context) (admin.JobResult, error)) *cobra.Command {
	var file string
	cmd.Flags().StringVar(&file, "result-file", "", "file to which the result is written as JSON")
	cmd.Args = cobra.MatchAll(settings.RejectEtcdFlags, noArguments)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		keepPrivate()
		ctx, stop := untilInterrupted(cmd)
		defer stop()

		result, err := run(ctx)
		if err != nil && ctx.Err() != nil {
			err = fmt.Errorf("%s was stopped by a signal before it had finished: run it again (%w)",
				cmd.CommandPath(), err)
		}
		if err != nil {
			result = admin.JobResult{
				Unreachable: errors.Is(err, catalog.ErrUnreachable),
				InUse:       errors.Is(err, catalog.ErrInUse),
				Permanent:   errors.As(err, &catalog.NoStateError{}) || errors.As(err, &notOwnerError{}),
			}
			if full, ok := errors.AsType[*newcluster.SpaceError](err); ok {
				result.FullVolumeBytes = full.SizeBytes
			}

			err = outcome.OneLine(err)
			result.Error = err.Error()
		}
		if file == "" {
			return err
		}

		text, encodeErr := result.Encode()
		return errors.Join(err, encodeErr, os.WriteFile(file, text, 0o600))
	}

	return cmd
}

// firstSentences returns at most the first count sentences, to limit the size of a Job's result.
func firstSentences(sentences []string, count int) []string {
	return sentences[:min(len(sentences), count)]
}

// printAll prints each sentence on its own line, prefixed with label.
func printAll(cmd *cobra.Command, label string, sentences []string) {
	for _, s := range sentences {
		fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", label, s)
	}
}
