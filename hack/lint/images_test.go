package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// TestBaseImagesArePinned checks that every base image has a digest, and the Go version that go.mod requires.
func TestBaseImagesArePinned(t *testing.T) {
	find := func(file, pattern string) [][]string {
		text, err := os.ReadFile(filepath.Join(root, file))
		found := regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1)
		if len(found) == 0 {
			t.Fatalf("%s has no match for %s: %v", file, pattern, err)
		}
		return found
	}

	version := find("go.mod", `(?m)^go (\S+)`)[0][1]
	pinned := regexp.MustCompile(`^(scratch|golang:` + regexp.QuoteMeta(version) + `@sha256:[0-9a-f]{64})$`)
	for _, file := range []string{"Dockerfile", "hack/e2e/images/Dockerfile"} {
		for _, from := range find(file, `(?m)^FROM (?:--platform=\S+ )?(\S+)`) {
			if !pinned.MatchString(from[1]) {
				t.Errorf(
					"%s: %s: use golang:%s@DIGEST; `docker buildx imagetools inspect golang:%[3]s` prints the digest",
					file, from[0], version)
			}
		}
	}
}
