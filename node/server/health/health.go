package health

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// Check is one named condition of a probe.
type Check struct {
	Name string
	// Run returns nil if the condition holds, and otherwise the reason why it does not.
	Run func(context.Context) error
}

// Member provides the state that the probe endpoints report.
type Member struct {
	// Live holds the checks for /livez. If one fails, the process should be restarted. Ready holds the checks for
	// /readyz. If one fails, the member should receive no requests.
	Live, Ready []Check
	// Alarms returns the active alarms, with etcd's names.
	Alarms func() []string
	// CheckRead returns nil if clients can read now, and otherwise the reason that /health reports. If serializable is
	// true, it checks only reads of this member's local state.
	CheckRead func(ctx context.Context, serializable bool) error
	// Versions is the response to /version.
	Versions Versions
	// CountHealth is called with the result of each /health request. It may be nil.
	CountHealth func(healthy bool)
}

// UnusableMember returns the probe state for a member that cannot use its data directory.
func UnusableMember(problem error, versions Versions) Member {
	return Member{
		Ready:     []Check{{Name: "data_corruption", Run: func(context.Context) error { return problem }}},
		Alarms:    func() []string { return []string{"CORRUPT"} },
		CheckRead: func(context.Context, bool) error { return problem },
		Versions:  versions,
	}
}

// MigratingMember returns the probe state for a member that is alive but is still migrating data, and so serves no
// clients yet.
func MigratingMember(reason error, versions Versions) Member {
	return Member{
		Ready:     []Check{{Name: "migration", Run: func(context.Context) error { return reason }}},
		Alarms:    func() []string { return nil },
		CheckRead: func(context.Context, bool) error { return reason },
		Versions:  versions,
	}
}

// Versions is the response to /version, with etcd's field names.
type Versions struct {
	Server  string `json:"etcdserver"`
	Cluster string `json:"etcdcluster"`
	Storage string `json:"storage"`
}

// Register adds the probe and version endpoints to mux.
func Register(mux *http.ServeMux, m Member) {
	registerProbe(mux, "/livez", m.Live)
	registerProbe(mux, "/readyz", m.Ready)
	mux.HandleFunc("GET /health", m.health)
	mux.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		text, _ := json.Marshal(m.Versions) // strings can always be encoded
		_, _ = w.Write(text)                // an error means that the client has disconnected
	})
}

// registerProbe serves the combined result of the checks at path, skipping any that the query parameter "exclude"
// lists. It also serves each check separately at path/NAME.
func registerProbe(mux *http.ServeMux, path string, checks []Check) {
	mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
		excluded := r.URL.Query()["exclude"]
		isExcluded := func(c Check) bool { return slices.Contains(excluded, c.Name) }
		serveChecks(w, r, slices.DeleteFunc(slices.Clone(checks), isExcluded))
	})

	for _, c := range checks {
		mux.HandleFunc("GET "+path+"/"+c.Name, func(w http.ResponseWriter, r *http.Request) {
			serveChecks(w, r, []Check{c})
		})
	}
}

// serveChecks runs the checks. If all pass, it responds with 200 and "ok", preceded by one line per check if the query
// has "verbose". Otherwise it responds with 503 and those lines.
func serveChecks(w http.ResponseWriter, r *http.Request, checks []Check) {
	var lines strings.Builder
	failed := false
	for _, c := range checks {
		if err := c.Run(r.Context()); err != nil {
			failed = true
			fmt.Fprintf(&lines, "[-]%s failed: %v\n", c.Name, err)
		} else {
			fmt.Fprintf(&lines, "[+]%s ok\n", c.Name)
		}
	}

	if failed {
		http.Error(w, lines.String(), http.StatusServiceUnavailable)
		return
	}

	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if !r.URL.Query().Has("verbose") {
		lines.Reset()
	}

	_, _ = fmt.Fprint(w, lines.String(), "ok\n") // an error means that the client has disconnected
}

// healthResponse is the response to /health.
type healthResponse struct {
	Health string `json:"health"`
	Reason string `json:"reason"`
}

// health serves /health, which reports whether clients can use the member. The query parameter "exclude" lists alarms
// to ignore, and "serializable=true" checks only reads of this member's local state.
func (m Member) health(w http.ResponseWriter, r *http.Request) {
	response := m.checkHealth(r)
	healthy := response.Health == "true"
	if m.CountHealth != nil {
		m.CountHealth(healthy)
	}

	text, _ := json.Marshal(response) // strings can always be encoded
	if !healthy {
		http.Error(w, string(text), http.StatusServiceUnavailable)
		return
	}
	_, _ = w.Write(text) // an error means that the client has disconnected
}

func (m Member) checkHealth(r *http.Request) healthResponse {
	query := r.URL.Query()
	for _, alarm := range m.Alarms() {
		if !slices.Contains(query["exclude"], alarm) {
			return healthResponse{Health: "false", Reason: "ALARM " + alarm}
		}
	}

	if err := m.CheckRead(r.Context(), query.Get("serializable") == "true"); err != nil {
		return healthResponse{Health: "false", Reason: err.Error()}
	}
	return healthResponse{Health: "true"}
}
