package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/store/kv"
)

// newInspectCommand is `raftsman inspect`: it reads the data directory of a stopped member and changes nothing.
func newInspectCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect log|store DIR",
		Short: "Show what a stopped member has on disk, as one JSON object per line",
	}
	cmd.AddCommand(&cobra.Command{
		Use: "log DIR",
		Short: "Show every record of the log in DIR (a data directory or its log): " +
			"segment, offset, kind, indexes; and sections without a valid record",
		Args: oneDirectory,
		RunE: func(cmd *cobra.Command, args []string) error {
			out, records := json.NewEncoder(cmd.OutOrStdout()), 0
			err := wal.Inspect(vfs.OS(), partOf(args[0], "log"),
				func(s wal.RecordInfo) error { records++; return out.Encode(s) })
			if err == nil && records == 0 {
				err = fmt.Errorf("%s contains no log: pass a member's data directory or its subdirectory log", args[0])
			}
			return err
		},
	}, &cobra.Command{
		Use:   "store DIR",
		Short: "Show the applied index and the revision of the store in DIR (a data directory or its store)",
		Args:  oneDirectory,
		RunE: func(cmd *cobra.Command, args []string) error {
			durable, revision, err := kv.Inspect(partOf(args[0], "store"))
			if errors.Is(err, kv.ErrNoStore) {
				err = fmt.Errorf("%s contains no store: pass a member's data directory or its subdirectory store",
					args[0])
			}
			if errors.Is(err, syscall.EAGAIN) {
				err = fmt.Errorf("%s is in use by another process: stop the member first: %w", args[0], err)
			}
			if err != nil {
				return err
			}

			// The entries after the durable applied index are still needed from the log.
			return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]uint64{
				"durable":  durable,
				"revision": uint64(revision),
			})
		},
	})
	return cmd
}

// partOf returns the directory of the log or the store. dir is a data directory, or that part itself.
func partOf(dir, part string) string {
	inside := filepath.Join(dir, part)
	if info, err := os.Stat(inside); err == nil && info.IsDir() {
		return inside
	}
	return dir
}

func oneDirectory(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("%s needs one directory, got %d: pass the data directory of a stopped member",
			cmd.CommandPath(), len(args))
	}
	return nil
}
