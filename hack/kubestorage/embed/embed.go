// Package embed stands in for etcd's package of this name, as far as Kubernetes' storage tests use it. Instead of one
// server it starts three members of Raftsman, with TCP between them and with fsync.
//
// If RAFTSMAN_STORAGE_ETCD is the path of etcd, it starts three processes of etcd instead.
package embed

import (
	"context"
	"crypto/tls"
	"net/url"
	"os"
	"time"

	"raftsman.dev/hack/e2e/lib/members"
)

// Config has the settings that the tests use.
type Config struct {
	Dir                         string
	WatchProgressNotifyInterval time.Duration

	// The other settings are ignored.
	Name                string
	InitialCluster      string
	ListenPeerUrls      []url.URL
	ListenClientUrls    []url.URL
	AdvertisePeerUrls   []url.URL
	AdvertiseClientUrls []url.URL
	ClientTLSInfo       plainText
	QuotaBackendBytes   int64
	UnsafeNoFsync       bool
	ZapLoggerBuilder    any
}

// NewConfig returns a configuration that leaves the members their defaults.
func NewConfig() *Config { return &Config{} }

// InitialClusterFromName returns a value for an ignored setting.
func (*Config) InitialClusterFromName(string) string { return "" }

// NewZapLoggerBuilder returns a value for an ignored setting.
func NewZapLoggerBuilder(any) any { return nil }

type plainText struct{}

func (plainText) ClientConfig() (*tls.Config, error) { return nil, nil }

// Etcd is a running cluster. It also has the methods of etcd's types for the server and its membership.
type Etcd struct {
	Server *Etcd // the cluster itself
	group  group
}

// group is the members of Raftsman or etcd.
type group interface {
	URLs() []string
	Close() error
}

// StartEtcd starts an empty cluster. It returns an error if a member does not become ready within a minute.
func StartEtcd(cfg *Config) (*Etcd, error) {
	started, err := start(cfg)
	if err != nil {
		return nil, err
	}

	e := &Etcd{group: started}
	e.Server = e
	return e, nil
}

func start(cfg *Config) (group, error) {
	etcd := os.Getenv("RAFTSMAN_STORAGE_ETCD")
	if etcd == "" {
		return startRaftsman(cfg)
	}

	var flags []string
	if interval := cfg.WatchProgressNotifyInterval; interval != 0 {
		flags = append(flags, "--watch-progress-notify-interval="+interval.String())
	}
	return members.Start(context.Background(), members.Etcd(members.Size, []string{etcd}, flags...), cfg.Dir, 0, nil)
}

// Close stops the members. It panics on an error, because it has no other way to fail the test.
func (e *Etcd) Close() {
	if err := e.group.Close(); err != nil {
		panic(err)
	}
}

// Stop is only called for a server that does not become ready, which StartEtcd never returns.
func (*Etcd) Stop() {}

// ReadyNotify returns a closed channel, because StartEtcd has already waited.
func (*Etcd) ReadyNotify() <-chan struct{} { return closed[struct{}]() }

// Err returns a closed channel. Close reports errors.
func (*Etcd) Err() <-chan error { return closed[error]() }

// Cluster returns the cluster itself.
func (e *Etcd) Cluster() *Etcd { return e }

// ClientURLs names all members, so the client spreads its requests over the leader and the followers.
func (e *Etcd) ClientURLs() []string { return e.group.URLs() }

func closed[T any]() <-chan T {
	c := make(chan T)
	close(c)
	return c
}
