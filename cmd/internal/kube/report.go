package kube

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"raftsman.dev/api/admin"
	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/cmd/internal/status"
)

const (
	// reportTimeout limits the time for collecting the files of a report, which are read concurrently.
	reportTimeout = 30 * time.Second
	// reportLines is the maximum number of lines taken from each log.
	reportLines  = 10_000
	maxPageBytes = 8 << 20

	redacted = admin.Redacted
)

// reportFile produces the content of one file in a report. It may return partial content together with an error.
type reportFile func(context.Context) ([]byte, error)

// Report writes a zip file with diagnostics for a bug report. It reads no stored keys or values, includes no Secrets,
// and redacts key names from everything that it collects. It returns a list of the files that could not be read, which
// the zip file also contains as missing.txt, and any error from writing to w.
func (c Cluster) Report(ctx context.Context, w io.Writer, pluginVersion string) (missing []string, err error) {
	files := c.reportFiles(ctx)
	files["version.txt"] = text("kubectl-raft " + pluginVersion + "\n")

	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()

	contents := map[string]func() readResult[[]byte]{}
	for name, read := range files {
		contents[name] = readAsync(ctx, read)
	}

	archive := zip.NewWriter(w)
	// add keeps its first error in the named result err, and does nothing after that.
	add := func(name string, content []byte) {
		if len(content) == 0 || err != nil {
			return
		}

		var file io.Writer
		header := &zip.FileHeader{Name: c.Name + "/" + name, Method: zip.Deflate, Modified: time.Now()}
		if file, err = archive.CreateHeader(header); err == nil {
			_, err = file.Write(redactText(content))
		}
	}

	for _, name := range slices.Sorted(maps.Keys(contents)) {
		content := contents[name]()
		if content.err != nil {
			missing = append(missing, fmt.Sprintf("%s: %v", name, content.err))
		}
		add(name, content.value)
	}
	add("missing.txt", []byte(strings.Join(missing, "\n")))

	return missing, errors.Join(err, archive.Close())
}

// reportFiles returns the files of a report by name.
func (c Cluster) reportFiles(ctx context.Context) map[string]reportFile {
	s := c.Inspect(ctx)
	var screen strings.Builder
	s.Write(&screen)

	files := map[string]reportFile{
		"status.txt":  text(screen.String()),
		"status.json": func(context.Context) ([]byte, error) { return json.MarshalIndent(s, "", "  ") },

		"raftcluster.yaml":  func(context.Context) ([]byte, error) { return redactedYAML(c.RaftCluster) },
		"backups.yaml":      objects(c.backups),
		"schedules.yaml":    objects(c.schedules),
		"events.yaml":       objects(c.events),
		"pods.yaml":         objects(c.pods),
		"operators.yaml":    objects(c.client.operatorPods),
		"statefulsets.yaml": c.labelled(&appsv1.StatefulSetList{}),
		"services.yaml":     c.labelled(&corev1.ServiceList{}),
		"claims.yaml":       c.labelled(&corev1.PersistentVolumeClaimList{}),
		"budgets.yaml":      c.labelled(&policyv1.PodDisruptionBudgetList{}),

		"log.txt":          c.logFile(LogOptions{Tail: reportLines}),
		"log-previous.txt": c.logFile(LogOptions{Tail: reportLines, Previous: true}),
	}

	for _, m := range s.Members {
		if m.Report != nil {
			files[m.Name+"/metrics.txt"] = c.page(m, "/metrics")
			files[m.Name+"/activity.json"] = c.page(m, "/v1/activity")
		}
	}
	return files
}

func text(content string) reportFile {
	return func(context.Context) ([]byte, error) { return []byte(content), nil }
}

// objects returns a file that contains the result of read as redacted YAML.
func objects[T any](read func(context.Context) (T, error)) reportFile {
	return func(ctx context.Context) ([]byte, error) {
		value, err := read(ctx)
		if err != nil {
			return nil, err
		}
		return redactedYAML(value)
	}
}

// labelled returns a file that contains the objects of list's type that carry the cluster's label.
func (c Cluster) labelled(list client.ObjectList) reportFile {
	return objects(func(ctx context.Context) (client.ObjectList, error) { return list, c.list(ctx, list) })
}

func (c Cluster) logFile(o LogOptions) reportFile {
	return func(ctx context.Context) ([]byte, error) {
		var content bytes.Buffer
		var errs []error

		emit := func(line LogLine) {
			fmt.Fprintln(&content, line.Time.Format(time.RFC3339Nano), line.Source, line.Text)
		}
		err := c.Logs(ctx, o, emit, func(err error) { errs = append(errs, err) })
		return content.Bytes(), errors.Join(append(errs, err)...)
	}
}

// page returns a file that contains the response to a GET request for path on the member's metrics port.
func (c Cluster) page(m status.Member, path string) reportFile {
	return func(ctx context.Context) ([]byte, error) {
		ports, err := c.metricsPorts(ctx)
		if err != nil {
			return nil, err
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, ports.url(m.Name)+path, nil)
		if err != nil {
			return nil, err
		}

		response, err := ports.http.Do(request)
		if err != nil {
			return nil, err
		}
		defer response.Body.Close()

		if response.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("the member answers %s", response.Status)
		}
		return io.ReadAll(io.LimitReader(response.Body, maxPageBytes))
	}
}

// redactedYAML encodes Kubernetes objects as YAML, without the fields that may contain secrets or parts of keys.
func redactedYAML(objects any) ([]byte, error) {
	encoded, err := json.Marshal(objects)
	if err != nil {
		return nil, err
	}

	var tree any
	// Redact the text while it is still JSON. YAML folds long lines, which could separate a key name from the preceding
	// word that the patterns match.
	if err := json.Unmarshal(redactText(encoded), &tree); err != nil {
		return nil, err
	}
	redactFields(tree, "")
	return yaml.Marshal(tree)
}

// redactFields redacts decoded JSON in place. parent is the name of the field that contains tree. It hides the
// annotations of other programs, the values of environment variables, and the key prefixes in spec.access.
func redactFields(tree any, parent string) {
	switch node := tree.(type) {
	case []any:
		for _, element := range node {
			redactFields(element, parent)
		}

	case map[string]any:
		delete(node, "managedFields")
		for field, value := range node {
			foreignAnnotation := parent == "annotations" && !strings.HasPrefix(field, api.Group+"/")
			variable := parent == "env" && field == "value"
			if foreignAnnotation || variable || field == "prefixes" {
				node[field] = redacted
			} else {
				redactFields(value, field)
			}
		}
	}
}

// These patterns match key names in JSON log lines. keyField matches a log field that can contain a key. quotedKeyJSON
// matches a quoted key or store row inside an error message, where JSON has escaped the quotes. For example:
//
//	keyField        "key":"/users/ann"
//	quotedKeyJSON   key \"/users/ann\"
var (
	keyField      = regexp.MustCompile(`"(key|prefix|target|request)":"(\\.|[^"\\])*"`)
	quotedKeyJSON = regexp.MustCompile(`\b(keys?|row) \\"(\\\\\\.|\\\\[^\\]|[^"\\\n])*(\\")?`)
)

// redactText replaces the key names in content.
func redactText(content []byte) []byte {
	content = keyField.ReplaceAll(content, []byte(`"$1":"`+redacted+`"`))
	content = quotedKeyJSON.ReplaceAll(content, []byte("$1 "+redacted))
	return []byte(admin.RedactKeys(string(content)))
}
