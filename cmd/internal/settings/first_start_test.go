package settings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"raftsman.dev/node/nodetest"
)

func TestBootstrapDelayFlag(t *testing.T) {
	const compose = "ETCD_NAME=a ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380 ETCD_INITIAL_CLUSTER=a=http://a:2380 "
	for setting, want := range map[string]time.Duration{
		"":                            12 * time.Second,
		"RAFTSMAN_BOOTSTRAP_DELAY=0s": 0,
		"--bootstrap-delay=0":         0,
		"--bootstrap-delay=1m":        time.Minute,
	} {
		got := configureAs("etcd", compose+setting)
		nodetest.NoError(t, got.err)
		if got.cfg.BootstrapDelay != want {
			t.Errorf("%q: BootstrapDelay = %v, want %v", setting, got.cfg.BootstrapDelay, want)
		}
	}
}

func TestInvalidFirstStartFlags(t *testing.T) {
	for _, setting := range []string{
		"--bootstrap-delay=-1s", "--log-segment-bytes=-1", "--log-segment-bytes=4096", "--log-segment-bytes=67108865",
	} {
		flag, _, _ := strings.Cut(setting, "=")
		if err := configure(setting).err; !strings.Contains(fmt.Sprint(err), flag) {
			t.Errorf("%s: error = %v, want one about %s", setting, err, flag)
		}
	}
}
