package integration

import (
	"strings"
	"testing"
)

// checkEqual reports an error if got differs from want. what describes the value that is checked.
func checkEqual[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s = %+v, want %+v", what, got, want)
	}
}

// checkContains reports an error unless got contains all the substrings. what describes the text that is checked.
func checkContains(t testing.TB, what, got string, substrings ...string) {
	t.Helper()
	for _, want := range substrings {
		if !strings.Contains(got, want) {
			t.Errorf("%s = %q, want it to contain %q", what, got, want)
		}
	}
}

// checkErrorContains reports an error unless err is an error whose message contains all the substrings. operation
// describes the call that returned err.
func checkErrorContains(t testing.TB, operation string, err error, substrings ...string) {
	t.Helper()
	for _, want := range substrings {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want an error that contains %q", operation, err, want)
		}
	}
}
