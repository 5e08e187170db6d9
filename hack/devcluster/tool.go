package main

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"raftsman.dev/hack/devcluster/internal/programs"
)

func newTool(o *options) *cobra.Command {
	return &cobra.Command{
		Use:   "tool NAME…",
		Short: "Print the paths of programs, and download or build those that are missing",
		Long: `Tool prints the path of each program in the cache, one on a line. It first downloads or builds those
that are missing. If helm is on PATH, that one is used. With --name, the programs have the version of that cluster if
it exists.`,
		ValidArgs: programs.Tools(),
		Args:      cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			version := os.Getenv(programs.VersionVariable)
			if cmd.Flags().Changed("name") {
				existing, err := o.kubernetesOfCluster()
				if err != nil {
					return err
				}
				version = cmp.Or(existing, version)
			}

			cache, err := programs.Open(os.Stderr)
			if err != nil {
				return err
			}
			if cache, err = cache.For(version); err != nil {
				return err
			}

			paths, err := cache.Provide(cmd.Context(), args...)
			if err != nil {
				return err
			}
			fmt.Println(strings.Join(paths, "\n"))
			return nil
		},
	}
}
