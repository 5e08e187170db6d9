package config

import (
	"cmp"
	"strings"
	"testing"
	"time"
)

// TestSetInitialCluster parses and validates values of --initial-cluster for a member with the name a and no data.
func TestSetInitialCluster(t *testing.T) {
	for _, c := range []struct {
		cfg  Config
		text string
		want string // the resulting InitialCluster, or a substring of the error
	}{
		// Without the flag, the member forms a cluster alone, with an address that is filled in later. There is no such
		// default under the operator or with discovery, and the flag is required at a non-loopback address.
		{Config{}, "", "a="},
		{Config{Managed: true}, "", ""},
		{Config{Discover: "peers:2380"}, "", ""},
		{Config{ListenPeer: "10.0.0.1:1"}, "", "--initial-cluster is missing"},
		// The members are sorted by name.
		{Config{ListenPeer: "10.0.0.1:1"}, "b=http://b:1,a=http://a:1", "a=a:1,b=b:1"},
		// Invalid lists.
		{Config{}, "b=http://b:1", "does not list this member"},
		{Config{}, "a=http://a:1,a=http://b:1", "name a twice"},
		{Config{}, "a=http://a:1,b=http://a:1", "address a:1 twice"},
		{Config{}, "a=http://0.0.0.0:1", "that other members reach"},
		{Config{}, "http://a:1", "NAME=URL"},
		{Config{}, "a=a:1", "http://host:port"},
		{Config{}, "a=https://a:1", "has no certificate"},
	} {
		cfg := c.cfg
		cfg.Name = "a"
		cfg.DataDir = t.TempDir()

		if err := cmp.Or(cfg.SetInitialCluster(c.text), cfg.validateInitialCluster()); err != nil {
			if c.want == "" || !strings.Contains(err.Error(), c.want) {
				t.Errorf("SetInitialCluster(%q): error = %v, want %q", c.text, err, c.want)
			}
		} else if got := cfg.InitialCluster.String(); got != c.want {
			t.Errorf("SetInitialCluster(%q): InitialCluster = %q, want %q", c.text, got, c.want)
		}
	}
}

// TestInitialClusterSetsAddressAndDelay checks that the member advertises its own address from the list, and how long
// it waits for an existing cluster before it bootstraps. A single member that other machines can reach waits longer.
func TestInitialClusterSetsAddressAndDelay(t *testing.T) {
	for text, want := range map[string]Config{
		"a=http://a:1,b=http://b:1": {AdvertisePeer: "a:1", BootstrapDelay: dialDelay},
		"a=http://a:1":              {AdvertisePeer: "a:1", BootstrapDelay: remoteDialDelay},
		"a=http://localhost:1":      {AdvertisePeer: "localhost:1", BootstrapDelay: dialDelay},
		"":                          {BootstrapDelay: dialDelay},
	} {
		cfg := Config{Name: "a", ListenPeer: "127.0.0.1:1"}
		if err := cfg.SetInitialCluster(text); err != nil {
			t.Errorf("SetInitialCluster(%q) = %v, want nil", text, err)
		}
		if cfg.AdvertisePeer != want.AdvertisePeer {
			t.Errorf("%q: AdvertisePeer = %q, want %q", text, cfg.AdvertisePeer, want.AdvertisePeer)
		}
		if cfg.BootstrapDelay != want.BootstrapDelay {
			t.Errorf("%q: BootstrapDelay = %v, want %v", text, cfg.BootstrapDelay, want.BootstrapDelay)
		}
	}
}

// TestBootstrapDelayAsEtcd checks that a member invoked as etcd skips the delay if no other machine can reach it.
func TestBootstrapDelayAsEtcd(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"":                          0,
		"a=http://localhost:1":      0,
		"a=http://0.0.0.0:1":        0,
		"a=http://a:1":              remoteDialDelay,
		"a=http://a:1,b=http://b:1": dialDelay,
	} {
		cfg := Config{Name: "a", AsEtcd: true}
		if err := cfg.SetInitialCluster(text); err != nil {
			t.Errorf("SetInitialCluster(%q) = %v, want nil", text, err)
		}
		if cfg.BootstrapDelay != want {
			t.Errorf("%q: BootstrapDelay = %v, want %v", text, cfg.BootstrapDelay, want)
		}
	}
}
