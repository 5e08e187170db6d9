package clients

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

// apisix is the HTTP client of APISIX.
type apisix struct {
	t     *testing.T
	url   string
	token string
}

// jsonRequest is the body of a request. JSON encodes its byte slices in base64, as the gateway expects.
type jsonRequest map[string]any

// send returns the decoder for the responses to a request, which must have a status.
func (a *apisix) send(path string, body jsonRequest, wantStatus int) *json.Decoder {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.t.Context(), waitLimit)
	a.t.Cleanup(cancel)

	text, err := json.Marshal(body)
	if err != nil {
		a.t.Fatal(err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, a.url+path, bytes.NewReader(text))
	if err != nil {
		a.t.Fatal(err)
	}
	if a.token != "" {
		r.Header.Set("Authorization", a.token)
	}

	response, err := http.DefaultClient.Do(r)
	if err != nil {
		a.t.Fatal(err)
	}
	a.t.Cleanup(func() { _ = response.Body.Close() }) // the test has read what it needs
	if response.StatusCode != wantStatus {
		a.t.Fatalf("%s %s: %s, want %d", path, text, response.Status, wantStatus)
	}
	return json.NewDecoder(response.Body)
}

func (a *apisix) read(from *json.Decoder, into any) {
	a.t.Helper()
	if err := from.Decode(into); err != nil {
		a.t.Fatal(err)
	}
}

// TestAPISIX replays the calls of APISIX as the user of its recipe.
func TestAPISIX(t *testing.T) {
	g := newGroup(t, raftsman, need(t))
	user := g.followRecipe("APISIX")
	a := &apisix{t: t, url: "http://" + g.members[1].Client}
	route := []byte("/apisix/routes/1")

	// APISIX asks for the version before it logs in.
	version, err := request(t.Context(), g.members[1].Client, "/version", 0)
	if err != nil || !regexp.MustCompile(`"etcdcluster":"3\.\d+\.\d+"`).MatchString(version) {
		t.Fatalf("the version is %s, %v", version, err)
	}
	a.send("/v3/kv/put", jsonRequest{"key": route}, http.StatusBadRequest)

	var login struct{ Token string }
	credentials := jsonRequest{"name": user, "password": recipePassword}
	a.read(a.send("/v3/auth/authenticate", credentials, http.StatusOK), &login)
	a.token = login.Token
	a.send("/v3/kv/put", jsonRequest{"key": []byte("/other")}, http.StatusForbidden)

	directories := []string{"/apisix/routes/", "/apisix/upstreams/", "/apisix/ssls/"}
	for _, key := range directories {
		a.send("/v3/kv/put", jsonRequest{"key": []byte(key), "value": []byte("init_dir")}, http.StatusOK)
	}

	var all struct {
		Header struct {
			Revision int64 `json:",string"`
		}
		Kvs []struct{ Key []byte }
	}
	prefix := jsonRequest{"key": []byte("/apisix"), "range_end": []byte("/apisiy")}
	a.read(a.send("/v3/kv/range", prefix, http.StatusOK), &all)
	if len(all.Kvs) != len(directories) {
		t.Fatalf("the first read returns %q", all.Kvs)
	}

	a.send("/v3/kv/put", jsonRequest{"key": route, "value": []byte(`{"uri":"/"}`), "prev_kv": true}, http.StatusOK)
	a.send("/v3/kv/deleterange", jsonRequest{"key": route, "prev_kv": true}, http.StatusOK)
	a.checkWatch(all.Header.Revision+1, "put /apisix/routes/1;delete /apisix/routes/1;")
}

// checkWatch watches all keys of APISIX from a revision on, until it has seen some events.
func (a *apisix) checkWatch(from int64, want string) {
	create := jsonRequest{"key": []byte("/apisix/"), "range_end": []byte("/apisix0"), "start_revision": from}
	stream := a.send("/v3/watch", jsonRequest{"create_request": create}, http.StatusOK)

	got := ""
	for len(got) < len(want) {
		var next struct {
			Result struct {
				Events []struct {
					Type string // omitted for a put
					Kv   struct{ Key []byte }
				}
			}
		}
		a.read(stream, &next)
		for _, e := range next.Result.Events {
			got += fmt.Sprintf("%s %s;", strings.ToLower(cmp.Or(e.Type, "PUT")), e.Kv.Key)
		}
	}

	if got != want {
		a.t.Errorf("the watch reports %s, want %s", got, want)
	}
}
