package admin

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
)

// FuzzRequests checks that every request body either is valid JSON and reaches the member, or is rejected with
// ReasonInvalid and does not reach the member.
func FuzzRequests(f *testing.F) {
	for _, request := range []any{
		BootstrapRequest{},
		ChangeRequest{AddLearners: []Member{{}}, Remove: []string{"a"}},
		TransferRequest{To: "a"},
		OpenRequest{},
		AccessRequest{},
	} {
		body, err := json.Marshal(request)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(body)
		f.Add(bytes.Repeat(body, 2))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, verb := range []string{"form", "change", "transfer", "open", "access"} {
			m, w := &fakeNode{}, httptest.NewRecorder()
			NewHandler(m).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/v1/"+verb, bytes.NewReader(body)))
			var refusal Error
			accepted := m.received != nil && w.Code == http.StatusNoContent && json.Valid(body)
			rejected := m.received == nil && json.Unmarshal(w.Body.Bytes(), &refusal) == nil &&
				refusal.Reason == ReasonInvalid
			if !accepted && !rejected {
				t.Errorf("%s: status %d, response %s, the member received %+v; want it accepted or rejected as invalid",
					verb, w.Code, w.Body, m.received)
			}
		}
	})
}
