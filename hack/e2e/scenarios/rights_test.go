package scenarios

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	"sigs.k8s.io/yaml"
)

// auditPolicy makes the API server log the requests of all service accounts in the operator's namespace, and no others.
const auditPolicy = `apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- {level: Metadata, userGroups: ["system:serviceaccounts:` + system + `"]}
- {level: None}
`

func (s *suite) auditLog() string { return filepath.Join(s.dir, "audit.log") }

// setUpAuditLog writes the policy and returns the flags for the API server's audit log. It removes an old log unless
// the cluster is kept.
func (s *suite) setUpAuditLog() ([]string, error) {
	policy := filepath.Join(s.dir, "audit-policy.yaml")
	if err := os.WriteFile(policy, []byte(auditPolicy), 0o644); err != nil {
		return nil, err
	}
	if !keepsCluster() {
		if err := os.Remove(s.auditLog()); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}

	return []string{
		"--api-server-flag=--audit-policy-file=" + policy, "--api-server-flag=--audit-log-path=" + s.auditLog(),
		"--api-server-flag=--audit-log-maxsize=1000",
	}, nil
}

// restrict creates namespaces and enforces the restricted Pod Security Standard there.
func (s *suite) restrict(t *testing.T, namespaces ...string) {
	t.Helper()
	for _, ns := range namespaces {
		s.apply(
			t, fmt.Sprintf("apiVersion: v1\nkind: Namespace\nmetadata: {name: %s, labels: "+
				"{pod-security.kubernetes.io/enforce: restricted}}\n", ns), "--server-side", "--force-conflicts")
	}
}

// right is one permission in a role, or the permission that a request needs.
type right struct{ group, resource, verb string }

func (r right) String() string {
	return strings.TrimSpace(fmt.Sprintf("%s %s %s", r.verb, r.resource, r.group))
}

// request is the part of an audit log entry that is used here.
type request struct {
	Verb      string
	ObjectRef *struct{ Resource, Subresource, APIGroup, Namespace, Name string }
	User      struct{ Username string }
	// Annotations contain the decision of the authorizer.
	Annotations              map[string]string
	RequestReceivedTimestamp time.Time
}

// handover is a period in which a running operator has no permissions, or not yet.
type handover struct{ from, to time.Time }

// handingOver runs do, which removes an operator and its permissions. Until its process has exited, rejected requests
// are expected.
func (s *suite) handingOver(do func()) {
	from := time.Now()
	do()
	s.handovers = append(s.handovers, handover{from, time.Now()})
}

// uninstall removes the Helm release and waits until no operator is left.
func (s *suite) uninstall(t *testing.T) {
	t.Helper()
	s.handingOver(func() {
		_, err := s.k.Run(t.Context(), s.k.Helm, "uninstall", release, "-n", system, "--wait", "--timeout", "2m")
		if err != nil {
			t.Fatal(err)
		}
		s.operators(t, 0, "")
	})
}

func (r request) right() right {
	resource := r.ObjectRef.Resource
	if r.ObjectRef.Subresource != "" {
		resource += "/" + r.ObjectRef.Subresource
	}
	return right{r.ObjectRef.APIGroup, resource, r.Verb}
}

// readAudit counts the allowed requests in an audit log by permission. It returns the rejected ones too, except those
// during handovers.
func readAudit(r io.Reader, handovers []handover) (used map[right]int, refused []string, err error) {
	used = map[right]int{}
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)

	// The API server may still be writing a last line that has no line break.
	lines.Split(func(data []byte, _ bool) (int, []byte, error) { return bufio.ScanLines(data, false) })
	for lines.Scan() {
		var q request
		if err := json.Unmarshal(lines.Bytes(), &q); err != nil {
			return nil, nil, fmt.Errorf("%w in line %q", err, lines.Text())
		}
		switch {
		case q.ObjectRef == nil || q.ObjectRef.Resource == "": // discovery
		case q.ObjectRef.Namespace == deletedNamespace && (q.Verb == "list" || q.Verb == "watch"):
			// The informers retry until it exists again.
		case q.Annotations["authorization.k8s.io/decision"] == "forbid":
			at := q.RequestReceivedTimestamp
			if slices.ContainsFunc(handovers, func(h handover) bool { return !at.Before(h.from) && !at.After(h.to) }) {
				continue
			}
			refused = append(refused,
				fmt.Sprintf("%s: %v of %s/%s", q.User.Username, q.right(), q.ObjectRef.Namespace, q.ObjectRef.Name))
		default:
			used[q.right()]++
		}
	}

	return used, refused, lines.Err()
}

// readRoles returns the permissions in a file with roles. The chart's roles are generated from the same file.
func readRoles(file string) (map[right]bool, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	granted := map[right]bool{}
	for _, doc := range strings.Split(string(text), "\n---\n") {
		role := &rbacv1.ClusterRole{}
		if err := yaml.Unmarshal([]byte(strings.TrimPrefix(doc, "---\n")), role); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		for _, rule := range role.Rules {
			for _, group := range rule.APIGroups {
				for _, resource := range rule.Resources {
					for _, verb := range rule.Verbs {
						granted[right{group, resource, verb}] = true
					}
				}
			}
		}
	}

	return granted, nil
}

// unlogged returns why a permission is needed although the audit log may not show its use.
func unlogged(r right) (why string, ok bool) {
	switch {
	case r.resource == "raftclusters/finalizers",
		r.verb == "delete" && slices.Contains([]string{
			"services", "serviceaccounts", "poddisruptionbudgets", "networkpolicies",
		}, r.resource):
		return "required by the admission plugin OwnerReferencesPermissionEnforcement, which is not always enabled",
			true
	case r.resource == "signers":
		return "checked when a certificate or a trust bundle is written", true
	case r.resource == "jobs" && r.verb == "patch":
		return "only for the Job of a backup that has failed four times, which the integration tests cover", true
	case r.resource == "events":
		return "the client library chooses the API group, and creates an event or patches a repeated one",
			r.verb != "create" || r.group == ""
	case r.verb == "list":
		return "the client only watches if the API server supports streaming lists, and lists otherwise", true
	case r.verb == "create" && r.resource != "pods/eviction" && r.resource != "leases":
		return "server-side apply of a new object needs create and patch, and is logged as patch", true
	}
	return "", false
}

// rights checks that the operator used only permissions in its role. If all scenarios have run, it must also have used
// every permission.
func (s *suite) rights(t *testing.T, whole bool) {
	granted, err := readRoles(filepath.Join(s.repo, "config/rbac/role.yaml"))
	if err != nil {
		t.Fatal(err)
	}

	reviews, err := readRoles(filepath.Join(s.repo, "config/rbac/metrics_roles.yaml"))
	if err != nil {
		t.Fatal(err)
	}

	maps.Copy(granted, reviews)
	signer, err := readRoles(filepath.Join(s.repo, "config/rbac/signer_role.yaml"))
	if err != nil {
		t.Fatal(err)
	}

	maps.Copy(granted, signer)
	log, err := os.Open(s.auditLog())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()

	used, refused, err := readAudit(log, s.handovers)
	if err != nil {
		t.Fatal(err)
	}

	compareRights(t, granted, used, refused, whole)
}

func compareRights(t *testing.T, granted map[right]bool, used map[right]int, refused []string, whole bool) {
	t.Helper()
	for _, r := range refused {
		t.Errorf("a request of the operator was rejected: %s", r)
	}

	for _, r := range slices.SortedFunc(maps.Keys(used), byText) {
		if !granted[r] {
			t.Errorf("the operator used %q %d times, which is not in config/rbac/role.yaml", r, used[r])
		}
	}

	for _, r := range slices.SortedFunc(maps.Keys(granted), byText) {
		why, excused := unlogged(r)
		switch {
		case used[r] == 0 && !excused && !whole:
			t.Logf("not used because some scenarios have not run: %q", r)
		case used[r] == 0 && !excused:
			t.Errorf("the operator never used %q: remove it from the role", r)
		case used[r] == 0:
			t.Logf("not in the audit log: %q: %s", r, why)
		}
	}
}

func byText(a, b right) int { return strings.Compare(a.String(), b.String()) }

// TestRightsAreCompared needs no cluster. It checks that each kind of difference is found.
func TestRightsAreCompared(t *testing.T) {
	const log = `{"verb":"get","user":{"username":"u"},` +
		`"objectRef":{"resource":"pods"},` +
		`"annotations":{"authorization.k8s.io/decision":"allow"}}` + "\n" +
		`{"verb":"create","user":{"username":"u"},` +
		`"objectRef":{"resource":"pods","subresource":"eviction","namespace":"n","name":"p"},` +
		`"annotations":{"authorization.k8s.io/decision":"allow"}}` + "\n" +
		`{"verb":"delete","user":{"username":"u"},` +
		`"objectRef":{"resource":"secrets","namespace":"n","name":"x"},` +
		`"annotations":{"authorization.k8s.io/decision":"forbid"}}` + "\n" +
		`{"verb":"get","user":{"username":"u"},"requestURI":"/api"}` + "\n" +
		`{"verb":"get","user":{"username":"u"},` +
		`"objectRef":{"resource":"leases"},` +
		`"annotations":{"authorization.k8s.io/decision":"forbid"},` +
		`"requestReceivedTimestamp":"2026-01-02T03:04:05.678901Z"}` + "\n"

	leaving := time.Date(2026, 1, 2, 3, 4, 0, 0, time.UTC)
	used, refused, err := readAudit(strings.NewReader(log), []handover{{leaving, leaving.Add(time.Minute)}})
	if err != nil {
		t.Fatal(err)
	}

	want := map[right]int{{"", "pods", "get"}: 1, {"", "pods/eviction", "create"}: 1}
	if !maps.Equal(used, want) || !slices.Equal(refused, []string{"u: delete secrets of n/x"}) {
		t.Errorf("used %v, refused %v", used, refused)
	}

	granted, err := readRoles("../../../config/rbac/role.yaml")
	if err != nil {
		t.Fatal(err)
	}

	excused := 0
	for r := range granted {
		if _, ok := unlogged(r); ok {
			excused++
		}
	}

	if len(granted) < 30 || excused*2 > len(granted) {
		t.Errorf("%d of %d permissions are exceptions: this test checks too little", excused, len(granted))
	}
}
