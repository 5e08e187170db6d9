package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/go-logr/logr"

	"raftsman.dev/node/backup/archive"
	"raftsman.dev/node/backup/format"
	"raftsman.dev/node/backup/objectstore"
	"raftsman.dev/node/config/list"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/replication/membership"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/clientport"
	"raftsman.dev/node/server/etcdapi"
	"raftsman.dev/node/server/listen"
	"raftsman.dev/node/server/login"
	"raftsman.dev/node/standby"
	"raftsman.dev/node/store/compactor"
	"raftsman.dev/node/store/limit"
	"raftsman.dev/node/version"
)

// Config holds a member's settings. Name and DataDir identify the member. The other fields may change between starts.
type Config struct {
	// Name is the member's name, unique in its cluster. In Kubernetes it is the name of the Pod.
	Name    string
	DataDir string

	// These are the addresses that the member listens on, as host:port. An empty host means all of the machine's
	// addresses. If ListenMetrics or ListenAdmin is still empty after Default, that port is not opened. The client port
	// may also use Unix sockets; see listen.UnixPrefix.
	ListenClient, ListenPeer, ListenMetrics, ListenAdmin string
	// AlsoListen holds additional listen addresses for each port. They are not advertised.
	AlsoListen map[certs.Port][]string
	// PlainClients lists the client addresses that serve plain text even though the client port has a certificate.
	PlainClients []string
	// HTTPClients lists the client addresses that serve only HTTP. If there are any, the other client addresses serve
	// only gRPC.
	HTTPClients []string
	// DisableGateway turns the JSON gateway off.
	DisableGateway bool
	// AdvertisePeer is the host:port at which peers reach this member. AdvertiseClient lists the URLs at which clients
	// reach it. Both default to the listen addresses.
	AdvertisePeer   string
	AdvertiseClient []string

	// TLSDir is a directory with the certificates for all ports, and the client mode. Without it, PeerTLS, AdminTLS and
	// ClientTLS specify individual files; see certs.Options. The member reloads the files when they change.
	TLSDir                       string
	PeerTLS, AdminTLS, ClientTLS certs.Files
	// PeerNames restricts which certificates are accepted from peers; see certs.Options.
	PeerNames certs.Names
	// AnyPeerAddress accepts a peer whose certificate does not match its address; see certs.Options.
	AnyPeerAddress bool
	// ClientCertAuth makes a client's certificate identify its user. TLSDir implies it.
	ClientCertAuth bool
	// CipherSuites lists the cipher suites that TLS 1.2 may use; see certs.Options.
	CipherSuites []string
	// TLSMinVersion is the minimum TLS version on the client and metrics ports; see certs.Options.
	TLSMinVersion certs.TLSVersion
	// ClientCRL is a file with revocation lists for client certificates; see certs.Options.
	ClientCRL string
	// MetricsOnlyTLS makes a metrics port that has a certificate reject plain text, even on loopback or with Insecure.
	MetricsOnlyTLS bool
	// AnonymousMetrics lets clients without a certificate read the metrics port, even in plain text.
	AnonymousMetrics bool
	// Insecure allows ports without a certificate to listen on non-loopback addresses.
	Insecure bool
	// AsEtcd is set if the program was invoked under the name etcd, typically by a tool that knows only etcd's flags.
	// An http:// URL then works without Insecure, addresses are checked as leniently as in etcd, and a local cluster
	// starts faster.
	AsEtcd bool

	// InitialCluster lists the first members of a new cluster, including this member; see bootstrap.Bootstrapper.
	// After the bootstrap it is only used to find peers. If it is empty, a member without data waits to be added to a
	// cluster.
	InitialCluster membership.InitialCluster
	// JoinOnly prevents the member from bootstrapping a cluster. InitialCluster is then only used to find peers.
	JoinOnly bool
	// BootstrapDelay is how long the member waits for an existing cluster to contact it before it takes part in a
	// bootstrap.
	BootstrapDelay time.Duration
	// Discover is a host:port whose host resolves to the addresses of all members, such as a headless Service. It is
	// resolved again each time the member searches for a peer.
	Discover string

	Machine

	// Managed means that the operator bootstraps the cluster and changes its membership. It cannot be combined with
	// InitialCluster.
	Managed bool

	// Moved confirms that the data directory was moved here from another address, and that no copy of it is running
	// there. Without it, a data directory that may be a copy is rejected.
	Moved bool
	// ForceNewCluster makes the member the only voter of a new cluster that keeps its data, like `raftsman
	// new-cluster`. It takes effect once, and is then ignored until the member has started without it. It cannot be
	// combined with Managed.
	ForceNewCluster bool

	// ElectionTimeout is how long a follower waits for its leader before it campaigns. Each wait is randomized to
	// between one and two times this value. A follower does not wait if the leader's process has exited.
	// HeartbeatInterval is the interval between leader heartbeats, and the length of a Raft tick. The defaults are 1 s
	// and 100 ms.
	ElectionTimeout, HeartbeatInterval time.Duration
	// KeepEntries is the number of applied entries that the log keeps for lagging followers. The default is 10,000.
	KeepEntries uint64
	// SegmentBytes is the size of a log segment. The default is 1/64 of the volume, between 1 and 64 MiB.
	SegmentBytes int64
	// SnapshotBytesPerSecond limits the total rate at which this member sends snapshots, and must be at least 1 MiB. A
	// limit leaves more disk and network throughput for clients, but the receiver may never catch up if clients write
	// faster than that. The default of 0 means no limit.
	SnapshotBytesPerSecond int
	// LowSpaceBytes and OutOfSpaceBytes are thresholds for the free space on the data volume.
	//
	// If the leader or too many members are below LowSpaceBytes, client commands that add data fail with etcd's NOSPACE
	// error. Below OutOfSpaceBytes, only root's commands that add no data are accepted. Both states end automatically
	// once the free space exceeds the threshold by a quarter, so there is no alarm to disarm.
	//
	// LowSpaceBytes defaults to a quarter of the store, between 512 MiB and 1 GiB, but at most 1/8 of the volume.
	// OutOfSpaceBytes defaults to 1/16 of the volume, but at most half of LowSpaceBytes.
	LowSpaceBytes, OutOfSpaceBytes int64
	// QuotaBytes is the size of the keys and their history at which the member counts as low on space. There is no
	// quota unless it is positive.
	QuotaBytes int64
	// AutoCompaction specifies how much history the leader keeps. As in etcd, the default is to keep all history,
	// because some clients, such as kube-apiserver, request compactions themselves.
	AutoCompaction compactor.Retention
	// WatchProgressInterval is the time without events after which a watcher that requested progress notifications
	// receives one. As in etcd, the default is 10 minutes and the minimum 100 ms.
	WatchProgressInterval time.Duration
	// AuditWrites adds every write to the audit log. Otherwise the only writes in it are deletions of multiple keys.
	AuditWrites bool
	// StoreCheckInterval is the pause between two integrity checks of the whole store. Damage can be repaired unless
	// all copies are damaged within about that time. The default is 6 hours, and the minimum 1 s.
	StoreCheckInterval time.Duration
	// Archive configures continuous backup of all changes. Its interval defaults to 5 s, and must be at least 1 s.
	Archive archive.Config
	// Follow specifies what the cluster follows while it is a standby.
	Follow standby.Config
	// AbandonedClusters lists the clusters that a recovery or restore has replaced. If the member's data belongs to one
	// of them, the member moves that data aside at startup. Backups record the list, so that a restore prefers the
	// current cluster.
	AbandonedClusters []raft.ClusterID
	// Login configures auth tokens and password hashing. All members must use the same token type and the same keys.
	Login login.Config
	// Keepalive configures the pings on client gRPC connections.
	Keepalive clientport.Keepalive
	// Limits holds the limits on client requests.
	Limits etcdapi.Limits
	// Sizes holds the memory limits of the member's components. The default is SizesFor(1 GiB).
	Sizes Sizes
	// DrainTimeout limits how long a stopping member waits for running requests and for a new leader. The default is 5
	// s.
	DrainTimeout time.Duration
	// Pprof serves Go's profiler under /debug/pprof/ on the metrics port. It is off by default, because profiling costs
	// CPU time and may reveal data to anyone who can connect to that port.
	Pprof bool

	// Started, if set, is called by node.Run each time the member has started, and has either caught up with its
	// cluster or cannot do so until other members are started. With Managed, it is called once the ports are open.
	Started func()
	// Starting, if set, is called by node.Run about every second while the member does work that may take long: opening
	// its data, importing etcd's data, or catching up with a leader.
	Starting func()

	// Program is the program name to use in commands that messages recommend. The default is "raftsman".
	Program string
	Version string
	// ClusterVersions is the range of cluster versions that the member supports. Only mixed-version tests set it.
	ClusterVersions version.Range
	Log             logr.Logger
}

// Default fills in the default for every field that has its zero value.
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

	// Open the metrics and admin ports by default only under the operator. etcd has no such ports by default, and a
	// second member on the same machine may need these addresses.
	if c.Managed {
		c.ListenMetrics = cmp.Or(c.ListenMetrics, "127.0.0.1:2381")
		c.ListenAdmin = cmp.Or(c.ListenAdmin, "127.0.0.1:2382")
	}

	c.Sizes = cmp.Or(c.Sizes, SizesFor(1<<30))
	c.Limits.Default()
	c.Keepalive.Default()
}

// Validate returns an error if a setting is invalid. The error identifies the flag and explains how to correct it.
func (c *Config) Validate() error {
	return cmp.Or(
		c.validateIdentity(),
		c.validateReplication(),
		c.validateSpace(),
		c.validateClientLimits(),
		c.validateArchive(),
		c.validateFollow(),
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
	case c.BootstrapDelay < 0:
		return fmt.Errorf("--bootstrap-delay is %v: it must not be negative", c.BootstrapDelay)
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

	if location := c.Archive.Location; location != "" {
		if err := objectstore.CheckLocation(location); err != nil {
			return fmt.Errorf("--archive: %w", err)
		}
	}

	// Under the operator, the API server checks new recipients. A RaftCluster that was stored with bad recipients must
	// keep serving after an upgrade, so its members only report them in the archive's status.
	keys := format.Keys{Recipients: c.Archive.Recipients}
	if err := keys.Check(); err != nil && !c.Managed {
		return fmt.Errorf("--archive-recipient: %w", err)
	}
	return nil
}

func (c *Config) validateFollow() error {
	f := c.Follow
	if f.Location != "" {
		if err := objectstore.CheckLocation(f.Location); err != nil {
			return fmt.Errorf("--follow: %w", err)
		}
	}
	if f != (standby.Config{}) && f.Location == "" && c.Archive.Location == "" {
		return errors.New("--follow-identity or --follow-public-key has no location: set --follow or --archive")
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

// RequestTimeout returns how long a request waits for its outcome. It is long enough to survive a fault of five
// election timeouts followed by an election. For election timeouts up to 1 s, it equals etcd's request timeout.
func (c *Config) RequestTimeout() time.Duration {
	return 5*max(c.ElectionTimeout, time.Second) + 2*c.ElectionTimeout
}

// Ticks converts a duration to Raft ticks. It rounds up, and returns at least 1.
func (c *Config) Ticks(d time.Duration) int {
	return int(max(1, (d+c.HeartbeatInterval-1)/c.HeartbeatInterval))
}

// SplitList splits a comma-separated flag value. It trims spaces and drops empty elements.
func SplitList(s string) []string { return list.Split(s) }
