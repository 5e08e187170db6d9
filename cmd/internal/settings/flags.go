package settings

import (
	"strings"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/node/config"
	"raftsman.dev/node/server/certs"
)

// registerFlags adds all flags to cmd, in the groups that the help shows.
func (s *Settings) registerFlags(cmd *cobra.Command) {
	help.AddFlags(cmd, "Member", s.registerMember)
	help.AddFlags(cmd, "Address", s.registerAddresses)
	help.AddFlags(cmd, "Cluster", s.registerReplication)
	help.AddFlags(cmd, "TLS", s.registerTLS)
	help.AddFlags(cmd, "Client", s.registerClients)
	help.AddFlags(cmd, "Storage", s.registerSpace)
	help.AddFlags(cmd, "Backup and Recovery", s.registerDataSafety)
	registerEtcdFlags(cmd)
	if s.cfg.AsEtcd {
		// Many Patroni playbooks still set enable-v2. Since 3.6, etcd ignores it as a variable and as a file key.
		cmd.Flags().Lookup("enable-v2").Value = &etcdValue{harmless: always}
	}

	input.AllowEmpty(cmd.Flags(), emptyInEtcd...)
	input.Install(cmd)
}

func (s *Settings) registerMember(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.cfg.Name, "name", "default",
		"member name; must be unique in the cluster")
	input.Verbatim(f, "name") // it must match the name in the data directory, which may have spaces
	f.StringVar(&s.cfg.DataDir, "data-dir", "",
		"directory for the member's log and store (default NAME.raftsman, or NAME.etcd under the name etcd)")
	f.StringVar(&s.configFile, "config-file", "",
		"path to an etcd YAML configuration file; as in etcd, all other etcd flags and variables are then ignored")
	f.BoolVar(&s.CheckOnly, "check", false,
		"validate the settings and the files that they specify, and exit; opens no port and changes no file")
	f.BoolVar(&s.cfg.Pprof, "enable-pprof", false, "serve runtime profiles under /debug/pprof/ on the metrics port")
	f.StringVar(&s.level, "log-level", "info", process.LogLevelUsage)
	f.BoolVar(&s.cfg.AuditWrites, "audit-writes", false,
		"log the caller and keys of every write, but never the values (default: log only multi-key deletes)")
}

func (s *Settings) registerAddresses(cmd *cobra.Command) {
	f := cmd.Flags()
	addURLs := func(port certs.Port, usage string) {
		s.listen[port] = new([]config.URL)
		f.Var(listenURLs(s.listen[port]), strings.TrimPrefix(port.ListenFlag(), "--"), usage)
	}

	s.listen = map[certs.Port]*[]config.URL{}
	addURLs(certs.Client,
		"comma-separated URLs to listen on for client traffic: the etcd v3 API over gRPC and HTTP, /health, "+
			"/version and /metrics (default http://127.0.0.1:2379, or https with TLS)")
	f.Var(listenURLs(&s.listenHTTP), "listen-client-http-urls",
		"separate URLs to listen on for HTTP clients; --listen-client-urls then serves only gRPC (default: none)")
	f.BoolVar(&s.gateway, "enable-grpc-gateway", true, "serve etcd's JSON gateway at /v3/ on the client port")
	addURLs(certs.Peer, "URLs to listen on for peer traffic (default http://127.0.0.1:2380, or https with TLS)")
	addURLs(certs.Metrics,
		"URLs to listen on for /metrics, /livez, /readyz, /health, /version and the status (default: none; "+
			"127.0.0.1:2381 with --managed)")
	addURLs(certs.Admin,
		"URLs to listen on for admin requests from the operator and raftsman local (default: none; "+
			"127.0.0.1:2382 with --managed)")

	f.Var(peerURL(&s.advertisePeer), "initial-advertise-peer-urls",
		"peer URL to advertise to the other members (default: its URL in --initial-cluster, "+
			"or the URL in --listen-peer-urls)")
	f.StringVar(&s.advertise, "advertise-client-urls", "",
		"comma-separated URLs to advertise to clients (default: --listen-client-urls; if it has several URLs, "+
			"the first non-loopback URL)")
	f.StringVar(&s.initialCluster, "initial-cluster", "",
		"initial members and their peer URLs, as NAME=URL,NAME=URL; must be the same on all members; "+
			"after bootstrap, used only to find peers (default on loopback: only this member)")
	f.StringVar(&s.initialState, "initial-cluster-state", "new",
		"new: members without data bootstrap a cluster unless it already exists; existing: "+
			"a member without data always waits to be added")
	f.StringVar(&s.cfg.Discover, "discover", "",
		"name:port that resolves to the addresses of all members, such as a headless service")
}

func (s *Settings) registerReplication(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVar(&s.cfg.Managed, "managed", false, "let the operator handle bootstrap and membership changes")
	f.Var(input.Duration(&s.cfg.BootstrapDelay, 0), "bootstrap-delay",
		"time for which a member without data waits to be contacted by an existing cluster before it bootstraps "+
			"a new one; 0s is safe only if you never add members (default: up to 12s, depending on --initial-cluster)")
	f.BoolVar(&s.cfg.Moved, "moved", false,
		"confirm that the data directory was moved from another address and that no copy is still running there; "+
			"set this flag for one start only")
	f.Var(milliseconds(&s.cfg.ElectionTimeout), "election-timeout",
		"time without contact with the leader after which a follower starts an election, "+
			"such as 1000 or 1s (default 1000)")
	f.Var(milliseconds(&s.cfg.HeartbeatInterval), "heartbeat-interval",
		"interval between leader heartbeats (default 100)")
	f.Uint64Var(&s.cfg.KeepEntries, "snapshot-catchup-entries", 0,
		"number of applied entries to keep in the log for slow followers, unless they are large (default 10000)")
	f.Var(input.Bytes(&s.cfg.SnapshotBytesPerSecond), "snapshot-bytes-per-second",
		"combined rate limit for all snapshots that this member sends to its peers (default: none)")
}

func (s *Settings) registerSpace(cmd *cobra.Command) {
	f := cmd.Flags()
	f.Var(input.Bytes(&s.cfg.QuotaBytes), "quota-backend-bytes",
		"size of the keys and their history at which writes that add data are rejected, until a compaction has made "+
			"room (default: none)")
	f.Var(input.Bytes(&s.cfg.LowSpaceBytes), "low-space-bytes",
		"free space on the volume below which writes that add data are rejected (default 1/8 of the volume, at most "+
			"512 MiB to 1 GiB, depending on the size of the store)")
	f.Var(input.Bytes(&s.cfg.OutOfSpaceBytes), "out-of-space-bytes",
		"free space on the volume below which only root's deletions, compactions and revocations are accepted "+
			"(default 1/16 of the volume, at most half of --low-space-bytes)")
	f.Var(input.Bytes(&s.cfg.SegmentBytes), "log-segment-bytes",
		"size of a file of the write-ahead log, of which a member preallocates two; 1 to 64 MiB "+
			"(default 1/64 of the volume)")
	f.Var(input.Duration(&s.cfg.StoreCheckInterval, 0), "store-check-interval",
		"pause between background checksum scans of the store, which read 4 MiB per second; at least 1s (default 6h)")
	f.StringVar(&s.mode, "auto-compaction-mode", "periodic",
		"how to interpret --auto-compaction-retention: periodic or revision, as in etcd")
	f.StringVar(&s.retention, "auto-compaction-retention", "0",
		"amount of history that auto-compaction retains: 5m, 1 (hour), or a number of revisions; "+
			"0 disables it (default with --managed, if neither flag is set: "+managedRetention+")")
}

func (s *Settings) registerClients(cmd *cobra.Command) {
	f := cmd.Flags()
	f.Var(input.Duration(&s.cfg.WatchProgressInterval, 0), "watch-progress-notify-interval",
		"interval between progress notifications on idle watches that request them, at least 100ms "+
			"(default 10m, as in etcd)")
	f.Var(input.Bytes(&s.cfg.Limits.RequestBytes), "max-request-bytes",
		"maximum size of a write request in bytes (default 1572864, as in etcd)")
	f.IntVar(&s.cfg.Limits.TxnOps, "max-txn-ops", 0,
		"maximum number of operations in a transaction (default 128, as in etcd)")
	f.IntVar(&s.cfg.Limits.TxnWork, "max-txn-work", 0,
		"maximum number of repeated key visits in a write transaction (default 1000000)")
	f.IntVar(&s.cfg.Limits.Leases, "max-leases", 0,
		"maximum number of leases, up to 2000000; a user without the root role can use about half (default 200000)")
	f.Var(input.Duration(&s.cfg.Keepalive.MinTime, 0), "grpc-keepalive-min-time",
		"minimum interval between client pings; clients that ping more often are disconnected (default 5s, as in etcd)")
	f.Var(input.Duration(&s.cfg.Keepalive.Interval, 0), "grpc-keepalive-interval",
		"idle time after which the member pings a client (default 2h, as in etcd)")
	f.Var(input.Duration(&s.cfg.Keepalive.Timeout, 0), "grpc-keepalive-timeout",
		"time to wait for a ping response before closing the connection (default 20s, as in etcd)")
	f.StringVar(&s.cfg.Login.Token, "auth-token", "simple",
		"token type, which must be the same on all members: simple, "+
			"or jwt,sign-method=METHOD,priv-key=FILE with the options ,pub-key=FILE and ,ttl=5m")
	f.Uint32Var(&s.cfg.Login.TTLSeconds, "auth-token-ttl", 0,
		"idle time in seconds after which a simple token expires (default 300, as in etcd)")
	f.IntVar(&s.cfg.Login.BcryptCost, "bcrypt-cost", 0,
		"bcrypt cost for new password hashes, 4 to 31 (default 10, as in etcd)")
}

func (s *Settings) registerTLS(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.cfg.TLSDir, "tls-dir", "",
		"directory containing the certificates for all ports and the client mode, "+
			"as generated by the certs command; reloaded when it changes")
	f.StringVar(&s.cfg.PeerTLS.Cert, "peer-cert-file", "",
		"PEM certificate that enables mutual TLS between members; reloaded when the file changes")
	f.StringVar(&s.cfg.PeerTLS.Key, "peer-key-file", "", "PEM private key of --peer-cert-file")
	f.StringVar(&s.cfg.PeerTLS.CA, "peer-trusted-ca-file", "",
		"PEM CA bundle for verifying peer certificates")
	f.BoolVar(&s.peerCertAuth, "peer-client-cert-auth", false,
		"require client certificates from peers; implied by --peer-trusted-ca-file")
	f.Var(allowList(&s.cfg.PeerNames.CommonNames), "peer-cert-allowed-cn",
		"comma-separated Common Names that are allowed in peer certificates")
	f.Var(allowList(&s.cfg.PeerNames.Hosts), "peer-cert-allowed-hostname",
		"comma-separated host names; a peer certificate must be valid for one of them")
	f.BoolVar(&s.cfg.AnyPeerAddress, "peer-skip-client-san-verification", false,
		"accept a peer even if its certificate is not valid for the address that it connects from")
	f.StringVar(&s.cfg.AdminTLS.Cert, "admin-cert-file", "",
		"PEM certificate that enables mutual TLS on the admin port (default: --peer-cert-file)")
	f.StringVar(&s.cfg.AdminTLS.Key, "admin-key-file", "",
		"PEM private key of --admin-cert-file (default: --peer-key-file)")
	f.StringVar(&s.cfg.AdminTLS.CA, "admin-trusted-ca-file", "",
		"PEM CA bundle for verifying operator certificates (default: --peer-trusted-ca-file)")
	f.StringVar(&s.cfg.ClientTLS.Cert, "cert-file", "",
		"PEM certificate that enables TLS on the client and metrics ports; reloaded when the file changes")
	f.StringVar(&s.cfg.ClientTLS.Key, "key-file", "", "PEM private key of --cert-file")
	f.StringVar(&s.cfg.ClientTLS.CA, "trusted-ca-file", "",
		"PEM CA bundle for verifying clients; every client must present a certificate signed by one of these CAs")
	f.BoolVar(&s.cfg.ClientCertAuth, "client-cert-auth", false,
		"use the client certificate's Common Name as the user name; requires --trusted-ca-file; implied by --tls-dir")
	f.StringVar(&s.cfg.ClientCRL, "client-crl-file", "",
		"client certificate revocation list (CRL), in DER or PEM; reloaded when the file changes")
	f.BoolVar(&s.cfg.AnonymousMetrics, "anonymous-metrics", false,
		"serve the metrics and the status on the metrics port without a client certificate, over HTTP and HTTPS")
	f.StringVar((*string)(&s.cfg.TLSMinVersion), "tls-min-version", "",
		"minimum TLS version on the client and metrics ports: TLS1.2 or TLS1.3 (default: TLS1.3 with --tls-dir, "+
			"otherwise TLS1.2)")
	f.Var(allowList(&s.cfg.CipherSuites), "cipher-suites",
		"comma-separated cipher suites that TLS 1.2 may use (default: all with ECDHE, and GCM or CHACHA20)")
	f.BoolVar(&s.cfg.Insecure, "insecure", false,
		"allow ports without TLS to listen on non-loopback addresses; "+
			"anyone who can reach them has full control of the cluster")
}

func (s *Settings) registerDataSafety(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.cfg.Archive.Location, "archive", "",
		"backup location to which the leader continuously archives changes; must be the same on all members; "+
			"see raftsman backup --help")
	f.StringArrayVar(&s.cfg.Archive.Recipients, "archive-recipient", nil,
		"age public key with which to encrypt the archive; can be repeated")
	f.StringVar(&s.cfg.Archive.SigningKeyFile, "archive-signing-key", "",
		"file with the private key that signs the archive; see raftsman backup keygen")
	f.Var(input.Duration(&s.cfg.Archive.Interval, 0), "archive-interval",
		"interval between archive uploads (default 5s)")
	f.StringVar(&s.cfg.Follow.Location, "follow", "",
		"backup location whose archive the cluster follows as a standby, without serving clients; "+
			"once promoted, the cluster keeps serving until it finds a successor at a start")
	f.StringVar(&s.cfg.Follow.IdentityFile, "follow-identity", "",
		"file with the age private keys that decrypt the followed archive")
	f.StringVar(&s.cfg.Follow.PublicKeyFile, "follow-public-key", "",
		"file with the public keys of which one must have signed the followed archive")
	f.BoolVar(&s.cfg.ForceNewCluster, "force-new-cluster", false,
		"recover from quorum loss: make this member the only member of a new cluster, keeping its data; "+
			"after one start, the flag is ignored until the member has started without it")
	f.StringSliceVar(&s.abandoned, "abandoned-clusters", nil,
		"comma-separated IDs of clusters that were replaced by a recovery or restore; "+
			"a member of such a cluster moves its data aside and starts empty, "+
			"and backups record these clusters as replaced")
}
