package health

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// Check is one condition that a probe reports by name.
type Check struct {
	Name string
	// Run returns why the condition does not hold, or nil.
	Run func(context.Context) error
}

// Member provides the state that is reported.
type Member struct {
	// Live are the checks of /livez: if one fails, the process should be restarted. Ready are the checks of /readyz: if
	// one fails, the member should receive no requests.
	Live, Ready []Check
	// Alarms returns the active alarms, with etcd's names.
	Alarms func() []string
	// CheckRead returns why a client cannot read now, as the reason in /health, or nil. serializable checks only reads
	// of this member's own state.
	CheckRead func(ctx context.Context, serializable bool) error
	// Versions is the response to /version.
	Versions Versions
	// CountHealth is called with the result of each request of /health. It may be nil.
	CountHealth func(healthy bool)
}

// UnusableMember returns the state of a member that cannot use its data directory.
func UnusableMember(problem error, versions Versions) Member {
	return Member{
		Ready:     []Check{{Name: "data_corruption", Run: func(context.Context) error { return problem }}},
		Alarms:    func() []string { return []string{"CORRUPT"} },
		CheckRead: func(context.Context, bool) error { return problem },
		Versions:  versions,
	}
}

// MigratingMember describes a member that is alive, but serves no clients yet.
func MigratingMember(reason error, versions Versions) Member {
	return Member{
		Ready:     []Check{{Name: "migration", Run: func(context.Context) error { return reason }}},
		Alarms:    func() []string { return nil },
		CheckRead: func(context.Context, bool) error { return reason },
		Versions:  versions,
	}
}

// Versions are the versions that /version reports, under etcd's names.
type Versions struct {
	Server  string `json:"etcdserver"`
	Cluster string `json:"etcdcluster"`
	Storage string `json:"storage"`
}

// Register adds the paths to a multiplexer.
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

// registerProbe serves all checks together, without those named in the parameter "exclude", and each check under its
// own path.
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

// serveChecks responds with 200 "ok", preceded by one line per check if the client requests "verbose", or with 503 and
// these lines.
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

// health reports whether clients can use the member. "exclude" names alarms to ignore. "serializable=true" checks only
// reads of this member's own state.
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
