package health

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// exchange is an HTTP request and its expected response.
type exchange struct {
	request string // method and target
	status  int
	body    string // without trailing newlines
}

func checkExchanges(t *testing.T, h http.Handler, all ...exchange) {
	t.Helper()
	for _, want := range all {
		method, target, _ := strings.Cut(want.request, " ")
		response := httptest.NewRecorder()
		h.ServeHTTP(response, httptest.NewRequest(method, target, nil))

		body := strings.TrimRight(response.Body.String(), "\n")
		if response.Code != want.status || body != want.body {
			t.Errorf("%s = %d %q, want %d %q", want.request, response.Code, body, want.status, want.body)
		}
	}
}

func pagesOf(m Member) http.Handler {
	mux := http.NewServeMux()
	Register(mux, m)
	return mux
}

func fixedCheck(name string, result error) Check {
	return Check{Name: name, Run: func(context.Context) error { return result }}
}

// unreadyMember returns a member that is alive, but fails one of its two readiness checks.
func unreadyMember() Member {
	return Member{
		Live:  []Check{fixedCheck("loop", nil)},
		Ready: []Check{fixedCheck("leader", errors.New("m1 is down")), fixedCheck("disk", nil)},
	}
}

func TestProbesRunTheirChecks(t *testing.T) {
	checkExchanges(t, pagesOf(unreadyMember()),
		exchange{"GET /livez", 200, "ok"},
		exchange{"GET /livez?verbose", 200, "[+]loop ok\nok"},
		exchange{"GET /readyz?exclude=leader", 200, "ok"},
		exchange{"GET /readyz?exclude=leader&verbose", 200, "[+]disk ok\nok"},
		exchange{"GET /readyz?exclude=disk", 503, "[-]leader failed: m1 is down"},
		// Exclusions in earlier requests have no lasting effect.
		exchange{"GET /readyz", 503, "[-]leader failed: m1 is down\n[+]disk ok"},
		exchange{"GET /readyz/disk", 200, "ok"},
		exchange{"GET /readyz/leader", 503, "[-]leader failed: m1 is down"},
		exchange{"GET /readyz/loop", 404, "404 page not found"},
		exchange{"POST /livez", 405, "Method Not Allowed"},
	)
}

// TestHealthReportsAlarmsBeforeReads uses a member that has two alarms and can only read its local state.
func TestHealthReportsAlarmsBeforeReads(t *testing.T) {
	m := Member{
		Alarms: func() []string { return []string{"NOSPACE", "CORRUPT"} },
		CheckRead: func(_ context.Context, serializable bool) error {
			if serializable {
				return nil
			}
			return errors.New("RAFT NO LEADER")
		},
	}

	const withoutAlarms = "GET /health?exclude=NOSPACE&exclude=CORRUPT"
	checkExchanges(t, pagesOf(m),
		exchange{"GET /health", 503, `{"health":"false","reason":"ALARM NOSPACE"}`},
		exchange{"GET /health?exclude=NOSPACE", 503, `{"health":"false","reason":"ALARM CORRUPT"}`},
		exchange{withoutAlarms, 503, `{"health":"false","reason":"RAFT NO LEADER"}`},
		exchange{withoutAlarms + "&serializable=true", 200, `{"health":"true","reason":""}`},
	)
}

// TestMembersWithoutStoreStayAlive checks that an unusable member and a migrating member fail only readiness, because a
// restart would help neither. A migration must not be reported as an alarm.
func TestMembersWithoutStoreStayAlive(t *testing.T) {
	versions := Versions{Server: "1", Cluster: "2", Storage: "3"}
	alive := exchange{"GET /livez", 200, "ok"}
	version := exchange{"GET /version", 200, `{"etcdserver":"1","etcdcluster":"2","storage":"3"}`}

	checkExchanges(t, pagesOf(UnusableMember(errors.New("bad log"), versions)), alive, version,
		exchange{"GET /readyz", 503, "[-]data_corruption failed: bad log"},
		exchange{"GET /health", 503, `{"health":"false","reason":"ALARM CORRUPT"}`},
		exchange{"GET /health?exclude=CORRUPT", 503, `{"health":"false","reason":"bad log"}`},
	)
	checkExchanges(t, pagesOf(MigratingMember(errors.New("copying"), versions)), alive, version,
		exchange{"GET /readyz", 503, "[-]migration failed: copying"},
		exchange{"GET /health", 503, `{"health":"false","reason":"copying"}`},
	)
}

// TestRestrictHidesReasons checks that a client without a certificate gets only the overall result of the probes. Here,
// any request with an https URL counts as having a certificate.
func TestRestrictHidesReasons(t *testing.T) {
	m := unreadyMember()
	hasTLS := func(state *tls.ConnectionState) bool { return state != nil }

	const forbidden = "this page requires a client certificate"
	checkExchanges(t, Restrict(pagesOf(m), m, hasTLS),
		exchange{"GET /livez?verbose", 200, "ok"},
		exchange{"GET /readyz", 503, "failed"},
		// Exclusions and single checks would reveal which check fails.
		exchange{"GET /readyz?exclude=leader", 503, "failed"},
		exchange{"GET /readyz/leader", 403, forbidden},
		exchange{"GET /version", 403, forbidden},
		exchange{"POST /livez", 403, forbidden},
		exchange{"GET https://member/readyz/leader", 503, "[-]leader failed: m1 is down"},
	)
}

// TestProfilesOnlyOnRequest checks that the probe endpoints do not include the profiler, and that Profiles serves it.
func TestProfilesOnlyOnRequest(t *testing.T) {
	pages := pagesOf(unreadyMember())
	checkExchanges(t, pages, exchange{"GET /debug/pprof/goroutine", 404, "404 page not found"})

	response := httptest.NewRecorder()
	Profiles().ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/debug/pprof/goroutine?debug=1", nil))
	if !strings.Contains(response.Body.String(), t.Name()) {
		t.Errorf("goroutine profile = %d %s, want it to contain %s", response.Code, response.Body, t.Name())
	}
}
