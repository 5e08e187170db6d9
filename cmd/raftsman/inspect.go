package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/disk/wal"
	"raftsman.dev/node/store/kv"
)

// newInspectCommand returns `raftsman inspect`, which reads the data directory of a stopped member without changing it.
func newInspectCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect log|store DIR",
		Short: "Print the on-disk state of a stopped member, as one JSON object per line",
	}

	cmd.AddCommand(&cobra.Command{
		Use:   "log DIR",
		Short: "Print all records in the Raft log",
		Long: `Print the segment, offset, kind and indexes of every record in the Raft log. Sections without a
valid record are also reported. DIR is a data directory or its subdirectory member/log.`,
		Args: oneDirectory,
		RunE: func(cmd *cobra.Command, args []string) error { return inspectLog(cmd.OutOrStdout(), args[0]) },
	})

	cmd.AddCommand(&cobra.Command{
		Use:   "store DIR",
		Short: "Show the applied index and the revision of the store",
		Long: `Show the applied index and revision of the store. DIR is a data directory or its subdirectory
member/store.`,
		Args: oneDirectory,
		RunE: func(cmd *cobra.Command, args []string) error { return inspectStore(cmd.OutOrStdout(), args[0]) },
	})

	return cmd
}

func inspectLog(out io.Writer, dir string) error {
	log, salt, err := locatePart(dir, "log")
	if err != nil {
		return err
	}
	if salt == 0 {
		salt = wal.RecoverSalt(vfs.OS(), log)
	}

	encoder := json.NewEncoder(out)
	records := 0
	err = wal.Inspect(vfs.OS(), log, salt, func(record wal.RecordInfo) error {
		records++
		return encoder.Encode(record)
	})
	if err != nil {
		return err
	}

	if records == 0 {
		return fmt.Errorf("%s contains no log: pass a member's data directory or its member/log", dir)
	}
	return nil
}

func inspectStore(out io.Writer, dir string) error {
	store, _, err := locatePart(dir, "store")
	if err != nil {
		return err
	}

	durable, revision, err := kv.Inspect(store)
	switch {
	case errors.Is(err, kv.ErrNoStore):
		return fmt.Errorf("%s contains no store: pass a member's data directory or its member/store", dir)
	case errors.Is(err, syscall.EAGAIN):
		return fmt.Errorf("%s is in use by another process: stop the member first: %w", dir, err)
	case err != nil:
		return err
	}

	// "durable" is the applied index that the store has persisted. Later entries must be replayed from the log.
	return json.NewEncoder(out).Encode(map[string]uint64{
		"durable":  durable,
		"revision": uint64(revision),
	})
}

// locatePart returns the directory of the given part, "log" or "store". dir is either a data directory or the part's
// directory itself. It also returns the log's checksum salt from the member's identity file, or 0 if there is none. The
// error matches datadir.ErrVersion if this release cannot read the data directory.
func locatePart(dir, part string) (path string, salt uint64, err error) {
	files, err := datadir.Locate(vfs.OS(), dir)
	if err != nil {
		return "", 0, err
	}
	if _, err := os.Stat(files); err == nil {
		dir = filepath.Join(files, part)
	}

	dataDir := filepath.Join(dir, "..", "..")
	if parent := filepath.Join(dir, ".."); datadir.MemberDir(dataDir) != parent { // the directory is flat
		dataDir = parent
	}
	salt, err = datadir.PeekLogSalt(vfs.OS(), dataDir)
	return dir, salt, err
}

func oneDirectory(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("%s needs one directory, got %d: pass the data directory of a stopped member",
			cmd.CommandPath(), len(args))
	}
	return nil
}
