package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/clientport"
	"raftsman.dev/node/server/etcdapi"
	"raftsman.dev/node/server/listen"
	"raftsman.dev/node/server/login"
	"raftsman.dev/node/store/compactor"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/version"
)

// Config holds the settings of a member. Name and DataDir identify the member: they must be the same at every start.
// The others may change between starts.
type Config struct {
	// Name is the member's name, unique in its cluster. In Kubernetes it is the name of the Pod.
	Name    string
	DataDir string

	// The addresses at which the member listens, as host:port. An empty host stands for all addresses of the machine.
	// If the last two are still empty after Default, these ports stay closed. The client port may also have Unix
	// sockets: see listen.UnixPrefix.
	ListenClient, ListenPeer, ListenMetrics, ListenAdmin string
	// AlsoListen holds further addresses of these ports. They are not advertised.
	AlsoListen map[certs.Port][]string
	// PlainClients are the addresses of the client port that serve plain text although it has a certificate.
	PlainClients []string
	// HTTPClients are the addresses of the client port that serve only HTTP. If there are any, the other addresses
	// serve only gRPC.
	HTTPClients []string
	// DisableGateway turns the JSON gateway off.
	DisableGateway bool
	// AdvertisePeer is the host:port at which peers reach this member. AdvertiseClient are the URLs at which clients
	// reach its client port. Defaults: the addresses at which the member listens.
	AdvertisePeer   string
	AdvertiseClient []string

	// TLSDir holds the certificates of all ports and the client mode. Without it, PeerTLS, AdminTLS and ClientTLS name
	// single files; see certs.Options. The member reloads the files when they change.
	TLSDir                       string
	PeerTLS, AdminTLS, ClientTLS certs.Files
	// PeerNames is certs.Options.PeerNames.
	PeerNames certs.Names
	// AnyPeerAddress is certs.Options.AnyPeerAddress.
	AnyPeerAddress bool
	// ClientCertAuth lets the certificate of a client name its user. TLSDir implies it.
	ClientCertAuth bool
	// CipherSuites is certs.Options.CipherSuites.
	CipherSuites []string
	// TLSMinVersion is certs.Options.MinVersion.
	TLSMinVersion certs.TLSVersion
	// ClientCRL is certs.Options.ClientCRL.
	ClientCRL string
	// MetricsOnlyTLS makes a metrics port with a certificate reject plain text also on loopback and with Insecure.
	MetricsOnlyTLS bool
	// Insecure lets ports without a certificate listen beyond loopback.
	Insecure bool
	// AsEtcd is set if the program was invoked as etcd, by a tool that knows only etcd's flags. An http:// URL then
	// needs no Insecure, addresses are checked as leniently as in etcd, and a local cluster starts sooner.
	AsEtcd bool

	// InitialCluster lists the first members of a new cluster, including this one; see membership.Bootstrapper.
	// Later it only helps to find peers. If it is empty, an empty member waits until it is added to a cluster.
	InitialCluster membership.InitialCluster
	// JoinOnly keeps the member out of a bootstrap: InitialCluster then only helps to find peers.
	JoinOnly bool
	// BootstrapDelay is membership.BootstrapConfig.Delay.
	BootstrapDelay time.Duration
	// Discover is a host:port whose name resolves to the addresses of all members (a headless Service). It is resolved
	// again for every search for a peer.
	Discover string

	Machine

	// Managed says that an operator bootstraps the cluster and changes its membership. It excludes InitialCluster.
	Managed bool

	// Moved confirms that the data directory was moved here from another address and that no copy of it runs there.
	// Without it, a data directory that may be a copy is rejected.
	Moved bool
	// ForceNewCluster makes the member the only voter of a new cluster with its data, as `raftsman new-cluster` does.
	// After one start it is ignored, until the member has started without it. It excludes Managed.
	ForceNewCluster bool

	// ElectionTimeout is how long a follower waits for its leader before it campaigns. Each wait is randomized to 1 to
	// 2 times this value. HeartbeatInterval is the interval between the leader's heartbeats, and the length of a tick.
	// Defaults 1 s and 100 ms. A follower does not wait for a leader whose process has ended.
	ElectionTimeout, HeartbeatInterval time.Duration
	// KeepEntries is the number of applied entries that the log keeps for followers that lag. Default 10,000.
	KeepEntries uint64
	// SegmentBytes is the size of the log's segments. It has no flag. Default: a 64th of the volume, 1 to 64 MiB.
	SegmentBytes int64
	// SnapshotBytesPerSecond bounds the total rate at which this member sends snapshots, at least 1 MiB. It leaves more
	// of disk and network to clients, but the receiver may never catch up if they write faster. Default 0: no limit.
	SnapshotBytesPerSecond int
	// LowSpaceBytes and OutOfSpaceBytes are bounds for the free space on the data directory's volume. If the leader
	// or too many members are below LowSpaceBytes, commands of clients that add data fail with etcd's NOSPACE error.
	// Below OutOfSpaceBytes only root's commands that add no data are accepted. Both states end by themselves once the
	// free space exceeds the bound by a quarter: there is no alarm to disarm. Defaults: an eighth of the volume, at
	// most 1 GiB, and a 16th of it, at most half of LowSpaceBytes.
	LowSpaceBytes, OutOfSpaceBytes int64
	// AutoCompaction is how much history the leader keeps. Default: all of it, as in etcd, because some clients request
	// compactions themselves, such as kube-apiserver.
	AutoCompaction compactor.Retention
	// WatchProgressInterval is the time without events after which a watcher that requested progress notifications
	// receives one. As in etcd, the default is 10 minutes and the minimum 100 ms.
	WatchProgressInterval time.Duration
	// AuditWrites adds every write to the audit log. Otherwise it has only the deletions of several keys.
	AuditWrites bool
	// StoreCheckInterval is the pause between two checks of the whole store. Default 6 hours, at least 1 s. Damage
	// is repaired unless all copies decay within about that time.
	StoreCheckInterval time.Duration
	// Archive copies all changes to a backup repository. Its default interval is 5 s, at least 1 s.
	Archive archive.Config
	// AbandonedClusters are clusters that a recovery or a restore has replaced. A member of one of them moves its data
	// aside when it starts. Backups record them, so that a restore prefers this cluster.
	AbandonedClusters []raft.ClusterID
	// Login configures tokens and password hashes. All members need the same kind of tokens and the same keys.
	Login login.Config
	// Keepalive configures the pings on the gRPC connections of clients.
	Keepalive clientport.Keepalive
	// Limits bound client requests.
	Limits etcdapi.Limits
	// Sizes bound the memory of this member's components. Default: the sizes for 1 GiB of memory.
	Sizes Sizes
	// DrainTimeout bounds how long a stopping member waits for running requests and for a new leader. Default 5 s.
	DrainTimeout time.Duration
	// Pprof serves Go's profiler under /debug/pprof/ on the metrics port. Off by default: a profile costs CPU time and
	// may reveal data to all clients that can connect to that port.
	Pprof bool

	// Started, if set, is called by node.Run whenever the member has opened its ports, with or without a quorum.
	Started func()

	// Program is the name of this program in the commands that messages recommend. Default raftsman.
	Program string
	Version string
	// ClusterVersions is kv.Options.Versions.
	ClusterVersions version.Range
	Log             logr.Logger
}

// Default sets the defaults of all fields that are zero.
func (c *Config) Default() {
	c.ListenClient = cmp.Or(c.ListenClient, "127.0.0.1:2379")
	c.ListenPeer = cmp.Or(c.ListenPeer, "127.0.0.1:2380")
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, time.Second)
	c.HeartbeatInterval = cmp.Or(c.HeartbeatInterval, 100*time.Millisecond)
	c.KeepEntries = cmp.Or(c.KeepEntries, 10_000)
	c.WatchProgressInterval = cmp.Or(c.WatchProgressInterval, 10*time.Minute)
	c.StoreCheckInterval = cmp.Or(c.StoreCheckInterval, 6*time.Hour)
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 5*time.Second)
	c.Archive.Interval = cmp.Or(c.Archive.Interval, 5*time.Second)
	c.Program = cmp.Or(c.Program, "raftsman")
	c.Version = cmp.Or(c.Version, "dev")
	c.ClusterVersions = cmp.Or(c.ClusterVersions, version.Supported())
	c.Machine.setDefaults()

	// etcd has no such ports by default, and a second member on this machine may need their addresses.
	if c.Managed {
		c.ListenMetrics = cmp.Or(c.ListenMetrics, "127.0.0.1:2381")
		c.ListenAdmin = cmp.Or(c.ListenAdmin, "127.0.0.1:2382")
	}

	c.Sizes = cmp.Or(c.Sizes, SizesFor(1<<30))
	c.Limits.Default()
	c.Keepalive.Default()
}

// Validate returns an error for invalid settings. It names the flag and says how to correct it.
func (c *Config) Validate() error {
	return cmp.Or(
		c.validateIdentity(),
		c.validateReplication(),
		c.validateSpace(),
		c.validateClientLimits(),
		c.validateArchive(),
		c.TLS().Validate(),
		c.validateInitialCluster(),
		c.validateAddresses(),
		c.validatePlainText(),
	)
}

func (c *Config) validateIdentity() error {
	switch {
	case c.Name == "":
		return errors.New("--name is missing: give the member a name that is unique in its cluster")
	case c.DataDir == "":
		return errors.New("--data-dir is missing: specify a directory for the member's log and store")
	case c.ForceNewCluster && c.Managed:
		return errors.New("--force-new-cluster and --managed are mutually exclusive: " +
			"recover a cluster of the operator with `kubectl raft recover`")
	}
	return nil
}

func (c *Config) validateReplication() error {
	switch {
	case c.HeartbeatInterval < 5*time.Millisecond:
		return fmt.Errorf("--heartbeat-interval is %v: it must be at least 5ms", c.HeartbeatInterval)
	case c.ElectionTimeout < 3*c.HeartbeatInterval || c.ElectionTimeout > time.Minute:
		return fmt.Errorf("--election-timeout is %v: it must be at least three heartbeat intervals (%v) and at most 1m",
			c.ElectionTimeout, 3*c.HeartbeatInterval)
	case c.SnapshotBytesPerSecond != 0 && c.SnapshotBytesPerSecond < 1<<20:
		return fmt.Errorf("--snapshot-bytes-per-second is %d: it must be at least %d, or 0 for no limit",
			c.SnapshotBytesPerSecond, 1<<20)
	}
	return nil
}

func (c *Config) validateSpace() error {
	negative := c.LowSpaceBytes < 0 || c.OutOfSpaceBytes < 0
	reversed := c.LowSpaceBytes > 0 && c.LowSpaceBytes < c.OutOfSpaceBytes
	if negative || reversed {
		return fmt.Errorf("--low-space-bytes is %d and --out-of-space-bytes is %d: "+
			"they must be positive, and the second no larger than the first", c.LowSpaceBytes, c.OutOfSpaceBytes)
	}
	if c.StoreCheckInterval < time.Second {
		return fmt.Errorf("--store-check-interval is %v: it must be at least 1s", c.StoreCheckInterval)
	}
	return nil
}

func (c *Config) validateClientLimits() error {
	switch {
	case c.Limits.RequestBytes < 0 || c.Limits.RequestBytes > etcdapi.MaxRequestBytes:
		return fmt.Errorf("--max-request-bytes is %d: it must be at most %d, or 0 for the default",
			c.Limits.RequestBytes, etcdapi.MaxRequestBytes)
	case c.Limits.TxnOps < 0:
		return fmt.Errorf("--max-txn-ops is %d: it must be positive, or 0 for the default", c.Limits.TxnOps)
	case c.Limits.TxnWork < 0:
		return fmt.Errorf("--max-txn-work is %d: it must be positive, or 0 for the default", c.Limits.TxnWork)
	case c.Limits.Leases < 0 || c.Limits.Leases > limit.MaxLeases:
		return fmt.Errorf("--max-leases is %d: it must be between 1 and %d, or 0 for the default",
			c.Limits.Leases, limit.MaxLeases)
	case min(c.Keepalive.MinTime, c.Keepalive.Interval, c.Keepalive.Timeout) < 0:
		return errors.New("--grpc-keepalive-min-time, --grpc-keepalive-interval and --grpc-keepalive-timeout " +
			"must be positive, or 0 for their defaults")
	case c.WatchProgressInterval < 100*time.Millisecond:
		return fmt.Errorf("--watch-progress-notify-interval is %v: it must be at least 100ms", c.WatchProgressInterval)
	}
	return nil
}

func (c *Config) validateArchive() error {
	switch {
	case c.Archive.Interval < time.Second:
		return fmt.Errorf("--archive-interval is %v: it must be at least 1s", c.Archive.Interval)
	case c.Archive.Location == "" && c.Archive.SigningKeyFile != "":
		return errors.New("--archive-signing-key is set without --archive: set the location of the archive")
	case c.Archive.Location == "" && len(c.Archive.Recipients) > 0:
		return errors.New("--archive-recipient is set without --archive: set the location of the archive")
	}
	return nil
}

func (c *Config) validateAddresses() error {
	type setting struct{ flag, address string }
	all := []setting{{"--initial-advertise-peer-urls", c.AdvertisePeer}, {"--discover", c.Discover}}
	for _, port := range certs.Ports() {
		for _, address := range slices.DeleteFunc(c.ListenAddresses(port), listen.IsUnix) {
			all = append(all, setting{port.ListenFlag(), address})
		}
	}

	for _, x := range all {
		if _, _, err := net.SplitHostPort(x.address); err != nil && x.address != "" {
			return fmt.Errorf("%s is %q: write it as host:port", x.flag, x.address)
		}
	}

	if err := c.validateClientURLs(); err != nil {
		return err
	}

	switch {
	case !c.AsEtcd:
		return c.CheckAdvertised()
	case len(c.InitialCluster) > 1:
		return c.checkPeerHost()
	}
	return nil
}

// RequestTimeout returns how long a request waits for its outcome. It outlasts a fault of five election timeouts, and
// then an election. Up to an election timeout of 1 s, that is etcd's value.
func (c *Config) RequestTimeout() time.Duration {
	return 5*max(c.ElectionTimeout, time.Second) + 2*c.ElectionTimeout
}

// Ticks returns the length of a duration in ticks, rounded up and at least one.
func (c *Config) Ticks(d time.Duration) int {
	return int(max(1, (d+c.HeartbeatInterval-1)/c.HeartbeatInterval))
}

// SplitList splits a comma-separated list, as in a flag. It removes spaces and empty parts.
func SplitList(s string) []string {
	var all []string
	for _, part := range strings.Split(s, ",") {
		if part = strings.TrimSpace(part); part != "" {
			all = append(all, part)
		}
	}
	return all
}
