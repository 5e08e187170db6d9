package main

import (
	"net"
	"os"
	"regexp"
	"strings"
	"testing"

	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/server/certs"
)

// The guide's commands must be valid, and must not listen on the machine's own name, which is 127.0.1.1 on Debian.
func TestStandaloneGuideListensOnNoName(t *testing.T) {
	guide, err := os.ReadFile("../../docs/guides/standalone.md")
	nodetest.NoError(t, err)
	joined := strings.ReplaceAll(string(guide), "\\\n", "")
	commands := regexp.MustCompile(`(?m)^raftsman node (.*HOST-.*)`).FindAllStringSubmatch(joined, -1)
	if len(commands) == 0 {
		t.Fatal("the guide starts no member")
	}

	for _, command := range commands {
		got := configure(command[1] + " --data-dir " + t.TempDir())
		nodetest.NoError(t, got.err)

		for _, port := range certs.Ports() {
			for _, address := range got.cfg.ListenAddresses(port) {
				if host, _, _ := net.SplitHostPort(address); net.ParseIP(host) == nil {
					t.Errorf("%s has %s, want an IP address", port.ListenFlag(), address)
				}
			}
		}
	}
}
