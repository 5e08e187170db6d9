package admin

import "testing"

func TestRedactKeys(t *testing.T) {
	for text, want := range map[string]string{
		`row of key "/a \"b\"": corrupt`:    `row of key REDACTED: corrupt`,
		`at or before key "/cut in the mid`: `at or before key REDACTED`,
		`history row 6b2f736563726574: bad`: `history row REDACTED: bad`,
		`member "a" has no key`:             `member "a" has no key`,
	} {
		if got := RedactKeys(text); got != want {
			t.Errorf("RedactKeys(%q) = %q, want %q", text, got, want)
		}
	}
}
