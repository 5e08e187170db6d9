package etcderr

import (
	"errors"
	"os"
	"regexp"
	"testing"

	"google.golang.org/grpc/status"

	"raftsman.dev/node/store/limit"
)

// TestReferenceListsEveryError checks that the error reference lists every message in the translation table with its
// code, because users search for the exact text of an error.
func TestReferenceListsEveryError(t *testing.T) {
	const page = "docs/reference/errors.md"
	text, err := os.ReadFile("../../../" + page)
	if err != nil {
		t.Fatal(err)
	}

	// The page documents an error either in a section, whose heading is the message and which has a line "gRPC code",
	// or in a table row that begins with the message and the code. Both patterns capture the message and the code.
	section := regexp.MustCompile("(?ms)^### `([^`]+)`$.*?gRPC code:\\*\\* `(\\w+)`")
	row := regexp.MustCompile("(?m)^\\| `([^`]+)` \\| `(\\w+)` \\|")
	documented := map[string]string{}
	for _, entry := range []*regexp.Regexp{section, row} {
		for _, match := range entry.FindAllStringSubmatch(string(text), -1) {
			documented[match[1]] = match[2]
		}
	}

	number := regexp.MustCompile(`\d+`)
	for _, known := range translations {
		want := status.Convert(known.etcd)
		message := want.Message()
		if errors.As(known.internal, new(limit.Error)) { // the number may depend on a setting
			message = number.ReplaceAllString(message, "N")
		}

		if documented[message] != want.Code().String() {
			t.Errorf("%s: code for %q = %q, want %v", page, message, documented[message], want.Code())
		}
	}
}
