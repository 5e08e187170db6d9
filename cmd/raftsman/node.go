package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"google.golang.org/grpc/grpclog"

	"raftsman.dev/cmd/internal/help"
	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/cmd/internal/release"
	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/config/memorylimit"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/logging"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/server/listen"
	"raftsman.dev/node/store/compactor"
)

// managedRetention is the default history retention for members that the operator manages. Without a limit, the history
// would fill the volume until writes are rejected. The member applies this default rather than the operator, because
// adding it to the Pod template would replace all Pods.
const managedRetention = "1h"

// nodeOptions holds the flags of `raftsman node`. Most flags are bound directly to cfg. The other fields hold raw
// values that parse converts.
type nodeOptions struct {
	cfg            node.Config
	env            environment
	configFile     string
	initialCluster string
	initialState   string
	advertise      string
	level          string
	mode           string // --auto-compaction-mode
	retention      string
	abandoned      []string

	listen        map[certs.Port]*urlsFlag
	listenHTTP    urlsFlag
	gateway       bool
	advertisePeer peerURLFlag

	peerCertAuth bool
}

// newNodeCommand returns `raftsman node`, which runs one member.
func newNodeCommand() *cobra.Command {
	cmd := newNodeOptions(os.Args[0]).command()
	addEtcdFlag(cmd.Flags(), "version", "run `raftsman version`", never)
	return cmd
}

func newNodeOptions(program string) *nodeOptions {
	return &nodeOptions{cfg: node.Config{
		Program: program,
		Version: release.Version,
		AsEtcd:  isEtcd(program),
	}}
}

// command returns a new command whose flags are bound to o.
func (o *nodeOptions) command() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "node",
		Short: "Run one member",
		Long: `Run one member of a Raftsman cluster.

Without flags, the command runs a single-member cluster on the loopback interface. For a larger
cluster, pass the same --initial-cluster to all members and start them in any order. Use the same
command line for every restart. If a member has no data and the cluster already exists, the member
waits and logs the command that adds it. With --managed, the operator handles these steps.`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := o.run(cmd) // run may replace o.env, so call it before reading o.env
			return o.env.explain(err)
		},
	}
	cmd.Long += `

You can set every flag with an environment variable, such as RAFTSMAN_DATA_DIR. Flags take
precedence over these variables. etcd's variables, such as ETCD_DATA_DIR, are treated like the
corresponding flags. An etcd flag that is not listed here is ignored with a warning if Raftsman does
not need it. Otherwise, the member fails to start.`
	o.env = newEnvironment(cmd.Flags())

	help.AddFlags(cmd, "Member", o.register)
	help.AddFlags(cmd, "Address", o.registerAddresses)
	help.AddFlags(cmd, "Cluster", o.registerReplication)
	help.AddFlags(cmd, "TLS", o.registerTLS)
	help.AddFlags(cmd, "Client", o.registerClients)
	help.AddFlags(cmd, "Storage", o.registerSpace)
	help.AddFlags(cmd, "Backup and Recovery", o.registerDataSafety)
	registerEtcdFlags(cmd)
	if o.cfg.AsEtcd {
		// Many Patroni playbooks still set enable-v2. Since 3.6, etcd ignores it as a variable and as a file key.
		cmd.Flags().Lookup("enable-v2").Value = &etcdValue{harmless: always}
	}

	input.AllowEmpty(cmd.Flags(), emptyInEtcd...)
	installInputRules(cmd)
	return cmd
}

func (o *nodeOptions) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.cfg.Name, "name", "default",
		"member name; must be unique in the cluster")
	input.Verbatim(f, "name") // it must match the name in the data directory, which may have spaces
	f.StringVar(&o.cfg.DataDir, "data-dir", "",
		"directory for the member's log and store (default NAME.raftsman, or NAME.etcd under the name etcd)")
	f.StringVar(&o.configFile, "config-file", "",
		"path to an etcd YAML configuration file; as in etcd, all other etcd flags and variables are then ignored")
	f.BoolVar(&o.cfg.Pprof, "enable-pprof", false, "serve runtime profiles under /debug/pprof/ on the metrics port")
	f.StringVar(&o.level, "log-level", "info", process.LogLevelUsage)
	f.BoolVar(&o.cfg.AuditWrites, "audit-writes", false,
		"log the caller and keys of every write, but never the values (default: log only multi-key deletes)")
}

func (o *nodeOptions) registerAddresses(cmd *cobra.Command) {
	f := cmd.Flags()
	addURLs := func(port certs.Port, usage string) {
		o.listen[port] = &urlsFlag{}
		f.Var(o.listen[port], strings.TrimPrefix(port.ListenFlag(), "--"), usage)
	}

	o.listen = map[certs.Port]*urlsFlag{}
	addURLs(certs.Client,
		"comma-separated URLs to listen on for client traffic: the etcd v3 API over gRPC and HTTP, /health, "+
			"/version and /metrics (default http://127.0.0.1:2379, or https with TLS)")
	f.Var(&o.listenHTTP, "listen-client-http-urls",
		"separate URLs to listen on for HTTP clients; --listen-client-urls then serves only gRPC (default: none)")
	f.BoolVar(&o.gateway, "enable-grpc-gateway", true, "serve etcd's JSON gateway at /v3/ on the client port")
	addURLs(certs.Peer, "URLs to listen on for peer traffic (default http://127.0.0.1:2380, or https with TLS)")
	addURLs(certs.Metrics,
		"URLs to listen on for /metrics, /livez, /readyz, /health, /version and the status (default: none; "+
			"127.0.0.1:2381 with --managed)")
	addURLs(certs.Admin,
		"URLs to listen on for admin requests from the operator and raftsman local (default: none; "+
			"127.0.0.1:2382 with --managed)")

	o.advertisePeer.address = &o.cfg.AdvertisePeer
	f.Var(&o.advertisePeer, "initial-advertise-peer-urls",
		"peer URL to advertise to the other members (default: its URL in --initial-cluster, "+
			"or the URL in --listen-peer-urls)")
	f.StringVar(&o.advertise, "advertise-client-urls", "",
		"comma-separated URLs to advertise to clients (default: --listen-client-urls; if it has several URLs, "+
			"the first non-loopback URL)")
	f.StringVar(&o.initialCluster, "initial-cluster", "",
		"initial members and their peer URLs, as NAME=URL,NAME=URL; must be the same on all members; "+
			"after bootstrap, used only to find peers (default on loopback: only this member)")
	f.StringVar(&o.initialState, "initial-cluster-state", "new",
		"new: members without data bootstrap a cluster unless it already exists; existing: "+
			"a member without data always waits to be added")
	f.StringVar(&o.cfg.Discover, "discover", "",
		"name:port that resolves to the addresses of all members, such as a headless service")
}

func (o *nodeOptions) registerReplication(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVar(&o.cfg.Managed, "managed", false, "let the operator handle bootstrap and membership changes")
	f.BoolVar(&o.cfg.Moved, "moved", false,
		"confirm that the data directory was moved from another address and that no copy is still running there; "+
			"set this flag for one start only")
	f.Var((*millisecondsFlag)(&o.cfg.ElectionTimeout), "election-timeout",
		"time without contact with the leader after which a follower starts an election, "+
			"such as 1000 or 1s (default 1000)")
	f.Var((*millisecondsFlag)(&o.cfg.HeartbeatInterval), "heartbeat-interval",
		"interval between leader heartbeats (default 100)")
	f.Uint64Var(&o.cfg.KeepEntries, "snapshot-catchup-entries", 0,
		"number of applied entries to keep in the log for slow followers, unless they are large (default 10000)")
	f.IntVar(&o.cfg.SnapshotBytesPerSecond, "snapshot-bytes-per-second", 0,
		"combined rate limit for all snapshots that this member sends to its peers (default: none)")
}

func (o *nodeOptions) registerSpace(cmd *cobra.Command) {
	f := cmd.Flags()
	f.Int64Var(&o.cfg.QuotaBytes, "quota-backend-bytes", 0,
		"size of the keys and their history at which writes that add data are rejected, until a compaction has made "+
			"room (default: none)")
	f.Int64Var(&o.cfg.LowSpaceBytes, "low-space-bytes", 0,
		"free space on the volume below which writes that add data are rejected (default 1/8 of the volume, at most "+
			"512 MiB to 1 GiB, depending on the size of the store)")
	f.Int64Var(&o.cfg.OutOfSpaceBytes, "out-of-space-bytes", 0,
		"free space on the volume below which only root's deletions, compactions and revocations are accepted "+
			"(default 1/16 of the volume, at most half of --low-space-bytes)")
	f.DurationVar(&o.cfg.StoreCheckInterval, "store-check-interval", 0,
		"pause between background checksum scans of the store, which read 4 MiB per second; at least 1s (default 6h)")
	f.StringVar(&o.mode, "auto-compaction-mode", "periodic",
		"how to interpret --auto-compaction-retention: periodic or revision, as in etcd")
	f.StringVar(&o.retention, "auto-compaction-retention", "0",
		"amount of history that auto-compaction retains: 5m, 1 (hour), or a number of revisions; "+
			"0 disables it (default with --managed, if neither flag is set: "+managedRetention+")")
}

func (o *nodeOptions) registerClients(cmd *cobra.Command) {
	f := cmd.Flags()
	f.DurationVar(&o.cfg.WatchProgressInterval, "watch-progress-notify-interval", 0,
		"interval between progress notifications on idle watches that request them, at least 100ms "+
			"(default 10m, as in etcd)")
	f.IntVar(&o.cfg.Limits.RequestBytes, "max-request-bytes", 0,
		"maximum size of a write request in bytes (default 1572864, as in etcd)")
	f.IntVar(&o.cfg.Limits.TxnOps, "max-txn-ops", 0,
		"maximum number of operations in a transaction (default 128, as in etcd)")
	f.IntVar(&o.cfg.Limits.TxnWork, "max-txn-work", 0,
		"maximum number of repeated key visits in a write transaction (default 1000000)")
	f.IntVar(&o.cfg.Limits.Leases, "max-leases", 0,
		"maximum number of leases, up to 2000000; a user without the root role can use about half (default 200000)")
	f.DurationVar(&o.cfg.Keepalive.MinTime, "grpc-keepalive-min-time", 0,
		"minimum interval between client pings; clients that ping more often are disconnected (default 5s, as in etcd)")
	f.DurationVar(&o.cfg.Keepalive.Interval, "grpc-keepalive-interval", 0,
		"idle time after which the member pings a client (default 2h, as in etcd)")
	f.DurationVar(&o.cfg.Keepalive.Timeout, "grpc-keepalive-timeout", 0,
		"time to wait for a ping response before closing the connection (default 20s, as in etcd)")
	f.StringVar(&o.cfg.Login.Token, "auth-token", "simple",
		"token type, which must be the same on all members: simple, "+
			"or jwt,sign-method=METHOD,priv-key=FILE with the options ,pub-key=FILE and ,ttl=5m")
	f.Uint32Var(&o.cfg.Login.TTLSeconds, "auth-token-ttl", 0,
		"idle time in seconds after which a simple token expires (default 300, as in etcd)")
	f.IntVar(&o.cfg.Login.BcryptCost, "bcrypt-cost", 0,
		"bcrypt cost for new password hashes, 4 to 31 (default 10, as in etcd)")
}

func (o *nodeOptions) registerTLS(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.cfg.TLSDir, "tls-dir", "",
		"directory containing the certificates for all ports and the client mode, "+
			"as generated by the certs command; reloaded when it changes")
	f.StringVar(&o.cfg.PeerTLS.Cert, "peer-cert-file", "",
		"PEM certificate that enables mutual TLS between members; reloaded when the file changes")
	f.StringVar(&o.cfg.PeerTLS.Key, "peer-key-file", "", "PEM private key of --peer-cert-file")
	f.StringVar(&o.cfg.PeerTLS.CA, "peer-trusted-ca-file", "",
		"PEM CA bundle for verifying peer certificates")
	f.BoolVar(&o.peerCertAuth, "peer-client-cert-auth", false,
		"require client certificates from peers; implied by --peer-trusted-ca-file")
	f.Var((*allowListFlag)(&o.cfg.PeerNames.CommonNames), "peer-cert-allowed-cn",
		"comma-separated Common Names that are allowed in peer certificates")
	f.Var((*allowListFlag)(&o.cfg.PeerNames.Hosts), "peer-cert-allowed-hostname",
		"comma-separated host names; a peer certificate must be valid for one of them")
	f.BoolVar(&o.cfg.AnyPeerAddress, "peer-skip-client-san-verification", false,
		"accept a peer even if its certificate is not valid for the address that it connects from")
	f.StringVar(&o.cfg.AdminTLS.Cert, "admin-cert-file", "",
		"PEM certificate that enables mutual TLS on the admin port (default: --peer-cert-file)")
	f.StringVar(&o.cfg.AdminTLS.Key, "admin-key-file", "",
		"PEM private key of --admin-cert-file (default: --peer-key-file)")
	f.StringVar(&o.cfg.AdminTLS.CA, "admin-trusted-ca-file", "",
		"PEM CA bundle for verifying operator certificates (default: --peer-trusted-ca-file)")
	f.StringVar(&o.cfg.ClientTLS.Cert, "cert-file", "",
		"PEM certificate that enables TLS on the client and metrics ports; reloaded when the file changes")
	f.StringVar(&o.cfg.ClientTLS.Key, "key-file", "", "PEM private key of --cert-file")
	f.StringVar(&o.cfg.ClientTLS.CA, "trusted-ca-file", "",
		"PEM CA bundle for verifying clients; every client must present a certificate signed by one of these CAs")
	f.BoolVar(&o.cfg.ClientCertAuth, "client-cert-auth", false,
		"use the client certificate's Common Name as the user name; requires --trusted-ca-file; implied by --tls-dir")
	f.StringVar(&o.cfg.ClientCRL, "client-crl-file", "",
		"client certificate revocation list (CRL), in DER or PEM; reloaded when the file changes")
	f.BoolVar(&o.cfg.AnonymousMetrics, "anonymous-metrics", false,
		"serve the metrics and the status on the metrics port without a client certificate, over HTTP and HTTPS")
	f.StringVar((*string)(&o.cfg.TLSMinVersion), "tls-min-version", "",
		"minimum TLS version on the client and metrics ports: TLS1.2 or TLS1.3 (default: TLS1.3 with --tls-dir, "+
			"otherwise TLS1.2)")
	f.Var((*allowListFlag)(&o.cfg.CipherSuites), "cipher-suites",
		"comma-separated cipher suites that TLS 1.2 may use (default: all with ECDHE, and GCM or CHACHA20)")
	f.BoolVar(&o.cfg.Insecure, "insecure", false,
		"allow ports without TLS to listen on non-loopback addresses; "+
			"anyone who can reach them has full control of the cluster")
}

func (o *nodeOptions) registerDataSafety(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.cfg.Archive.Location, "archive", "",
		"backup location to which the leader continuously archives changes; must be the same on all members; "+
			"see raftsman backup --help")
	f.StringArrayVar(&o.cfg.Archive.Recipients, "archive-recipient", nil,
		"age public key with which to encrypt the archive; can be repeated")
	f.StringVar(&o.cfg.Archive.SigningKeyFile, "archive-signing-key", "",
		"file with the private key that signs the archive; see raftsman backup keygen")
	f.DurationVar(&o.cfg.Archive.Interval, "archive-interval", 0,
		"interval between archive uploads (default 5s)")
	f.StringVar(&o.cfg.Follow.Location, "follow", "",
		"backup location whose archive the cluster follows as a standby, without serving clients; "+
			"once promoted, the cluster keeps serving until it finds a successor at a start")
	f.StringVar(&o.cfg.Follow.IdentityFile, "follow-identity", "",
		"file with the age private keys that decrypt the followed archive")
	f.StringVar(&o.cfg.Follow.PublicKeyFile, "follow-public-key", "",
		"file with the public keys of which one must have signed the followed archive")
	f.BoolVar(&o.cfg.ForceNewCluster, "force-new-cluster", false,
		"recover from quorum loss: make this member the only member of a new cluster, keeping its data; "+
			"after one start, the flag is ignored until the member has started without it")
	f.StringSliceVar(&o.abandoned, "abandoned-clusters", nil,
		"comma-separated IDs of clusters that were replaced by a recovery or restore; "+
			"a member of such a cluster moves its data aside and starts empty, "+
			"and backups record these clusters as replaced")
}

// run parses the flags, and runs the member until it fails or the process receives a shutdown signal.
func (o *nodeOptions) run(cmd *cobra.Command) error {
	socketMode := keepPrivate() // as in etcd, the inherited umask controls access to Unix sockets
	ignoreHangupWithoutTerminal()

	cfg, err := o.parse(cmd)
	if err != nil {
		return err
	}

	o.env.warn(cfg.Log)
	if len(*o.listen[certs.Client]) == 0 && runsInContainer() {
		logging.Warn(cfg.Log, "listening only on loopback, which a published port does not reach: "+
			"with -p 127.0.0.1:2379:2379, add `node --listen-client-urls http://0.0.0.0:2379 "+
			"--advertise-client-urls http://127.0.0.1:2379 --insecure` after the image's name. "+
			"With another -p or the host's network, that gives full access to other machines: "+
			"use TLS there (docs/guides/standalone.md)")
	}
	cfg.Bind = listen.System(socketMode)
	notifySystemd(&cfg)

	memory, err := process.LimitMemory(cfg.Log)
	if err != nil {
		return err
	}
	if memory.Memory < config.MinMemory {
		logging.Warn(cfg.Log, "this member has less memory than it needs: raise its memory limit",
			"usable", memory.Memory, "needed", config.MinMemory)
	}
	cfg.Sizes = config.SizesWithin(memory)
	cfg.YieldMemory = memory.Yield
	cfg.ReleaseMemory = new(memorylimit.Releaser).Check

	// gRPC and its JSON gateway log client errors as server errors, in their own format. Demote them to debug level.
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, debugLines{cfg.Log}))

	ctx, stop := process.UntilSignal(cmd.Context())
	defer stop()
	err = node.Run(ctx, cfg)
	if cfg.Managed {
		return errors.Join(err, reportRefusedData(terminationLog, err))
	}
	return err
}

// ignoreHangupWithoutTerminal ignores SIGHUP if the member runs as a service. Certificate renewal and log rotation
// hooks send SIGHUP to request a reload, which a member does automatically. If there is a terminal, SIGHUP means that
// the user has closed it, and still stops the member.
func ignoreHangupWithoutTerminal() {
	terminal, err := os.Open("/dev/tty")
	if err != nil {
		signal.Ignore(syscall.SIGHUP)
		return
	}
	_ = terminal.Close() // nothing was written
}

// runsInContainer reports whether this process is PID 1 of a container, or runs under Docker's --init.
func runsInContainer() bool {
	_, err := os.Stat("/sbin/docker-init")
	return os.Getpid() == 1 || err == nil
}

// parse builds the member's configuration from the flags, the environment variables and the configuration file.
func (o *nodeOptions) parse(cmd *cobra.Command) (node.Config, error) {
	cmd, err := o.applySettings(cmd)
	if err := errors.Join(err, rejectEtcdFlags(cmd, nil)); err != nil {
		return node.Config{}, err
	}
	if err := o.checkEmptyFlags(cmd.Flags()); err != nil {
		return node.Config{}, err
	}

	cfg := o.cfg
	if cfg.DataDir == "" {
		if cfg.DataDir, err = defaultDataDir(cfg); err != nil {
			return cfg, err
		}
	}
	for _, u := range config.SplitList(o.advertise) {
		cfg.AdvertiseClient = append(cfg.AdvertiseClient, config.CanonicalURL(u))
	}
	cfg.DisableGateway = !o.gateway

	log, err := process.NewLog(cmp.Or(o.level, "info"))
	if err != nil {
		return cfg, err
	}
	cfg.Log = log.WithValues("name", cfg.Name)
	cfg.FitLimits()

	if err := errors.Join(o.applyURLs(&cfg), o.checkCertAuth(cmd)); err != nil {
		return cfg, err
	}
	if err := cfg.SetInitialCluster(o.listedMembers()); err != nil {
		return cfg, err
	}

	flags := cmd.Flags()
	compactionIsSet := flags.Changed("auto-compaction-mode") || flags.Changed("auto-compaction-retention")
	if cfg.Managed && !compactionIsSet {
		o.retention = managedRetention
	}
	if period, err := input.ParseDuration(o.retention); err == nil && period >= 24*time.Hour {
		o.retention = period.String() // ParseRetention has no unit for days
	}
	cfg.AutoCompaction, err = compactor.ParseRetention(o.mode, o.retention)
	if err != nil {
		return cfg, err
	}

	for _, text := range o.abandoned {
		var id idFlag[raft.ClusterID]
		if err := id.Set(text); err != nil {
			return cfg, fmt.Errorf("--abandoned-clusters has %q: %w", text, err)
		}
		cfg.AbandonedClusters = append(cfg.AbandonedClusters, id.id)
	}

	err = o.applyInitialState(&cfg)
	return cfg, err
}

// defaultDataDir returns the default for --data-dir, which is NAME.raftsman, or NAME.etcd if the program runs under the
// name etcd. It returns an error if that directory has no data but the other one exists. Otherwise the member would
// serve an empty store, without authentication, to the existing clients.
func defaultDataDir(cfg node.Config) (string, error) {
	own, other := cfg.Name+".raftsman", cfg.Name+".etcd"
	if cfg.AsEtcd {
		own, other = other, own
	}

	// Check only that the other directory exists, without reading it. It may belong to another user, or be a link to a
	// volume.
	exists := func(path string) bool {
		_, err := os.Lstat(path)
		return err == nil
	}
	files, err := datadir.Locate(vfs.OS(), own)
	if err == nil && exists(other) && !exists(files) { // the start reports any error
		return "", fmt.Errorf("the data directory %[1]s exists, but this member would start empty in %[2]s: "+
			"pass --data-dir %[1]s to use the existing data, or --data-dir %[2]s to start empty", other, own)
	}
	return own, nil
}

// applyInitialState prevents an empty member with --initial-cluster-state=existing from bootstrapping a cluster.
// Otherwise, if all members had the wrong --data-dir, they would form an empty cluster in place of the existing one.
func (o *nodeOptions) applyInitialState(cfg *node.Config) error {
	if o.initialState != "new" && o.initialState != "existing" {
		return fmt.Errorf("--initial-cluster-state is %q: it must be new or existing", o.initialState)
	}

	cfg.JoinOnly = o.initialState == "existing" && !datadir.HasJoined(vfs.OS(), cfg.DataDir)
	return nil
}

// listedMembers returns --initial-cluster. For a joining member, it drops entries without a name. `etcdctl member add`
// prints such entries for other members that have not started yet, and the joining member does not need them.
func (o *nodeOptions) listedMembers() string {
	entries := config.SplitList(o.initialCluster)
	if o.initialState == "existing" {
		entries = slices.DeleteFunc(entries, func(entry string) bool { return strings.HasPrefix(entry, "=") })
	}
	return strings.Join(entries, ",")
}

// checkCertAuth rejects values of --client-cert-auth and --peer-client-cert-auth that the member would not honor. As in
// etcd, only the CA files determine whether a port requires client certificates.
func (o *nodeOptions) checkCertAuth(cmd *cobra.Command) error {
	check := func(flag string, required bool, port certs.Port) error {
		hasCA := o.cfg.TLS().Files(port).CA != ""
		switch {
		case !cmd.Flags().Changed(flag):
			return nil
		case port == certs.Client && o.cfg.TLSDir != "":
			return fmt.Errorf("--%s conflicts with --tls-dir: remove it, "+
				"because the client-mode file controls this setting", flag)
		case required && !hasCA:
			return fmt.Errorf("--%s needs %s: specify the CA that signs the certificates",
				flag, port.Flag(certs.CAFile))
		}
		return nil
	}

	return errors.Join(
		check("client-cert-auth", o.cfg.ClientCertAuth, certs.Client),
		check("peer-client-cert-auth", o.peerCertAuth, certs.Peer),
	)
}

// applyURLs sets the addresses of all ports. The error lists every URL whose scheme conflicts with the TLS settings.
func (o *nodeOptions) applyURLs(cfg *node.Config) error {
	if err := cfg.TLS().Validate(); err != nil {
		return err
	}

	var errs []error
	for _, port := range certs.Ports() {
		errs = append(errs, cfg.SetListenURLs(port, *o.listen[port]))
	}
	errs = append(errs, cfg.SetClientHTTPURLs(o.listenHTTP))
	if cfg.AdvertisePeer != "" {
		errs = append(errs, cfg.CheckScheme("--initial-advertise-peer-urls", certs.Peer, o.advertisePeer.url()))
	}
	return errors.Join(errs...)
}

// debugLines is an io.Writer that logs each line at debug level.
type debugLines struct{ log logr.Logger }

// Write logs one line. It never fails.
func (d debugLines) Write(line []byte) (int, error) {
	d.log.V(1).Info("gRPC reports an error", "error", strings.TrimSpace(string(line)))
	return len(line), nil
}
