package config

import (
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/server/etcdapi"
)

// TestValidate changes a valid configuration in one way per case, and checks that each invalid setting is rejected with
// an error that mentions its flag.
func TestValidate(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Config)
		flag   string // empty if the setting is valid
	}{
		"defaults":              {func(*Config) {}, ""},
		"no name":               {func(c *Config) { c.Name = "" }, "--name"},
		"two ways to bootstrap": {func(c *Config) { c.Managed, c.InitialCluster = true, Alone("a") }, "--managed"},
		"progress every 1 ms": {
			func(c *Config) { c.WatchProgressInterval = time.Millisecond },
			"--watch-progress-notify-interval",
		},
		"election before contact": {func(c *Config) { c.ElectionTimeout = c.HeartbeatInterval }, "--election-timeout"},
		"largest requests":        {func(c *Config) { c.Limits.RequestBytes = etcdapi.MaxRequestBytes }, ""},
		"requests above an entry": {
			func(c *Config) { c.Limits.RequestBytes = etcdapi.MaxRequestBytes + 1 },
			"--max-request-bytes",
		},
		"negative request size":    {func(c *Config) { c.Limits.RequestBytes = -5 }, "--max-request-bytes"},
		"negative operation count": {func(c *Config) { c.Limits.TxnOps = -1 }, "--max-txn-ops"},
		"negative work":            {func(c *Config) { c.Limits.TxnWork = -1 }, "--max-txn-work"},
		"too many leases":          {func(c *Config) { c.Limits.Leases = 1 << 30 }, "--max-leases"},
		"out of space before low": {func(c *Config) {
			c.LowSpaceBytes = 1
			c.OutOfSpaceBytes = 2
		}, "--low-space-bytes"},
		// Without a certificate, a port may listen on a non-loopback address only with Insecure.
		"plain clients beyond loopback": {func(c *Config) { c.ListenClient = "10.0.0.1:1" }, "--listen-client-urls"},
		"plain peers beyond loopback":   {func(c *Config) { c.ListenPeer = "host:1" }, "--listen-peer-urls is not"},
		"plain metrics everywhere":      {func(c *Config) { c.ListenMetrics = ":1" }, "--listen-metrics-urls is not"},
		"plain admin everywhere":        {func(c *Config) { c.ListenAdmin = "[::]:1" }, "--insecure"},
		"insecure":                      {func(c *Config) { c.ListenAdmin, c.Insecure = ":1", true }, ""},
		"plain admin under an operator": {func(c *Config) {
			c.ListenAdmin = ":1"
			c.Managed = true
		}, "--listen-admin-urls is not"},
		"TLS directory": {func(c *Config) {
			c.ListenAdmin = ":1"
			c.TLSDir = "tls"
			c.AdvertiseClient = []string{"http://a:1"}
		}, ""},
		"directory and files": {func(c *Config) { c.TLSDir, c.AdminTLS.CA = "tls", "ca" }, "--tls-dir"},
		"peers without CAs": {func(c *Config) {
			c.PeerTLS.Cert = "crt"
			c.PeerTLS.Key = "key"
		}, "--peer-trusted-ca-file"},
		"address without a port": {func(c *Config) { c.Discover = "b" }, "--discover"},
	} {
		cfg := Config{
			Name:          "a",
			DataDir:       "data",
			ListenClient:  "127.0.0.1:0",
			ListenPeer:    "127.0.0.1:0",
			ListenMetrics: "127.0.0.1:0",
			ListenAdmin:   "127.0.0.1:0",
		}

		cfg.Default()
		c.change(&cfg)
		err := cfg.Validate()
		switch {
		case c.flag == "" && err != nil:
			t.Errorf("%s: Validate = %v, want nil", name, err)
		case c.flag != "" && (err == nil || !strings.Contains(err.Error(), c.flag)):
			t.Errorf("%s: Validate = %v, want an error that contains %q", name, err, c.flag)
		}
	}
}
