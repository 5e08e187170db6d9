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

// isEtcd reports whether the program was invoked under etcd's name, through a link or as a copy.
func isEtcd(program string) bool { return filepath.Base(program) == "etcd" }

// newEtcdCommand is the root command under etcd's name. Without a subcommand it runs a member.
func newEtcdCommand(program string) *cobra.Command {
	root := newNodeOptions(program).command()
	root.Use = "etcd"
	root.Long = "This is Raftsman, installed under the name etcd.\n\n" + root.Long

	root.Version = release.Version
	root.SetVersionTemplate(etcdVersion())
	root.Flags().Bool("version", false, "print the version of the etcd API, and of Raftsman")

	for _, name := range []string{"gateway", "grpc-proxy"} {
		help.Instead(root, name, "this program is Raftsman, which has no proxy; "+
			"run the proxy with etcd's own binary, or give clients the URLs of all members")
	}

	// Messages recommend commands with the program's own path, because it may be installed under no other name.
	return withSubcommands(root)
}

// renamedError puts the path of this program into the commands that an error recommends.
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

// etcdVersion returns the four lines of `etcd --version`, which deployment tools parse, and a fifth for Raftsman.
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
