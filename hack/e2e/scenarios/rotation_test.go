package scenarios

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/load"
)

// rotation takes a cluster with certificates of one minute from plain-text clients to TLS, rotates its CAs, and goes
// back to Allow, all under load. It rotates once, or repeatedly for the duration in RAFTSMAN_E2E_ROTATE. An emergency
// rotation follows without the load, because it closes the clients' connections.
func (s *suite) rotation(t *testing.T) {
	long, err := time.ParseDuration(cmp.Or(os.Getenv("RAFTSMAN_E2E_ROTATE"), "0s"))
	if err != nil {
		t.Fatalf("invalid RAFTSMAN_E2E_ROTATE: give a duration such as 30m: %v", err)
	}
	c := s.newCluster(t, "rotation", "rotated",
		"{replicas: 3, anonymousAccess: true, tls: {clients: Disable, certificateLifetime: 1m, trustDelay: 10s}}")
	kept := c.rememberIDs(t, 3)
	pods := c.uids(t)
	incarnations := c.incarnations(t, 3)
	from := len(s.seen.Of(c.namespace, c.name, 0))
	r := c.inPlainText().load(t)
	c.requireNoService(t)
	r.during(planned, "Disable to Allow", func() {
		c.setClientMode(t, api.TLSAllow)
		c.reportsPlainClient(t)
	})
	r.requireSteadyWrites(r.stop())

	defer c.followCredentials(t)()
	r = c.load(t) // the same clients, now configured for TLS
	r.during(planned, "Allow to Require", func() { c.setClientMode(t, api.TLSRequire) })
	c.inPlainText().requireNoService(t)
	for n, began := 1, time.Now(); n == 1 || time.Since(began) < long; n++ {
		r.during(planned, fmt.Sprintf("rotation %d of both CAs", n), func() { c.rotateCAs(t, fmt.Sprint(n)) })
	}
	r.during(planned, "Require to Allow", func() { c.setClientMode(t, api.TLSAllow) })
	c.inPlainText().put(t, "plain", "again")
	r.requireSteadyWrites(r.stop())
	c.samePods(t, pods)
	c.sameIncarnations(t, incarnations)
	for _, live := range s.seen.Of(c.namespace, c.name, from) { // the operator must not lose contact either
		if is := condition(live, api.ConditionAvailable); is.Status != "True" {
			t.Errorf("Available was %s in step %q: %s", is.Status, live.Status.TLS.Rotation, is.Message)
		}
	}
	c.rotateInEmergency(t)
	c.deleteFollower(t) // the members may have kept their connections so far
	c.awaitReady(t, 3)
	kept()
}

// setClientMode changes spec.tls.clients, and allows anonymous clients unless the mode is Require. When the cluster is
// Ready again, the mode must be in force.
func (c cluster) setClientMode(t *testing.T, mode api.TLSMode) {
	t.Helper()
	c.patch(t, fmt.Sprintf(`{"spec":{"tls":{"clients":%q},"anonymousAccess":%t}}`, mode, mode != api.TLSRequire))
	live := c.awaitReady(t, 3)
	encrypted := condition(live, api.ConditionEncrypted)
	if live.Status.TLS.Clients != mode || (encrypted.Status == "True") != (mode == api.TLSRequire) {
		t.Errorf("Ready after a change to %s, but status.tls is %+v and Encrypted is %q",
			mode, live.Status.TLS, encrypted.Status)
	}
}

// rotateInEmergency requests an emergency rotation, and checks that the members are told to close the connections of
// the previous client CA.
func (c cluster) rotateInEmergency(t *testing.T) {
	t.Helper()
	previous, err := pki.ParseCertificates(c.secret(t, "member")[pki.FileClientCA])
	if err != nil {
		t.Fatal(err)
	}

	const request = api.EmergencyRotationPrefix + "-1"
	c.kubectl(t, "annotate", "raftcluster", "-n", c.namespace, c.name, "--overwrite",
		api.AnnotationRotateCAs+"="+request)
	c.awaitState(t, "the emergency rotation is complete", func(live *api.RaftCluster) error {
		if is := live.Status.TLS; is.RotationRequest != request || is.Rotation != "" {
			return fmt.Errorf("request %q, step %q: %s", is.RotationRequest, is.Rotation, is.Message)
		}
		return nil
	})

	grants, err := pki.ParseGrants(c.secret(t, "member")[pki.FileClientGrants])
	if err != nil || grants.Check(previous) == nil {
		t.Errorf("the previous client CA is not withdrawn: %+v (error: %v)", grants, err)
	}
	c.awaitReady(t, 3)
	c.put(t, "emergency", "over")
}

// requireNoService checks that no member serves the suite's clients.
func (c cluster) requireNoService(t *testing.T) {
	t.Helper()
	all := []string{c.memberURL(0), c.memberURL(1), c.memberURL(2)}
	if a := c.doAsRoot(t, load.One{Endpoints: all, Key: "k", Timeout: 2 * time.Second}); a.Error == "" {
		t.Errorf("a get at %v succeeded", all)
	}
}

// reportsPlainClient waits until the status says that the clients' Pod connects in plain text.
func (c cluster) reportsPlainClient(t *testing.T) {
	t.Helper()
	ip := c.kubectl(t, "get", "pod", "-n", elsewhere, clientPod().Name, "-o", "jsonpath={.status.podIP}")
	c.awaitState(t, "the status names the plain-text client "+ip, func(live *api.RaftCluster) error {
		is, reason := live.Status.TLS, condition(live, api.ConditionEncrypted).Reason
		if is.Clients != api.TLSAllow || !slices.Contains(is.PlainTextClients, ip) ||
			reason != api.ReasonPlainTextAllowed {
			return fmt.Errorf("status.tls is %+v, and Encrypted has the reason %q", is, reason)
		}
		return nil
	})
}

// followCredentials updates the credentials in the clients' Pod every few seconds until stop is called. The kubelet
// updates a mounted Secret only about once a minute, which is too late for certificates of one minute.
func (c cluster) followCredentials(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for tick := time.Tick(3 * time.Second); ctx.Err() == nil; <-tick {
			if _, err := c.copyCredentials(ctx); err != nil && ctx.Err() == nil {
				t.Error(err)
			}
		}
	}()
	return func() { cancel(); <-done }
}

// rotateCAs requests new CAs and waits until no Secret contains an old certificate. The load keeps its connections,
// so it would not notice a bad certificate: meanwhile new connections are made to all members, and each must work.
func (c cluster) rotateCAs(t *testing.T, request string) {
	t.Helper()
	before, paths := c.certificates(t), c.credentials(t)
	c.kubectl(t, "annotate", "raftcluster", "-n", c.namespace, c.name, "--overwrite",
		api.AnnotationRotateCAs+"="+request)
	connections := 0

	c.until(t, "the CAs are replaced", func(context.Context) error {
		at := c.memberURL(connections % 3)
		connections++

		answer := c.oneFrom(t, clientPod(), load.One{
			Endpoints: []string{at},
			TLS:       paths,
			Key:       "new",
			Value:     "v",
			Timeout:   retryUntilDone,
		})

		is := c.get(t).Status.TLS
		if answer.Error != "" {
			t.Errorf("a put on a new connection to %s in step %q: %s", at, is.Rotation, answer.Error)
		}
		if is.RotationRequest != request || is.Rotation != "" {
			return fmt.Errorf("request %q, step %q: %s", is.RotationRequest, is.Rotation, is.Message)
		}

		for key, file := range c.certificates(t) {
			if before[key] != "" {
				return fmt.Errorf("%s still has a certificate for an old key", file)
			}
		}

		return nil
	})

	c.say("  %d new connections during the rotation", connections)
}

// certificates maps the public key of each root and leaf in the cluster's Secrets to a file that contains it.
func (c cluster) certificates(t *testing.T) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, suffix := range []string{"member", "client", "metrics"} {
		for file, text := range c.secret(t, suffix) {
			noFallback := file == pki.FileFallbackCert && len(text) == 0
			if !strings.HasSuffix(file, ".crt") || noFallback {
				continue
			}
			all, err := pki.ParseCertificates(text)
			if err != nil {
				t.Fatalf("%s of %s-%s: %v", file, c.name, suffix, err)
			}
			for _, x := range all {
				files[string(x.RawSubjectPublicKeyInfo)] = fmt.Sprintf("%s of %s-%s", file, c.name, suffix)
			}
		}
	}

	return files
}
