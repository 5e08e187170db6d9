package main

import (
	"fmt"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/release"
	"raftsman.dev/node/server/etcdapi"
)

// Raftsman can be installed under the name etcd, as a drop-in replacement for tools that start etcd. This file
// implements the behavior under that name.

// isEtcd reports whether the program was invoked under the name etcd, through a link or as a copy.
func isEtcd(program string) bool { return filepath.Base(program) == "etcd" }

// newEtcdCommand returns the root command for the name etcd. Without a subcommand, it runs a member.
func newEtcdCommand(program string) *cobra.Command {
	root := newMemberCommand(program)
	root.Use = "etcd"
	root.Long = "This is Raftsman, installed under the name etcd.\n\n" + root.Long

	root.Version = release.Version
	root.SetVersionTemplate(etcdVersion())
	root.Flags().Bool("version", false, "print the version of the etcd API, and of Raftsman")

	for _, name := range []string{"gateway", "grpc-proxy"} {
		help.Instead(root, name, "this program is Raftsman, which has no proxy; "+
			"run the proxy with etcd's own binary, or give clients the URLs of all members")
	}

	// Include all of raftsman's subcommands. Error messages suggest them, and the program may not be installed under
	// any other name.
	return withSubcommands(root)
}

// renamedError replaces "raftsman" with the program's actual path in the commands that an error message suggests.
type renamedError struct {
	error
	program string
}

func (e renamedError) Error() string {
	return strings.NewReplacer(
		"`raftsman ", "`"+e.program+" ",
		"\n  raftsman ", "\n  "+e.program+" ",
	).Replace(e.error.Error())
}

func (e renamedError) Unwrap() error { return e.error }

// etcdVersion returns the four lines that `etcd --version` prints, which deployment tools parse, followed by a line
// with the Raftsman version.
func etcdVersion() string {
	return fmt.Sprintf("etcd Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\nRaftsman Version: %s\n",
		etcdapi.Version, gitRevision(), runtime.Version(), runtime.GOOS, runtime.GOARCH, release.Version)
}

func gitRevision() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, setting := range info.Settings {
			if setting.Key == "vcs.revision" {
				return setting.Value
			}
		}
	}
	return "Not provided"
}
