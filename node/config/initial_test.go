package config

import (
	"cmp"
	"strings"
	"testing"
	"time"
)

// parseInitialCluster parses and validates a value of --initial-cluster for a member with the name a and no data.
func parseInitialCluster(t *testing.T, cfg Config, flag string) (members string, err error) {
	cfg.Name = "a"
	cfg.DataDir = t.TempDir()
	err = cmp.Or(cfg.SetInitialCluster(flag), cfg.validateInitialCluster())
	return cfg.InitialCluster.String(), err
}

func TestSetInitialCluster(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  Config
		flag string
		want string
	}{
		// The address is empty, because it is filled in later.
		"without the flag, the member forms a cluster alone": {want: "a="},

		"there is no default under the operator": {cfg: Config{Managed: true}, want: ""},
		"there is no default with discovery":     {cfg: Config{Discover: "peers:2380"}, want: ""},
		"the members are sorted by name": {
			cfg:  Config{ListenPeer: "10.0.0.1:1"},
			flag: "b=http://b:1,a=http://a:1",
			want: "a=a:1,b=b:1",
		},
	} {
		got, err := parseInitialCluster(t, c.cfg, c.flag)
		if err != nil {
			t.Errorf("%s: error = %v, want nil", name, err)
		} else if got != c.want {
			t.Errorf("%s: InitialCluster = %q, want %q", name, got, c.want)
		}
	}
}

func TestInvalidInitialClusterIsRejected(t *testing.T) {
	for name, c := range map[string]struct {
		cfg     Config
		flag    string
		wantErr string
	}{
		"no flag at a non-loopback address": {
			cfg:     Config{ListenPeer: "10.0.0.1:1"},
			wantErr: "--initial-cluster is missing",
		},
		"only other members":          {flag: "b=http://b:1", wantErr: "does not list this member"},
		"a duplicate name":            {flag: "a=http://a:1,a=http://b:1", wantErr: "name a twice"},
		"a duplicate address":         {flag: "a=http://a:1,b=http://a:1", wantErr: "address a:1 twice"},
		"a wildcard address":          {flag: "a=http://0.0.0.0:1", wantErr: "that other members reach"},
		"a URL without a name":        {flag: "http://a:1", wantErr: "NAME=URL"},
		"a URL without a scheme":      {flag: "a=a:1", wantErr: "http://host:port"},
		"https without a certificate": {flag: "a=https://a:1", wantErr: "has no certificate"},
	} {
		if _, err := parseInitialCluster(t, c.cfg, c.flag); err == nil || !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s: error = %v, want it to contain %q", name, err, c.wantErr)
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
