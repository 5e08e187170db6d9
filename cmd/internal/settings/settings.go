package settings

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"raftsman.dev/cmd/internal/input"
	"raftsman.dev/cmd/internal/process"
	"raftsman.dev/cmd/internal/release"
	"raftsman.dev/node"
	"raftsman.dev/node/config"
	"raftsman.dev/node/disk/datadir"
	"raftsman.dev/node/disk/vfs"
	"raftsman.dev/node/raft"
	"raftsman.dev/node/server/certs"
	"raftsman.dev/node/store/compactor"
)

// managedRetention is the default history retention for members that the operator manages. Without a limit, the history
// would fill the volume until writes are rejected. The member applies this default rather than the operator, because
// adding it to the Pod template would replace all Pods.
const managedRetention = "1h"

// Settings holds the flags of `raftsman node`. Most flags are bound directly to cfg. The other fields hold raw values
// that Config converts.
type Settings struct {
	// CheckOnly is set by --check.
	CheckOnly bool

	program        Program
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

	listen        map[certs.Port]*[]config.URL
	listenHTTP    []config.URL
	gateway       bool
	advertisePeer config.URL

	peerCertAuth bool
}

// Program describes the program that runs the member.
type Program struct {
	// Path is the name under which the program was invoked, and AsEtcd is set if that name is etcd.
	Path   string
	AsEtcd bool
	// ClientVariables lists the RAFTSMAN_* variables of the program's other commands, which cause no warning.
	ClientVariables []string
}

// Register adds a member's flags to cmd, and returns the Settings that they are bound to.
func Register(cmd *cobra.Command, program Program) *Settings {
	s := &Settings{}
	s.bind(cmd, program)
	return s
}

// bind resets s, and binds it to new flags of cmd.
func (s *Settings) bind(cmd *cobra.Command, program Program) {
	*s = Settings{
		program: program,
		cfg:     node.Config{Program: program.Path, Version: release.Version, AsEtcd: program.AsEtcd},
		env:     newEnvironment(cmd.Flags(), program.ClientVariables),
	}
	s.registerFlags(cmd)
}

// Config builds the member's configuration from the parsed flags, the environment variables and the configuration file.
// Call it once. The error names the settings that must be changed. The result still needs node.Config.Validate.
func (s *Settings) Config() (node.Config, error) {
	err := s.applySources()
	if err := errors.Join(err, rejectEtcdFlags(s.env.flags)); err != nil {
		return node.Config{}, err
	}
	if err := s.checkEmptyFlags(); err != nil {
		return node.Config{}, err
	}

	cfg := s.cfg
	cfg.AdvertisePeer = s.advertisePeer.Address
	if cfg.DataDir == "" {
		if cfg.DataDir, err = defaultDataDir(cfg); err != nil {
			return cfg, err
		}
	}
	for _, u := range config.SplitList(s.advertise) {
		cfg.AdvertiseClient = append(cfg.AdvertiseClient, config.CanonicalURL(u))
	}
	cfg.DisableGateway = !s.gateway

	log, err := process.NewLog(cmp.Or(s.level, "info"))
	if err != nil {
		return cfg, err
	}
	cfg.Log = log.WithValues("name", cfg.Name)
	cfg.FitLimits()

	if err := errors.Join(s.applyURLs(&cfg), s.checkCertAuth()); err != nil {
		return cfg, err
	}
	if err := cfg.SetInitialCluster(s.listedMembers()); err != nil {
		return cfg, err
	}

	flags := s.env.flags
	if flags.Changed("bootstrap-delay") {
		cfg.BootstrapDelay = s.cfg.BootstrapDelay
	}
	if cfg.SegmentBytes != 0 && (cfg.SegmentBytes < 1<<20 || cfg.SegmentBytes > 64<<20) {
		return cfg, fmt.Errorf("--log-segment-bytes is %d: it must be between %d and %d, or 0 for the default",
			cfg.SegmentBytes, 1<<20, 64<<20)
	}

	compactionIsSet := flags.Changed("auto-compaction-mode") || flags.Changed("auto-compaction-retention")
	if cfg.Managed && !compactionIsSet {
		s.retention = managedRetention
	}
	if period, err := input.ParseDuration(s.retention); err == nil && period >= 24*time.Hour {
		s.retention = period.String() // ParseRetention has no unit for days
	}
	cfg.AutoCompaction, err = compactor.ParseRetention(s.mode, s.retention)
	if err != nil {
		return cfg, err
	}

	for _, text := range s.abandoned {
		id, err := input.ParseID(text)
		if err != nil {
			return cfg, fmt.Errorf("--abandoned-clusters has %q: %w", text, err)
		}
		cfg.AbandonedClusters = append(cfg.AbandonedClusters, raft.ClusterID(id))
	}

	err = s.applyInitialState(&cfg)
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
func (s *Settings) applyInitialState(cfg *node.Config) error {
	if s.initialState != "new" && s.initialState != "existing" {
		return fmt.Errorf("--initial-cluster-state is %q: it must be new or existing", s.initialState)
	}

	cfg.JoinOnly = s.initialState == "existing" && !datadir.HasJoined(vfs.OS(), cfg.DataDir)
	return nil
}

// listedMembers returns --initial-cluster. For a joining member, it drops entries without a name. `etcdctl member add`
// prints such entries for other members that have not started yet, and the joining member does not need them.
func (s *Settings) listedMembers() string {
	entries := config.SplitList(s.initialCluster)
	if s.initialState == "existing" {
		entries = slices.DeleteFunc(entries, func(entry string) bool { return strings.HasPrefix(entry, "=") })
	}
	return strings.Join(entries, ",")
}

// checkCertAuth rejects values of --client-cert-auth and --peer-client-cert-auth that the member would not honor. As in
// etcd, only the CA files determine whether a port requires client certificates.
func (s *Settings) checkCertAuth() error {
	check := func(flag string, required bool, port certs.Port) error {
		hasCA := s.cfg.TLS().Files(port).CA != ""
		switch {
		case !s.env.flags.Changed(flag):
			return nil
		case port == certs.Client && s.cfg.TLSDir != "":
			return fmt.Errorf("--%s conflicts with --tls-dir: remove it, "+
				"because the client-mode file controls this setting", flag)
		case required && !hasCA:
			return fmt.Errorf("--%s needs %s: specify the CA that signs the certificates",
				flag, port.Flag(certs.CAFile))
		}
		return nil
	}

	return errors.Join(
		check("client-cert-auth", s.cfg.ClientCertAuth, certs.Client),
		check("peer-client-cert-auth", s.peerCertAuth, certs.Peer),
	)
}

// applyURLs sets the addresses of all ports. The error lists every URL whose scheme conflicts with the TLS settings.
func (s *Settings) applyURLs(cfg *node.Config) error {
	if err := cfg.TLS().Validate(); err != nil {
		return err
	}

	var errs []error
	for _, port := range certs.Ports() {
		errs = append(errs, cfg.SetListenURLs(port, *s.listen[port]))
	}
	errs = append(errs, cfg.SetClientHTTPURLs(s.listenHTTP))
	if cfg.AdvertisePeer != "" {
		errs = append(errs, cfg.CheckScheme("--initial-advertise-peer-urls", certs.Peer, s.advertisePeer))
	}
	return errors.Join(errs...)
}
