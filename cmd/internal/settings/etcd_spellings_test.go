package settings

import (
	"reflect"
	"testing"
)

// Each spelling that etcd accepts gives the configuration of the usual one. TestSpellings in hack/e2e/suites/dropin
// compares many more with the real etcd.
func TestEtcdSpellings(t *testing.T) {
	for spelled, usual := range map[string]string{
		"--cors=*":                           "",
		"--log-level=INFO":                   "",
		"--log-level=warning":                "",
		"--watch-progress-notify-interval=0": "",
		"--auto-compaction-retention=0s":     "",

		"--listen-client-urls=HTTP://127.0.0.1:1":         "--listen-client-urls=http://127.0.0.1:1",
		"--listen-client-urls=UNIX:///Socket":             "--listen-client-urls=unix:///Socket",
		"--advertise-client-urls=HTTP://127.0.0.1:1":      "--advertise-client-urls=http://127.0.0.1:1",
		"--initial-cluster=default=HTTP://127.0.0.1:2380": "--initial-cluster=default=http://127.0.0.1:2380",
	} {
		got, want := configure(spelled), configure(usual)
		if !reflect.DeepEqual(got.cfg, want.cfg) || !reflect.DeepEqual(got.err, want.err) {
			t.Errorf("%s:\ngot  %+v\nwant %+v", spelled, got, want)
		}
	}

	for _, invalid := range []string{"--cors=http://a.example", "--log-level=loud", "--listen-peer-urls=FTP://a:1"} {
		if configure(invalid).err == nil {
			t.Errorf("%s was accepted, want an error", invalid)
		}
	}
}
