//go:build integration

package integration

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestManyClusters must prove that an idle operator sends no writes and few reads. This file reads the operator's
// requests from the API server's audit log, which has one line of JSON per request.

// requests summarizes the requests of the operator's ServiceAccount in a section of the audit log.
type requests struct {
	// writes are listed one by one, including dry runs.
	writes []string
	// renewals counts the writes of the Lease for leader election.
	renewals int
	// reads counts the reads by verb and resource. A watch is counted when it ends.
	reads map[string]int
	// clusterReads lists the reads that may concern a single cluster: reads of one object other than the Lease, and
	// reads within a namespace other than the operator's.
	clusterReads []string
}

// maxAuditLine is the longest line of the audit log, in bytes.
const maxAuditLine = 1 << 20

// auditLogSize returns the size of the audit log up to its last complete line, because the API server may be in the
// middle of writing a line. A request is logged before its client has the complete response.
func (p *controlPlane) auditLogSize() int64 {
	f, err := os.Open(p.audit)
	if err != nil {
		return 0 // the first request creates it
	}
	defer f.Close()
	size, _ := f.Seek(0, io.SeekEnd)
	from := max(0, size-maxAuditLine)
	tail, _ := io.ReadAll(io.NewSectionReader(f, from, size-from)) // auditedRequests reports a log that cannot be read
	return from + int64(bytes.LastIndexByte(tail, '\n')+1)
}

// auditedRequests parses the audit log between the byte offsets from and to.
func (p *controlPlane) auditedRequests(from, to int64) (seen requests, err error) {
	seen.reads = map[string]int{}
	f, err := os.Open(p.audit)
	if errors.Is(err, os.ErrNotExist) && from == to {
		return seen, nil
	}
	if err != nil {
		return seen, fmt.Errorf("open the API server's audit log: %w", err)
	}
	defer f.Close()

	if size := p.auditLogSize(); size < to {
		return seen, fmt.Errorf(
			"the API server has truncated the audit log %s from %d to %d bytes: use a shorter measurement",
			p.audit, to, size)
	}

	lines := bufio.NewScanner(io.NewSectionReader(f, from, to-from))
	lines.Buffer(nil, maxAuditLine)
	for lines.Scan() {
		if err := seen.add(lines.Bytes()); err != nil {
			return seen, err
		}
	}

	return seen, lines.Err()
}

// add counts one line of an audit log.
func (r *requests) add(line []byte) error {
	var e struct {
		Verb, RequestURI string
		RequestReceived  string `json:"requestReceivedTimestamp"`
		ObjectRef        struct{ Resource, Subresource, Namespace, Name string }
		ResponseStatus   struct{ Code int }
	}

	if err := json.Unmarshal(line, &e); err != nil {
		return fmt.Errorf("decode a line of the audit log: %w: %s", err, line)
	}

	o := e.ObjectRef
	what := e.Verb + " " + strings.TrimSuffix(o.Resource+"/"+o.Subresource, "/")
	switch {
	case slices.Contains([]string{"get", "list", "watch"}, e.Verb):
		r.reads[what]++
		ofOneObject := o.Name != "" && o.Resource != "leases"
		if ofOneObject || (o.Namespace != "" && o.Namespace != "raftsman-system") {
			r.clusterReads = append(r.clusterReads, e.RequestReceived+" "+e.Verb+" "+e.RequestURI)
		}
	case o.Resource == "leases" && e.Verb == "update":
		r.renewals++
	default:
		r.writes = append(r.writes, fmt.Sprintf("%s %s of %s/%s: answered %d: %s",
			e.RequestReceived, what, o.Namespace, o.Name, e.ResponseStatus.Code, e.RequestURI))
	}

	return nil
}

// TestAuditedRequests parses lines in the format of the API server, and a section of a file.
func TestAuditedRequests(t *testing.T) {
	line := func(verb, resource, sub, uri string) string {
		return fmt.Sprintf(`{"kind":"Event","stage":"ResponseComplete","verb":%q,"requestURI":%q,`+
			`"user":{"username":"x"},"objectRef":{"resource":%q,"subresource":%q,"namespace":"n","name":"o"},`+
			`"responseStatus":{"metadata":{},"code":200},"requestReceivedTimestamp":"2026-01-01T00:00:00.000000Z"}`+
			"\n", verb, uri, resource, sub)
	}

	// Only the section "within" is parsed. It has one renewal, two reads and four writes. Creating a Lease and a dry
	// run both count as writes.
	before := line("delete", "pods", "", "/before")
	within := line("update", "leases", "", "/lease") +
		line("get", "pods", "", "/pod") +
		line("watch", "pods", "", "/pods?watch=true") +
		line("update", "raftclusters", "status", "/status") +
		line("patch", "events", "", "/event") +
		line("create", "leases", "", "/first") +
		line("patch", "persistentvolumeclaims", "", "/claim?dryRun=All")

	p := &controlPlane{audit: filepath.Join(t.TempDir(), "audit.log")}
	if seen, err := p.auditedRequests(0, p.auditLogSize()); err != nil || len(seen.writes) != 0 {
		t.Errorf("requests without a log file = %v, %v; want no writes and no error", seen, err)
	}

	// The file ends in the middle of a line, as it does while the API server is writing.
	if err := os.WriteFile(p.audit, []byte(before+within+before+before[:10]), 0o600); err != nil {
		t.Fatal(err)
	}

	seen, err := p.auditedRequests(int64(len(before)), int64(len(before+within)))
	if err != nil {
		t.Fatal(err)
	}
	checkEqual(t, "number of writes", len(seen.writes), 4)
	checkEqual(t, "lease renewals", seen.renewals, 1)
	checkEqual(t, "Pod gets", seen.reads["get pods"], 1)
	checkEqual(t, "Pod watches", seen.reads["watch pods"], 1)
	checkEqual(t, "kinds of reads", len(seen.reads), 2)
	checkEqual(t, "number of cluster reads", len(seen.clusterReads), 2)

	w := "2026-01-01T00:00:00.000000Z update raftclusters/status of n/o: answered 200: /status"
	if seen.writes[0] != w {
		t.Errorf("the first write is reported as %q, want %q", seen.writes[0], w)
	}
	if _, err := p.auditedRequests(0, p.auditLogSize()); err != nil {
		t.Errorf("reading a log whose last line is incomplete: error = %v, want nil", err)
	}
	if _, err := p.auditedRequests(0, p.auditLogSize()+1); err == nil {
		t.Error("reading beyond the end of a truncated log succeeded, want an error")
	}
}
