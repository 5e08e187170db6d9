package load

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"raftsman.dev/hack/e2e/lib/history"
	"raftsman.dev/hack/e2e/lib/members"
	"raftsman.dev/node/nodetest"
)

// member starts a cluster with one real member on loopback.
func member(t *testing.T) (endpoint string, stop func()) {
	t.Helper()
	cluster := nodetest.StartCluster(t, nil, "m")
	return "http://" + cluster.Member("m").ClientAddress(), func() { cluster.Stop("m") }
}

func plan(endpoint string) Plan {
	return Plan{
		Endpoints:       []string{endpoint},
		Prefix:          "run",
		Writers:         4,
		Readers:         2,
		WritesPerSecond: 400,
		Timeout:         time.Second,
		Registers:       3,
		Seed:            1,
	}
}

// until waits for a condition, for at most 20 s.
func until(t *testing.T, what string, is func() bool) {
	t.Helper()
	members.Wait{Limit: 20 * time.Second}.Require(t, what, members.Holds(is))
}

func TestLoadOnARealMember(t *testing.T) {
	endpoint, _ := member(t)
	r, err := Start(plan(endpoint))
	if err != nil {
		t.Fatal(err)
	}

	until(t, "200 writes are acknowledged", func() bool { return r.Stats().Acks >= 200 })
	result, err := r.Stop(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := result.History.CheckLinearizable(20 * time.Second); err != nil {
		t.Error(err)
	}
	if err := result.History.CheckKept(result.Final); err != nil {
		t.Error(err)
	}

	f := result.History.Figures(result.Length)
	t.Log(f)
	if f.Writes < 200 || f.Reads == 0 || f.PerSecond > 500 {
		t.Errorf("figures: %v", f)
	}

	// The check must detect the loss of an acknowledged write.
	for key := range result.Final {
		if strings.Contains(key, "/own/") {
			result.Final[key] = ""
			break
		}
	}

	if err := result.History.CheckKept(result.Final); err == nil {
		t.Error("CheckKept does not detect a lost write")
	}
}

func TestOutcomesWhenTheMemberStops(t *testing.T) {
	endpoint, stop := member(t)
	p := plan(endpoint)
	p.Timeout = 200 * time.Millisecond
	r, err := Start(p)
	if err != nil {
		t.Fatal(err)
	}

	until(t, "50 writes are acknowledged", func() bool { return r.Stats().Acks >= 50 })
	stop()
	until(t, "the writers fail", func() bool { return r.Stats().Unknown >= 8 })
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()

	result, err := r.Stop(ctx)
	if err == nil {
		t.Error("Stop succeeds although the member has stopped")
	}

	for _, o := range result.History {
		if o.Outcome == history.Failed {
			t.Errorf("counted as rejected, but the outcome is unknown: %+v", o)
		}
	}
}

// TestRegistersMoveOn: with RegisterLife set, new registers replace the old ones during the run.
func TestRegistersMoveOn(t *testing.T) {
	endpoint, _ := member(t)
	p := plan(endpoint)
	p.RegisterLife, p.Redial = 50*time.Millisecond, 100*time.Millisecond
	r, err := Start(p)
	if err != nil {
		t.Fatal(err)
	}

	until(t, "200 writes are acknowledged", func() bool { return r.Stats().Acks >= 200 })
	result, err := r.Stop(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	registers := map[string]bool{}
	for _, o := range result.History {
		if strings.Contains(o.Key, "/register/") {
			registers[o.Key] = true
		}
	}

	if len(registers) <= p.Registers {
		t.Errorf("%d registers were used in %v, with new ones every %v", len(registers), result.Length, p.RegisterLife)
	}
	if err := result.History.CheckLinearizable(20 * time.Second); err != nil {
		t.Error(err)
	}
}

func TestServer(t *testing.T) {
	endpoint, _ := member(t)
	s := httptest.NewServer((&Server{}).Handler())
	defer s.Close()

	post := func(path string, body any) (int, []byte) {
		text, err := json.Marshal(body)
		if err != nil {
			t.Fatal(err)
		}

		answer, err := http.Post(s.URL+path, "application/json", bytes.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()

		got, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		return answer.StatusCode, got
	}

	if code, text := post("/stop", nil); code != http.StatusConflict {
		t.Errorf("stop without a load: %d %s", code, text)
	}
	if code, text := post("/fill",
		Job{Endpoints: []string{endpoint}, Prefix: "fill", Keys: 500}); code != http.StatusNoContent {
		t.Errorf("fill: %d %s", code, text)
	}

	var answer Answer
	_, text := post("/one", One{Endpoints: []string{endpoint}, Key: "fill/00000499", Timeout: 5 * time.Second})
	if json.Unmarshal(text, &answer) != nil || answer.Value != "fill/00000499" {
		t.Errorf("the last key of the fill: %s", text)
	}
	if code, text := post("/start", plan(endpoint)); code != http.StatusNoContent {
		t.Fatalf("start: %d %s", code, text)
	}
	if code, _ := post("/start", plan(endpoint)); code != http.StatusConflict {
		t.Errorf("two loads at once: %d", code)
	}

	until(t, "the stats count", func() bool {
		answer, err := http.Get(s.URL + "/stats")
		if err != nil {
			return false
		}
		defer answer.Body.Close()
		var stats Stats
		return json.NewDecoder(answer.Body).Decode(&stats) == nil && stats.Acks > 20
	})

	code, packed := post("/stop", nil)
	result, err := Unpack(bytes.NewReader(packed))
	if code != http.StatusOK || err != nil {
		t.Fatalf("stop: %d %v", code, err)
	}
	if err := result.History.CheckKept(result.Final); err != nil {
		t.Error(err)
	}
	if _, err := Unpack(bytes.NewReader(packed[:len(packed)-5])); err == nil {
		t.Error("a result that was cut off is accepted")
	}
}

func TestPlanIsRefused(t *testing.T) {
	for what, spoil := range map[string]func(*Plan){
		"endpoints": func(p *Plan) { p.Endpoints = nil },
		"prefix":    func(p *Plan) { p.Prefix = "" },
		"writers":   func(p *Plan) { p.Writers = 0 },
		"writes":    func(p *Plan) { p.WritesPerSecond = 0 },
		"timeout":   func(p *Plan) { p.Timeout = 0 },
		"negative":  func(p *Plan) { p.RegisterLife = -time.Second },
	} {
		p := plan("http://127.0.0.1:1")
		spoil(&p)
		if _, err := Start(p); err == nil || !strings.Contains(err.Error(), what) {
			t.Errorf("Start returns %v, want an error with %q", err, what)
		}
	}
}

// TestWatchAndLock: a run reports nothing if it is left alone, and notices the loss of the lock or the watch.
func TestWatchAndLock(t *testing.T) {
	for name, x := range map[string]struct {
		fault func(context.Context, *Run) error
		want  string // matches Result.Interruption
	}{
		"undisturbed": {func(context.Context, *Run) error { return nil }, "^$"},
		"lease revoked": {func(ctx context.Context, r *Run) error {
			_, err := r.clients[0].Revoke(ctx, r.lock.session.Lease())
			return err
		}, "lost its session|stopped waiting|renew the lease"},
		"key deleted": {func(ctx context.Context, r *Run) error {
			_, err := r.clients[0].Delete(ctx, r.lock.mutex.Key())
			return err
		}, "lost its key|stopped waiting"},
		"watch canceled": {func(_ context.Context, r *Run) error {
			_ = r.clients[0].Watcher.Close() // it may report the cancellation
			return nil
		}, "the watch has ended"},
	} {
		t.Run(name, func(t *testing.T) {
			endpoint, _ := member(t)
			p := plan(endpoint)
			p.WatchAndLock = true
			r, err := Start(p)
			if err != nil {
				t.Fatal(err)
			}

			if err := x.fault(t.Context(), r); err != nil {
				t.Error(err)
			}
			before := r.Stats().Acks
			until(t, "50 more writes are acknowledged", func() bool { return r.Stats().Acks >= before+50 })
			result, err := r.Stop(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			if !regexp.MustCompile(x.want).MatchString(result.Interruption) {
				t.Errorf("the interruption is %q, want %s", result.Interruption, x.want)
			}
			if err := result.History.CheckWatched(result.Watched); (err != nil) != (name == "watch canceled") {
				t.Errorf("CheckWatched returns %v", err)
			}
			if periods := result.History.Periods(); len(periods) != 1 || periods[0].Cluster == 0 {
				t.Errorf("the periods are %+v, want one with the cluster's ID", periods)
			}
		})
	}
}
