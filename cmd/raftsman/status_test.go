package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"raftsman.dev/api/admin"
	"raftsman.dev/cmd/internal/status"
	"raftsman.dev/node"
	"raftsman.dev/node/backup/etcdclient"
	"raftsman.dev/node/nodetest"
	"raftsman.dev/node/replication/membership"
)

// statusScreen returns the status output for the cluster at the endpoints, and its exit code as an error.
func statusScreen(t *testing.T, endpoints ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), status.Timeout)
	defer cancel()

	c, err := status.Discover(ctx, admin.Client{}, status.Endpoints{URLs: endpoints})
	if err != nil {
		return "", err
	}
	c.Assess()

	var text strings.Builder
	c.Write(&text)
	return text.String(), status.Exit(c)
}

func TestStatusWhileMembersFail(t *testing.T) {
	cluster := nodetest.StartCluster(t, nil, "a", "b", "c")
	var endpoints []string
	for _, m := range cluster.Members() {
		endpoints = append(endpoints, "http://"+m.MetricsAddress())
	}

	// await waits until the status has the given exit code, and its output matches all the patterns.
	await := func(exit error, patterns ...string) {
		t.Helper()
		nodetest.Eventually(t, strings.Join(patterns, " and "), func() error {
			text, err := statusScreen(t, endpoints...)
			for _, pattern := range patterns {
				if !errors.Is(err, exit) || !regexp.MustCompile("(?m)"+pattern).MatchString(text) {
					return fmt.Errorf("exit = %v, want %v and a match for %q in:\n%s", err, exit, pattern, text)
				}
			}
			return nil
		})
	}

	// All three members are up. The columns are MEMBER, ROLE, READY, TERM, COMMIT, BEHIND and DISK. The leader has no
	// value for BEHIND, and a follower must be 0 entries behind.
	await(nil, `Available; survives 1 failure$`, `^[abc] +leader +yes +\d+ +\d+ +- +\d+ % free`,
		`voter +yes +\d+ +\d+ +0 `)

	// One failure causes a warning about that member.
	first := cluster.Follower()
	cluster.Crash(first)
	await(status.ExitWarning, `another failure would stop it`, `^`+first+` +voter +no +- `,
		`^warning +`+first+`: .*runbook: MemberUnhealthy`)

	// A second failure stops the cluster.
	cluster.Crash(cluster.Leader())
	await(status.ExitFailed, `^status +Unavailable`, `runbook: QuorumLost`)
}

// The status must warn if a member's --initial-cluster lists a member of another cluster, even though the member is
// healthy and the other cluster's endpoint was not specified.
func TestStatusReportsAnotherCluster(t *testing.T) {
	other := nodetest.StartCluster(t, nil, "b").Member("b")
	cluster := nodetest.StartCluster(t, nil, "a")
	cluster.RestartWith("a", func(cfg *node.Config) {
		cfg.InitialCluster = membership.InitialCluster{
			{Name: "a", Address: cfg.ListenPeer},
			{Name: "b", Address: other.PeerAddress()},
		}
	})

	want := "a: b at " + other.PeerAddress() + " belongs to another cluster"
	nodetest.Eventually(t, want, func() error {
		text, err := statusScreen(t, "http://"+cluster.Member("a").ClientAddress())
		if !errors.Is(err, status.ExitWarning) || !strings.Contains(text, want) {
			return fmt.Errorf("exit = %v, want %v and %q in:\n%s", err, status.ExitWarning, want, text)
		}
		return nil
	})
}

func TestStatusWithUser(t *testing.T) {
	cluster := nodetest.StartAuthCluster(t, nil, "a", "b", "c")
	var endpoints []string
	for _, m := range cluster.Members() {
		endpoints = append(endpoints, m.ClientAddress())
	}

	await := func(password string, exit error, want string) {
		t.Helper()
		t.Setenv(passwordVariable, password)
		args := []string{"status"}
		if password != "" {
			args = append(args, "--user", "u")
		}

		nodetest.Eventually(t, want, func() error {
			var out strings.Builder
			err := runKeyCommand(t.Context(), strings.Join(endpoints, ","), "", &out, args...)
			text := fmt.Sprint(out.String(), err)
			if !strings.Contains(text, want) || (out.Len() > 0 && !errors.Is(err, exit)) {
				return fmt.Errorf("exit = %v, want %v and %q in:\n%s", err, exit, want, text)
			}
			return nil
		})
	}

	await("", nil, "add --user")
	await("wrong", nil, "invalid user ID or password")
	await(nodetest.Password+"\n", nil, "survives 1 failure")
	cluster.Crash(cluster.Follower())
	await(nodetest.Password, status.ExitWarning, "another failure would stop it")
}

func TestStatusWithUserNeedsOneEndpoint(t *testing.T) {
	hosts := map[string]string{"a": "127.0.0.1:", "b": "127.0.0.2:"}
	clientPort, peerPort := nodetest.FreePort(t), nodetest.FreePort(t)
	cluster := nodetest.StartAuthCluster(t, func(cfg *node.Config) {
		cfg.ListenClient = hosts[cfg.Name] + clientPort
		cfg.ListenPeer = hosts[cfg.Name] + peerPort
	}, "a", "b")
	t.Setenv(passwordVariable, nodetest.Password)

	follower := regexp.MustCompile(`voter +yes +\d+`) // only the member's own report has its term
	leader := regexp.MustCompile(`leader +yes +\d+`)
	nodetest.Eventually(t, "both members report their status", func() error {
		var out strings.Builder
		err := runKeyCommand(t.Context(), cluster.Member("a").ClientAddress(), "", &out, "status", "--user", "u")
		if !follower.MatchString(out.String()) || !leader.MatchString(out.String()) {
			return fmt.Errorf("exit = %v, and the output is:\n%s", err, &out)
		}
		return nil
	})
}

func TestStatusRejectsInvalidToken(t *testing.T) {
	t.Parallel()
	url := "http://" + nodetest.StartAuthCluster(t, nil, "a").Member("a").ClientAddress()
	forged, err := etcdclient.Config{}.HTTPClient(etcdclient.Login{Token: "forged"})
	nodetest.NoError(t, err)

	_, err = admin.Client{HTTP: forged}.Status(t.Context(), url, admin.StatusOptions{})
	if err == nil || !strings.Contains(err.Error(), "requires a client certificate") {
		t.Errorf("status with a forged token: error = %v, want a rejection", err)
	}
}

func TestStatusWithoutAnswer(t *testing.T) {
	_, err := statusScreen(t, "http://"+nodetest.FreeAddress(t))
	const want = "connection refused: the member is not running"
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want one that contains %q", err, want)
	}
}

// Without --endpoints, the command tries the default metrics ports first. It must switch to the client ports if more
// members of the same cluster respond there.
func TestStatusFallsBackToClientPorts(t *testing.T) {
	metricsOnlyOnA := func(cfg *node.Config) {
		if cfg.Name != "a" {
			cfg.ListenMetrics = ""
		}
	}
	cluster := nodetest.StartCluster(t, metricsOnlyOnA, "a", "b", "c")
	other := nodetest.StartCluster(t, nil, "other")

	clientURLs := func(c *nodetest.Cluster) (urls []string) {
		for _, m := range c.Members() {
			urls = append(urls, "http://"+m.ClientAddress())
		}
		return urls
	}
	metricsOfA := []string{"http://" + cluster.Member("a").MetricsAddress()}
	closed := []string{"http://" + nodetest.FreeAddress(t)}

	for _, test := range []struct {
		name       string
		metrics    []string
		clients    []string
		wantSilent int // members that must not respond
	}{
		{"no metrics port", closed, clientURLs(cluster), 0},
		{"one metrics port", metricsOfA, clientURLs(cluster), 0},
		{"no client port", metricsOfA, closed, 2},
		{"client ports of another cluster", metricsOfA, clientURLs(other), 2},
	} {
		found, err := findCluster(nodetest.Context(t), admin.Client{}, test.metrics, test.clients)
		if err != nil {
			t.Fatalf("%s: no cluster was found: %v", test.name, err)
		}
		if got := len(found.Members); got != 3 {
			t.Errorf("%s: found %d members, want 3", test.name, got)
		}
		if got := len(found.Silent()); got != test.wantSilent {
			t.Errorf("%s: %d members did not respond, want %d", test.name, got, test.wantSilent)
		}
	}
}
