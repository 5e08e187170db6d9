//go:build linux

package dropin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/nodetest"
)

// A spelling maps flags to their values, in which IP and PORT stand for the member's address and peer port.
type spelling map[string]string

func baseSpelling() spelling {
	return spelling{
		"name":                        "m0",
		"listen-client-urls":          "http://IP:2379",
		"advertise-client-urls":       "http://IP:2379",
		"listen-peer-urls":            "http://127.0.0.1:PORT",
		"initial-advertise-peer-urls": "http://127.0.0.1:PORT",
		"initial-cluster":             "m0=http://127.0.0.1:PORT",
		"heartbeat-interval":          "20",
		"election-timeout":            "200",
	}
}

// spellings generates changes to baseSpelling. etcd decides which of them are valid.
func spellings() (all []spelling) {
	add := func(flag string, values ...string) {
		for _, value := range values {
			all = append(all, spelling{flag: value})
		}
	}

	for _, level := range []string{"debug", "info", "warn", "warning", "error", "dpanic", "panic", "fatal"} {
		add("log-level", level, strings.ToUpper(level), strings.ToUpper(level[:1])+level[1:])
	}
	durations := []string{"watch-progress-notify-interval", "grpc-keepalive-interval", "auto-compaction-retention"}
	for _, flag := range durations {
		add(flag, "0", "00", "0s", "0h0m", "1.5h", "+90m")
	}
	for _, flag := range []string{"cors", "host-whitelist"} {
		add(flag, "*", "*,*", "*,http://a.example")
	}
	for _, flag := range []string{"enable-pprof", "auto-tls"} {
		add(flag, "0", "f", "F", "False", "FALSE")
	}
	for _, flag := range []string{"max-txn-ops", "quota-backend-bytes"} {
		add(flag, "0", "+1000000", "1_000_000", "0x100000", "1e6")
	}

	for _, scheme := range []string{"HTTP://", "Http://", " http://"} {
		everywhere := spelling{"listen-metrics-urls": scheme + "IP:2381"}
		for flag, value := range baseSpelling() {
			everywhere[flag] = strings.Replace(value, "http://", scheme, 1)
		}
		all = append(all, everywhere)
	}
	add("listen-client-urls", "http://IP:2379, http://IP:2479", "http://IP:2379,http://IP:2379")
	return all
}

// Raftsman starts with every spelling with which etcd starts, and then advertises the same name and URLs.
func TestSpellings(t *testing.T) {
	begin(t)

	for i, change := range spellings() {
		for j, source := range []string{"flags", "file"} {
			t.Run(fmt.Sprintf("%s %d", source, i), func(t *testing.T) {
				t.Parallel()

				// A peer URL on loopback avoids the startup delay, but needs a port of its own.
				port := 20000 + 2*i + j
				want, accepted := startSpelled(t, etcd, source, change, port)
				if !accepted {
					if len(change) == 1 && change["log-level"] == "info" {
						t.Fatalf("etcd rejects an ordinary setting, so this test compares nothing:\n%s", want)
					}
					t.Logf("etcd rejects %q", change)
					return
				}

				if got, _ := startSpelled(t, raftsman, source, change, port); got != want {
					t.Errorf("with %q:\ngot  %s\nwant %s", change, got, want)
				}
			})
		}
	}
}

// startSpelled runs a member until it serves or exits. It returns what the member advertises, or its log if it exits.
func startSpelled(t *testing.T, program, source string, change spelling, port int) (result string, serves bool) {
	c := newCluster(t, 1)
	m := c.members[0]
	defer m.stop(syscall.SIGKILL)

	settings := baseSpelling()
	maps.Copy(settings, change)
	settings["data-dir"] = m.dir

	var flags, lines []string
	for flag, value := range settings {
		if flag != "data-dir" {
			value = strings.NewReplacer("IP", m.ip, "PORT", fmt.Sprint(port)).Replace(value)
		}
		flags = append(flags, "--"+flag+"="+value)

		if strings.ContainsAny(value, "* ") {
			value = "'" + value + "'"
		}
		lines = append(lines, flag+": "+value)
	}
	if source == "file" {
		path := filepath.Join(c.dir, "etcd.yaml")
		nodetest.NoError(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600))
		flags = []string{"--config-file=" + path}
	}

	m.Command = slices.Insert(flags, 0, pathOf(t, program))
	m.Start()
	m.ExpectExit()

	members.Wait{Limit: waitLimit, Attempt: attemptLimit}.Require(t, program+" serves or exits",
		func(ctx context.Context) error {
			if !m.Runs() {
				result = m.output()
				return nil
			}
			if err := m.serves(ctx); err != nil {
				return err
			}

			list, err := m.client.MemberList(ctx)
			if err != nil {
				return err
			}
			self := list.Members[0]
			if len(self.ClientURLs) == 0 {
				return errors.New("the member has not published its URLs")
			}

			result = strings.ReplaceAll(fmt.Sprint(self.Name, self.PeerURLs, self.ClientURLs), m.ip, "IP")
			serves = true
			return nil
		})
	return result, serves
}
