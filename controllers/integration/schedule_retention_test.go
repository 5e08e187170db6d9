//go:build integration

package integration

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	api "raftsman.dev/api/v1beta1"
)

// A schedule must choose what it keeps. However, a schedule that was stored without that choice stays valid, can be
// edited, and gets no default that would delete its backups.
//
// The test must upgrade the CRD, so it uses a copy of the CRD in an API group of its own.
func TestScheduleMustChooseItsRetention(t *testing.T) {
	const group = "retention.test.example"
	c := newCluster(t, "")
	apply := func(ctx context.Context, o *unstructured.Unstructured, options ...client.ApplyOption) error {
		options = append(options, client.FieldOwner("tests"))
		return c.suite.api.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), options...)
	}
	parse := func(text string) *unstructured.Unstructured {
		o := &unstructured.Unstructured{}
		if err := yaml.Unmarshal([]byte(text), o); err != nil {
			t.Fatal(err)
		}
		return o
	}
	schedule := func(name, fields string) *unstructured.Unstructured {
		return parse(fmt.Sprintf("{apiVersion: %s/v1beta1, kind: %s, metadata: {namespace: %s, name: %s}, "+
			"spec: {schedule: '@daily', backup: {clusterName: demo}, %s}}",
			group, api.KindBackupSchedule, c.namespace, name, fields))
	}
	// await waits until applying o has the wanted result: success, or an error that contains wantError.
	await := func(o *unstructured.Unstructured, wantError string, options ...client.ApplyOption) {
		t.Helper()
		err := wait(t.Context(), waitLimit, "applying "+o.GetName()+" has the expected result", func() error {
			err := apply(t.Context(), o.DeepCopy(), options...) // a success overwrites the object
			if (err != nil) != (wantError != "") || (err != nil && !strings.Contains(err.Error(), wantError)) {
				return fmt.Errorf("spec %v: error = %w, want %q", o.Object["spec"], err, wantError)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	text, err := os.ReadFile("../../config/crd/bases/raftsman.dev_raftbackupschedules.yaml")
	if err != nil {
		t.Fatal(err)
	}
	current := strings.ReplaceAll(strings.TrimPrefix(string(text), "---\n"), api.Group, group)

	// The earlier CRD had no rules on the spec, and accepted minutes in maxAge.
	earlier := parse(current)
	version := earlier.Object["spec"].(map[string]any)["versions"].([]any)[0].(map[string]any)
	unstructured.RemoveNestedField(version,
		"schema", "openAPIV3Schema", "properties", "spec", "x-kubernetes-validations")
	unstructured.RemoveNestedField(version, "schema", "openAPIV3Schema", "properties", "spec",
		"properties", "keep", "properties", "maxAge", "x-kubernetes-validations")
	await(earlier, "")
	await(schedule("minutes", "keep: {maxAge: 120m}"), "")
	await(schedule("stored", ""), "")

	const required = "keep is required"
	await(parse(current), "")
	await(schedule("new", ""), required, client.DryRunAll)
	for fields, wantError := range map[string]string{
		"keep: {}":                    required,
		"keep: {all: false}":          required,
		"keep: {all: true, count: 1}": "keep.all excludes a limit",
		"keep: {all: true}":           "",
		"keep: {count: 1}":            "",
		"keep: {maxAge: 24h}":         "",
		"keep: {maxAge: 1h30m}":       "",
		"keep: {maxAge: 30d}":         "",
		"keep: {maxAge: 4w}":          "",
		"keep: {maxAge: 0d}":          "a number of days or weeks",
		"keep: {maxAge: 1m}":          "minutes or months",
		"keep: {maxAge: 120m}":        "minutes or months",
	} {
		await(schedule("new", fields), wantError, client.DryRunAll)
	}

	await(schedule("minutes", "keep: {maxAge: 120m}, suspend: true"), "")

	edited := schedule("stored", "suspend: true")
	if err := apply(t.Context(), edited); err != nil {
		t.Fatal(err)
	}
	if keep, found, _ := unstructured.NestedMap(edited.Object, "spec", "keep"); found {
		t.Errorf("spec.keep of the stored schedule = %v, want none", keep)
	}
	await(schedule("stored", "keep: {count: 1}"), "")
	await(schedule("stored", ""), required)
}
