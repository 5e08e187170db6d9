package kube

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	api "raftsman.dev/api/v1beta1"
)

// The zip file from `kubectl raft report` must not reveal key names or the values of environment variables. The test
// plants "secret" wherever a report must redact, and "visible-..." wherever it must not.
func TestReportHasNothingConfidential(t *testing.T) {
	// The backslash, the quote and the NUL byte must not end the redaction early.
	const key = "secret\\\"\x00secret"
	line, err := json.Marshal(map[string]string{
		"error":   fmt.Sprintf("read key %q: row %x: visible-cause", key, "secret"),
		"request": `{"users":[{"permissions":[{"prefix":"secret/"}]}]}`,
		"target":  fmt.Sprintf("role READ %q", key),
	})
	if err != nil {
		t.Fatal(err)
	}

	w := newFakeKube()
	w.viewer = true
	w.logs = map[string]string{"demo-0": "2026-01-01T00:00:01Z " + string(line)}
	w.cluster.Spec.Access = []api.AccessEntry{{ServiceAccount: "visible-account", Prefixes: []string{"secret/"}}}
	w.cluster.Annotations = map[string]string{corev1.LastAppliedConfigAnnotation: "secret"}
	w.cluster.Status.Details = []api.ConditionDetails{{Message: fmt.Sprintf("the value of key %q is damaged", key)}}
	w.pods[0].Spec.Containers = []corev1.Container{{Env: []corev1.EnvVar{{Name: "visible-name", Value: "secret"}}}}

	var file bytes.Buffer
	if _, err := w.open(t).Report(t.Context(), &file, "1.2.3"); err != nil {
		t.Fatal(err)
	}
	all := unzip(t, file.Bytes())

	for _, text := range []string{"visible-cause", "visible-account", "visible-name", "1.2.3", "no route to host"} {
		if !strings.Contains(all, text) {
			t.Errorf("the report does not contain %q, want it included", text)
		}
	}

	// Errors print store rows in hex, so search for that form too.
	if leak := regexp.MustCompile(fmt.Sprintf(".*(secret|%x).*", "secret")).FindString(all); leak != "" {
		t.Errorf("the report contains the line %q, want the secret redacted", leak)
	}
}

// unzip returns the concatenated contents of all files in a zip archive.
func unzip(t *testing.T, file []byte) string {
	t.Helper()
	archive, err := zip.NewReader(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}

	var all strings.Builder
	for _, entry := range archive.File {
		content, err := entry.Open()
		if err == nil {
			_, err = io.Copy(&all, content)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return all.String()
}
