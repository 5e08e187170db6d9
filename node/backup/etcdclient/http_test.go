package etcdclient

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// get requests a page, and returns the response's status code.
func get(t *testing.T, login Login, url string) int {
	t.Helper()
	client, err := Config{}.HTTPClient(login)
	if err != nil {
		t.Fatal(err)
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}

	response, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	return response.StatusCode
}

func TestTokenIsSentOnlyToEndpoints(t *testing.T) {
	t.Parallel()
	received := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		received <- r.Header.Get("Authorization")
	}))
	defer server.Close()

	shorterPort := server.URL[:len(server.URL)-1]
	for endpoint, want := range map[string]string{server.URL: "secret", server.URL + "/": "secret", shorterPort: ""} {
		get(t, Login{Token: "secret", URLs: []string{endpoint}}, server.URL+"/v1/status")
		if got := <-received; got != want {
			t.Errorf("with the endpoint %s, %s receives the token %q, want %q", endpoint, server.URL, got, want)
		}
	}
}

func TestLoginDoesNotFollowRedirects(t *testing.T) {
	t.Parallel()
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	server := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusFound))
	defer server.Close()

	if got := get(t, Login{Token: "secret"}, server.URL); got != http.StatusFound {
		t.Errorf("status code = %d, want the redirect itself", got)
	}
}
