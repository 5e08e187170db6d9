//go:build linux

package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"raftsman.dev/cmd/raftsman/launch"
	"raftsman.dev/hack/e2e/lib/members"
)

const (
	proxySample    = "../../../../config/samples/standalone/haproxy.cfg"
	firstProxyPort = 10_000
	// rareCheckPeriod is too long for HAProxy to notice a fault before the member sends its clients away.
	rareCheckPeriod = 10 * time.Second
)

func (x *trial) proxyAddress() string { return fmt.Sprint("127.0.0.1:", firstProxyPort+int(x.number)) }

func (x *trial) proxyLog() string { return filepath.Join(x.group.Dir, "haproxy.log") }

// proxyConfig returns the sample with the addresses of this trial. It fails if the sample lacks a text to replace.
func (x *trial) proxyConfig() (string, error) {
	changes := map[string]string{
		"bind :2379": "bind " + x.proxyAddress(),
		"global\n":   "global\n    max-spread-checks 1ms\n", // all first checks at once
		"defaults\n": "defaults\n    option log-health-checks\n",
	}
	for i, m := range x.group.Members {
		changes[fmt.Sprintf("192.0.2.%d:2379", i+1)] = m.Client
	}
	if x.system.Name == "etcd" { // its metrics port has no TLS here
		changes["check-ssl verify none "] = ""
	}
	if x.row.rareChecks {
		changes["inter 1s fall 2"] = fmt.Sprintf("inter %v fall 1", rareCheckPeriod)
	}

	sample, err := os.ReadFile(proxySample)
	if err != nil {
		return "", err
	}

	config := string(sample)
	for from, to := range changes {
		if !strings.Contains(config, from) {
			return "", fmt.Errorf("%s lacks %q: update proxyConfig", proxySample, from)
		}
		config = strings.Replace(config, from, to, 1)
	}
	return config, nil
}

// startProxy starts HAProxy, and waits until each member has passed a check.
func (x *trial) startProxy(ctx context.Context) error {
	config, err := x.proxyConfig()
	if err != nil {
		return err
	}

	file := filepath.Join(x.group.Dir, "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return err
	}

	process, err := launch.Start(x.proxyLog(), "haproxy", "-db", "-f", file)
	if err != nil {
		return err
	}
	x.removals.add(func() error { return launch.Stop(0, process) })

	return members.Wait{}.Until(ctx, func(context.Context) error {
		log, err := os.ReadFile(x.proxyLog())
		if err == nil && strings.Count(string(log), " succeeded") < x.size() {
			return fmt.Errorf("not all members pass the checks of HAProxy: %s", log)
		}
		x.firstChecks = time.Now()
		return err
	})
}

// connectThroughProxy returns a client that HAProxy has connected to member i.
func (x *trial) connectThroughProxy(ctx context.Context, i int) (c *clientv3.Client, err error) {
	err = members.Wait{Attempt: requestTimeout}.Until(ctx, func(ctx context.Context) error {
		c, err = x.connect([]string{"https://" + x.proxyAddress()})
		if err != nil {
			return err
		}

		response, err := c.Get(ctx, witnessPrefix, clientv3.WithSerializable())
		if err != nil || response.Header.MemberId != x.ids[i] {
			return errors.Join(fmt.Errorf("no connection to m%d through HAProxy", i), err, c.Close())
		}
		return nil
	})
	return c, err
}

// beforeCheck prepares the worst case. F has the fewest connections, so leastconn sends its client back to it. And the
// fault begins shortly before a rare check, which still passes, so HAProxy notices it about as late as it can.
func beforeCheck(ctx context.Context, x *trial) (func(), error) {
	const lead = time.Second

	for _, r := range []role{roleL, roleThird} {
		if _, err := x.connectThroughProxy(ctx, x.index(r)); err != nil {
			return nil, err
		}
	}

	pause(ctx, rareCheckPeriod-(time.Since(x.firstChecks)+lead)%rareCheckPeriod)
	return nil, nil
}
