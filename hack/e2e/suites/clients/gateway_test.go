package clients

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestGateway sends the requests in testdata/gateway.txt, which HTTP clients use, to both systems. Codes, content types
// and bodies must be equal, except for values that always differ and for whitespace, which the JSON encoder varies.
func TestGateway(t *testing.T) {
	p := need(t, etcd)
	t.Parallel()
	text, err := os.ReadFile("testdata/gateway.txt")
	if err != nil {
		t.Fatal(err)
	}

	groups := both(t, p)
	var normal [2]*normaliser
	for i, g := range groups {
		normal[i] = newNormaliser(g)
	}

	asked, lines := 0, 0
	for i, line := range strings.Split(string(text), "\n") {
		if _, err := fmt.Sscanf(line, "stream %d", &lines); err == nil || line == "" || line[0] == '#' {
			continue
		}

		var answers [2]string
		for j, g := range groups {
			answer, err := request(t.Context(), g.members[0].Client, line, lines)
			if err != nil {
				t.Errorf("line %d: %s: %s: %v", i+1, g.system, line, err)
			}
			answers[j] = normalJSON(normal[j].normal(answer))
		}

		if answers[0] != answers[1] {
			t.Errorf("line %d: %s\n  - etcd, + Raftsman\n%s", i+1, line, cmp.Diff(answers[0], answers[1]))
		}

		asked, lines = asked+1, 0
	}

	say("clients: HTTP: %d requests to each system", asked)
}

// numbers matches numeric fields that the normaliser replaces, in the form that JSON has for 64-bit numbers.
var numbers = regexp.MustCompile(
	`"(raft_term|raftTerm|raftIndex|raftAppliedIndex|dbSize|dbSizeInUse|dbSizeQuota)":"[1-9]\d*"`)

// left matches the remaining TTL of a lease that was recently granted for 600 s.
var left = regexp.MustCompile(`"TTL":"(600|5\d\d)"`)

func normalJSON(s string) string {
	s = strings.ReplaceAll(s, "\u00a0", " ") // protobuf's errors use either character, depending on the build
	return left.ReplaceAllString(numbers.ReplaceAllString(s, `"$1":"NUMBER"`), `"TTL":"ABOUT-600"`)
}

// request sends one line of the file and returns the response as text. For a stream, it returns the given number of
// lines.
func request(ctx context.Context, address, line string, lines int) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()

	path, body, post := strings.Cut(line, " ")
	method := http.MethodGet
	if post {
		method = http.MethodPost
	}

	r, err := http.NewRequestWithContext(ctx, method, "http://"+address+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}

	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()

	out := bytes.NewBuffer(nil)
	fmt.Fprintln(out, resp.StatusCode, resp.Header.Get("Content-Type"))
	content := bufio.NewReader(resp.Body)
	for n := 0; lines == 0 || n < lines; n++ {
		text, err := content.ReadBytes('\n')
		if json.Compact(out, text) != nil {
			out.Write(text)
		}
		out.WriteByte('\n')
		if err == io.EOF {
			return out.String(), nil
		}
		if err != nil {
			return out.String(), err
		}
	}

	return out.String(), nil
}
