package scenarios

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"

	corev1 "k8s.io/api/core/v1"

	"raftsman.dev/api/admin"
	"raftsman.dev/api/pki"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/hack/e2e/lib/kube"
	"raftsman.dev/hack/e2e/lib/load"
	"raftsman.dev/hack/e2e/lib/scan"
)

// The ports of members and operator besides clientPort.
const (
	peerPort    = 2380
	metricsPort = 2381
	adminPort   = 2382

	operatorMetricsPort = 8080
	operatorHealthPort  = 8081
)

// Patterns for "PORT REQUEST: RESPONSE".
const (
	// forAll are the probes of the kubelet, which has no certificate. They reveal only the verdict.
	forAll = `(2381|8081) GET /(livez|healthz|readyz)(\?verbose)?: 200 OK: ok$`
	// forCertified is what every certificate of the cluster's client CA allows, even if it names no user.
	forCertified = `(2379|2381) GET /(metrics|version|health|livez|readyz)|2381 GET /v1/(status|activity)|` +
		`2379 (gRPC /grpc.health|gRPC /etcdserverpb.Auth/AuthStatus|POST /v3/auth/status)`
)

// neverServed matches the requests that no caller of the scan can use: logins with a wrong password, and those that
// Raftsman does not offer, or only with a flag.
const neverServed = `(?i)/(authenticate|snapshot|downgrade|ServerReflectionInfo|pprof/)$`

// metricsReader is a ServiceAccount with the permission that Prometheus needs for the operator's metrics.
const metricsReader = `{apiVersion: v1, kind: ServiceAccount, metadata: {namespace: tenant, name: prometheus}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: e2e-metrics}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: raftsman-metrics-reader}
subjects: [{kind: ServiceAccount, namespace: tenant, name: prometheus}]
`

// target is a listening port of a Pod.
type target struct {
	pod     corev1.Pod
	port    int
	forgery scan.Forgery
}

// attempt is a scan of some ports by one caller.
type attempt struct {
	who     string
	from    kube.Pod
	caller  scan.Caller
	targets []target
	allowed string // pattern for what is served besides forAll; it must match at least once
}

// scanned sends every request to every port of the sample cluster and the operator, from Pods in three roles. The
// development cluster does not enforce NetworkPolicies, so only the ports protect themselves.
//
// As a control, the right identities scan the other tenant's cluster, which they may damage. Every request must be
// served there, so none fails merely because it is malformed.
func (s *suite) scanned(t *testing.T) {
	c, other := s.demo(), s.newCluster(t, "tenant", name, "{replicas: 1}")
	s.applyForScenario(t, "---\n"+metricsReader)
	c.awaitReady(t, 3)
	neighbour := c.scanPod(t, "neighbour", false)
	client := c.scanPod(t, "certified", true)
	tenant := other.scanPod(t, "tenant", true)
	other.awaitReady(t, 1)
	mounted := &load.Credentials{CA: "/certs/ca.crt", Cert: "/certs/tls.crt", Key: "/certs/tls.key"}
	if _, err := s.etcdctlIn(t.Context(), client, mounted, c.service(), "put", scan.Key, "secret"); err != nil {
		t.Fatal(err)
	}

	operator := s.targets(t, system, api.LabelComponent+"=operator", operatorMetricsPort, operatorHealthPort)
	all, theirs := append(c.memberTargets(t, 3), operator...), other.memberTargets(t, 1)
	notForRoot := slices.DeleteFunc(slices.Clone(all), func(x target) bool { return x.port == clientPort })
	token := func(namespace, account string) scan.Caller {
		return scan.Caller{TLS: true, Token: s.kubectl(t, "create", "token", "-n", namespace, account)}
	}
	before, report := c.fingerprint(t), newScanReport()

	for _, a := range []attempt{
		{"neighbour, plain text", neighbour, scan.Caller{}, all, ""},
		{"neighbour, no certificate", neighbour, scan.Caller{TLS: true}, all, ""},
		{"neighbour, its token", neighbour, token(home, "default"), operator, ""},
		{"client, no user", client, c.caller(t, "metrics"), all, forCertified},
		{"client, root", client, c.caller(t, "client"), notForRoot, forCertified},
		{"other tenant, root", tenant, other.caller(t, "client"), all, ""},
		{"other tenant, member", tenant, other.caller(t, "member"), all, ""},
		{"control, Prometheus", tenant, token(other.namespace, "prometheus"), operator, "8080 GET /metrics"},
		{"control, operator", tenant, other.caller(t, "operator"), theirs, `2382 \w+ /v1/`},
		{"control, root", tenant, other.caller(t, "client"), theirs, "2379 |2381 GET"},
		{"control, member", tenant, other.caller(t, "member"), theirs, "2380 peer"},
	} {
		s.attempt(t, a, report)
	}

	report.finish(t)
	if after := c.fingerprint(t); !slices.Equal(after, before) {
		t.Errorf("the scan changed the cluster from\n  %s\nto\n  %s", lines(before), lines(after))
	}
}

// scanPod starts a Pod beside the members until the scenario ends. If certified is set, it mounts the Secret for
// clients.
func (c cluster) scanPod(t *testing.T, name string, certified bool) kube.Pod {
	t.Helper()
	volume := emptyVolume
	if certified {
		volume = "secret: {secretName: " + c.name + "-client}"
	}

	t.Cleanup(func() {
		_, err := c.k.Run(context.Background(), c.k.Kubectl, "delete", "pod", "-n", c.namespace, name, "--wait=false")
		if err != nil {
			t.Error(err)
		}
	})

	c.startClient(t, c.podNamed(name), volume)
	return c.podNamed(name)
}

// caller returns a caller with the certificate of the operator, or with that in the Secret NAME-holder.
func (c cluster) caller(t *testing.T, holder string) scan.Caller {
	t.Helper()
	switch holder {
	case "operator":
		pair, err := c.operatorCertificate(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return scan.Caller{TLS: true, Certificate: &pair}
	case "member":
		files := c.secret(t, holder)
		return scan.Caller{
			TLS:         true,
			Certificate: &pki.KeyPair{Cert: files[pki.FileMemberCert], Key: files[pki.FileMemberKey]},
		}
	}
	return scan.Caller{TLS: true, Certificate: keyPair(c.secret(t, holder))}
}

// memberTargets returns the ports of all members. Frames for each member are forged in the name of the next one.
func (c cluster) memberTargets(t *testing.T, n int) []target {
	t.Helper()
	number := func(id string) uint64 {
		x, err := strconv.ParseUint(id, 16, 64)
		if err != nil {
			t.Fatal(err)
		}
		return x
	}

	members := c.members(t, n, admin.StatusOptions{})
	all := c.targets(t, c.namespace, api.LabelCluster+"="+c.name, clientPort, peerPort, metricsPort, adminPort)
	for i, x := range all {
		at := slices.IndexFunc(members, func(m admin.Status) bool { return m.Name == x.pod.Name })
		to, from := members[at], members[(at+1)%n]
		all[i].forgery = scan.Forgery{
			Cluster:     number(to.ClusterID),
			From:        number(from.MemberID),
			To:          number(to.MemberID),
			Incarnation: from.Incarnation,
			Term:        from.Term,
		}
	}

	return all
}

// targets returns the listening ports of some Pods, which must be the documented ones.
func (s *suite) targets(t *testing.T, namespace, selector string, documented ...int) (all []target) {
	t.Helper()
	pods, err := s.k.Pods(t.Context(), namespace, selector)
	if err != nil || len(pods) == 0 {
		t.Fatalf("found no Pods with %s in %s: %v", selector, namespace, err)
	}

	for _, p := range pods {
		ports := listening(t, p)
		if !slices.Equal(ports, documented) {
			t.Errorf("%s listens on the ports %v, want %v", p.Name, ports, documented)
		}
		for _, port := range ports {
			all = append(all, target{pod: p, port: port})
		}
	}

	return all
}

// listening returns the listening TCP ports in a Pod's network namespace. The Pod's process runs on this machine.
func listening(t *testing.T, p corev1.Pod) []int {
	t.Helper()
	_, container, _ := strings.Cut(p.Status.ContainerStatuses[0].ContainerID, "://")
	for pid := range processes(t) {
		// Empty if it has exited.
		if groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid)); bytes.Contains(groups, []byte(container)) {
			return listeningBeside(t, pid)
		}
	}
	t.Fatalf("found no process of %s", p.Name)
	return nil
}

// listeningBeside returns the listening TCP ports in the network namespace of a process, sorted.
func listeningBeside(t *testing.T, pid int) (ports []int) {
	t.Helper()
	// number, local and remote address, state LISTEN
	socket := regexp.MustCompile(`(?m)^ *\d+: \w+:([0-9A-F]{4}) \w+:\w+ 0A `)
	for _, table := range []string{"tcp", "tcp6"} {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", pid, table))
		if err != nil && !os.IsNotExist(err) { // the kernel may lack IPv6
			t.Fatal(err)
		}
		for _, match := range socket.FindAllStringSubmatch(string(text), -1) {
			port, _ := strconv.ParseUint(match[1], 16, 16) // four hex digits
			ports = append(ports, int(port))
		}
	}

	slices.Sort(ports)
	return slices.Compact(ports)
}

// TestListeningPortIsFound needs no cluster.
func TestListeningPortIsFound(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if ports := listeningBeside(t, os.Getpid()); !slices.Contains(ports, l.Addr().(*net.TCPAddr).Port) {
		t.Errorf("%v is not among the ports %v", l.Addr(), ports)
	}
}

// fingerprint describes everything that a scan must not change: the Pods of members and operator, and each member's
// part in the cluster and its state.
func (c cluster) fingerprint(t *testing.T) (all []string) {
	t.Helper()
	for _, m := range c.requireEqualStates(t, 3) {
		all = append(all, fmt.Sprintf(
			"%s: %s, incarnation %d, term %d, %s, revision %d, state %s, access %+v, membership %+v",
			m.Name, m.State, m.Incarnation, m.Term, m.Role, m.Revision, m.StateHash, m.Access, m.Membership))
	}
	const restarts = "jsonpath={.items[*].metadata.uid} {.items[*].status.containerStatuses[*].restartCount}"
	return append(all,
		c.kubectl(t, "get", "pods", "-n", c.namespace, "-l", api.LabelCluster+"="+c.name, "-o", restarts),
		c.kubectl(t, "get", "pods", "-n", system, "-l", api.LabelComponent+"=operator", "-o", restarts))
}

// attempt runs the scans of one caller and checks that only the allowed requests were served.
func (s *suite) attempt(t *testing.T, a attempt, report *scanReport) {
	t.Helper()
	open := regexp.MustCompile("^(" + forAll + ")")
	allowed := regexp.MustCompile("^(" + a.allowed + ")")
	used := false

	for _, x := range a.targets {
		var results []scan.Result
		s.post(t, a.from, "/scan", scan.Job{
			Address: net.JoinHostPort(x.pod.Status.PodIP, strconv.Itoa(x.port)),
			Caller:  a.caller,
			Forgery: x.forgery,
		}, &results)

		report.add(a.who, x, results)
		for _, r := range results {
			line := fmt.Sprintf("%d %s: %s", x.port, r.Request, r.Detail)
			switch {
			case r.Outcome == scan.Unknown:
				t.Errorf("%s: no response from %s to %s", a.who, x.pod.Name, line)
			case r.Outcome != scan.Served, open.MatchString(line):
			case a.allowed != "" && allowed.MatchString(line):
				used = true
			default:
				t.Errorf("%s: %s served %s", a.who, x.pod.Name, line)
			}
		}
	}

	if a.allowed != "" && !used {
		t.Errorf("%s: nothing was served that matches %q", a.who, a.allowed)
	}
}

// scanReport collects the results of all scans.
type scanReport struct {
	ports  []string            // a row for each caller and port
	served map[string][]string // by request: the callers and ports for which it was served
}

func newScanReport() *scanReport { return &scanReport{served: map[string][]string{}} }

func (r *scanReport) add(who string, x target, results []scan.Result) {
	count, where := map[scan.Outcome]int{}, fmt.Sprintf("%s at %d", who, x.port)
	for _, result := range results {
		count[result.Outcome]++
		to := r.served[result.Request]
		if result.Outcome == scan.Served && !slices.Contains(to, where) {
			to = append(to, where)
		}
		r.served[result.Request] = to
	}
	r.ports = append(r.ports, fmt.Sprintf("%s\t%s/%s\t%d\t%d\t%d\t%d\t%d\n", who, x.pod.Namespace, x.pod.Name, x.port,
		count[scan.Refused], count[scan.Denied], count[scan.Absent], count[scan.Served]))
}

// finish lists every port and every request, and checks that each request was served to some caller.
func (r *scanReport) finish(t *testing.T) {
	t.Helper()
	var text bytes.Buffer
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "CALLER\tPOD\tPORT\tREFUSED\tDENIED\tABSENT\tSERVED\n", strings.Join(r.ports, ""),
		"\nREQUEST\tSERVED TO\n")
	never := regexp.MustCompile(neverServed)

	for _, request := range slices.Sorted(maps.Keys(r.served)) {
		fmt.Fprintf(w, "%s\t%s\n", request, strings.Join(r.served[request], "; "))
		if len(r.served[request]) == 0 && !never.MatchString(request) {
			t.Errorf("%s was not even served to the right identity: its refusals prove nothing", request)
		}
	}

	_ = w.Flush() // writes to memory cannot fail
	t.Logf("every request was sent to every port:\n%s", &text)
}
