package local

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"raftsman.dev/cmd/raftsman/launch"
)

// Config describes a group of members on this machine.
type Config struct {
	// Binary is the raftsman executable; Args are additional flags for every member.
	Binary string
	Args   []string
	// Members is the number of members, from 1 to 9. If DataDir contains more member directories than that, all of them
	// are started.
	Members int
	// KeepSize makes Members apply only to a new cluster. An existing cluster then resumes with the members that it
	// has.
	KeepSize bool
	// DataDir holds a directory and a log file for each member. If it is empty, Run uses a temporary directory, and
	// deletes it at the end.
	DataDir string
	// BasePort is the client port of member 0. Its peer, metrics and admin ports are the next three, and each further
	// member's ports are 10 higher. 0 chooses free ports.
	BasePort int
	// Plain makes the peer and admin ports use plain text. Otherwise they use certificates that Run creates in DataDir.
	Plain bool
	// PagePort is the port of the live page; 0 chooses a free one.
	PagePort int
	// OpenBrowser opens the page once the cluster is ready.
	OpenBrowser bool
	// Out receives progress messages.
	Out io.Writer
}

// Validate checks the settings. The error identifies the invalid flag and explains how to correct it.
func (c *Config) Validate() error {
	switch {
	case c.Members < 1 || c.Members > maxMembers:
		return fmt.Errorf("--members is %d: it must be 1 to %d", c.Members, maxMembers)
	case c.BasePort != 0 && (c.BasePort < 1024 || c.BasePort+launch.PortsPerMember*c.Members > 65536):
		return fmt.Errorf("--base-port is %d: it must be at least 1024, with %d free ports starting at that port, "+
			"or 0 to choose free ports", c.BasePort, launch.PortsPerMember*c.Members)
	case c.PagePort < 0 || c.PagePort > 65535:
		return fmt.Errorf("--page-port is %d: it must be 1 to 65535, or 0 to choose a free port", c.PagePort)
	}

	reserved := []string{
		"--tls-dir", "--peer-cert-file", "--peer-trusted-ca-file", "--admin-cert-file", "--admin-trusted-ca-file",
	}
	for _, name := range reserved {
		if c.flag(name) != "" {
			return fmt.Errorf("%s cannot be passed to the members: remove it, "+
				"because `raftsman local` manages their peer and admin certificates", name)
		}
	}
	return nil
}

// clientScheme returns the scheme of the members' client URLs, which is https if Args configures a server certificate.
func (c *Config) clientScheme() string {
	if c.flag("--cert-file") != "" {
		return "https"
	}
	return "http"
}

// flag returns the value of a flag in Args, or "" if it is not set.
func (c *Config) flag(name string) string {
	for i, arg := range c.Args {
		if value, ok := strings.CutPrefix(arg, name+"="); ok {
			return value
		}
		if arg == name && i+1 < len(c.Args) {
			return c.Args[i+1]
		}
	}
	return ""
}

// endpoints returns the members' client URLs, separated by commas.
func (c *Config) endpoints() string {
	var urls []string
	for _, m := range c.initialMembers() {
		urls = append(urls, c.clientScheme()+"://"+m.Client)
	}
	return strings.Join(urls, ",")
}

// clientFlags returns the flags with which a client command connects to the members. Without --trusted-ca-file, they
// trust the server certificate directly. With that flag, they contain placeholders for a client certificate, because
// the server certificate may not allow client authentication.
func (c *Config) clientFlags() string {
	flags := "--endpoints=" + c.endpoints()
	cert, ca := c.flag("--cert-file"), c.flag("--trusted-ca-file")
	switch {
	case cert == "":
		return flags
	case ca == "":
		return flags + " --cacert=" + cert
	}

	return flags + " --cacert=" + ca + " --cert=CLIENT.crt --key=CLIENT.key"
}

// slots returns the name, files and addresses of every member that the group could have.
func (c *Config) slots() []launch.Member {
	fitting := (65536 - c.BasePort) / launch.PortsPerMember
	return launch.Layout(c.DataDir, c.BasePort, min(maxMembers, fitting))
}

// existingMembers returns the members that have data.
func (c *Config) existingMembers() []launch.Member {
	return slices.DeleteFunc(c.slots(), func(m launch.Member) bool { return !hasData(m) })
}

// initialMembers returns the members to start: all that already have data, plus enough new ones to reach c.Members. The
// existing members may have gaps in their numbering, because members can be added and removed on the live page.
func (c *Config) initialMembers() []launch.Member {
	existing := c.existingMembers()
	if c.KeepSize && len(existing) > 0 {
		return existing
	}

	missing := c.Members - len(existing)
	var members []launch.Member
	for _, m := range c.slots() {
		switch {
		case hasData(m):
			members = append(members, m)
		case missing > 0:
			members = append(members, m)
			missing--
		}
	}
	return members
}

// explainSize returns a message if an existing cluster does not have the requested size, and otherwise "".
func (c *Config) explainSize() string {
	existing := len(c.existingMembers())
	switch {
	case c.KeepSize || existing == 0 || existing == c.Members:
		return ""
	case existing < c.Members:
		return fmt.Sprintf("growing the cluster in %s from %d to %d members: omit --members to keep its size\n",
			c.DataDir, existing, c.Members)
	}
	return fmt.Sprintf("the cluster in %s keeps its %d members, although --members is %d: "+
		"remove members on the live page\n", c.DataDir, existing, c.Members)
}

func hasData(m launch.Member) bool {
	_, err := os.Stat(m.Dir)
	return err == nil && !isRemoved(m)
}
