package config

import (
	"context"
	"net"
	"time"

	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/listen"
)

// Machine holds a member's access to DNS, the network, the disk, object storage and the time. The defaults use the
// operating system. Tests replace them to inject faults and to run in virtual time.
type Machine struct {
	// LookupHost resolves the host names of peers, of Discover and of client URLs.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// LookupAddr does a reverse lookup of a peer's IP address.
	LookupAddr func(ctx context.Context, address string) ([]string, error)
	// Bind opens a port, and Dial connects to a peer.
	Bind listen.Bind
	Dial certs.Dial
	// FS holds the log, and reports the free space of the volume.
	FS vfs.FS
	// OpenLocation opens the object store that holds the backup archive.
	OpenLocation func(location string) (objectstore.Store, error)
	// WallClock is this machine's share in the cluster's time.
	WallClock func() time.Time
	// YieldMemory is memorylimit.Limit.Yield. By default it does nothing, because a process may hold several members.
	YieldMemory func(bytes int64)
	// ReleaseMemory is memorylimit.Releaser.Check. By default it does nothing either.
	ReleaseMemory func()
}

func (m *Machine) setDefaults() {
	if m.LookupHost == nil {
		m.LookupHost = net.DefaultResolver.LookupHost
	}
	if m.LookupAddr == nil {
		m.LookupAddr = net.DefaultResolver.LookupAddr
	}
	if m.Bind == nil {
		m.Bind = listen.System(0o700)
	}
	if m.Dial == nil {
		m.Dial = dialWithOwnLookup(nil)
	}
	if m.FS == nil {
		m.FS = vfs.OS()
	}
	if m.OpenLocation == nil {
		m.OpenLocation = objectstore.Open
	}
	if m.WallClock == nil {
		m.WallClock = time.Now
	}
	if m.YieldMemory == nil {
		m.YieldMemory = func(int64) {}
	}
	if m.ReleaseMemory == nil {
		m.ReleaseMemory = func() {}
	}
}

// dialWithOwnLookup returns a dial function whose calls do not share DNS lookups. dialDNS connects to a name server,
// and is nil except in tests.
//
// A net.Resolver merges concurrent lookups of the same name, and keeps a merged lookup going for as long as new callers
// join. That delays the contact with a peer that has just returned. For example, Docker forwards the name of a stopped
// container to an external name server, which may never answer. After the container has started, a new lookup succeeds
// at once, but a dial that joins the old lookup times out.
func dialWithOwnLookup(dialDNS certs.Dial) certs.Dial {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		dialer := net.Dialer{
			KeepAlive: 5 * time.Second,
			Resolver:  &net.Resolver{Dial: dialDNS},
			Control:   listen.LimitUnsent,
		}
		return dialer.DialContext(ctx, network, address)
	}
}
