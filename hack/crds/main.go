// Crds rewrites the CRD files that controller-gen has written, with the changes for which it has no markers. `make
// generate` runs it with the paths of these files.
package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"
)

// maxItems bounds the lists in templates. The API server rejects validation rules on nested lists without bounds.
const maxItems = 256

// These two bounds multiply. With maxItems for both, one template would have 65,536 sources, and the copies in its
// StatefulSet and Pods would exhaust the operator's memory. A Pod with several sidecars has about 20 volumes.
const (
	maxVolumes          = 64
	maxProjectedSources = 32
)

// These bounds keep the rule that checks mount paths within the API server's cost limit.
const (
	maxContainers      = 32
	maxMountPathLength = 512
)

// timePattern narrows the format date-time, which also admits a lower-case t or z, and any offset.
const timePattern = `^[0-9-]+T[0-9:]{8}(\.[0-9]+)?(Z|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$`

// exponent is the end of controller-gen's pattern for a quantity. It allows exponents that Go cannot parse (1e1.5), or
// only after hours (1e-2000000000).
var exponent = regexp.MustCompile(`\(\[eE\].*\)\)\?\$$`)

// rejected matches the large fields of templates that a validation rule rejects, whatever they contain.
var rejected = regexp.MustCompile(
	`Template\.spec\.ephemeralContainers$|jobPodTemplate\.spec\.containers\.(startup|liveness|readiness)Probe$`)

// object is a decoded YAML mapping.
type object = map[string]any

func main() {
	for _, file := range os.Args[1:] {
		if err := rewrite(file); err != nil {
			fmt.Fprintf(os.Stderr, "crds: %s: %v\n", file, err)
			os.Exit(1)
		}
	}
}

func rewrite(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var crd object
	if err := yaml.Unmarshal(text, &crd); err != nil {
		return err
	}

	for _, version := range crd["spec"].(object)["versions"].([]any) {
		walk("", version.(object)["schema"].(object)["openAPIV3Schema"].(object), adjust)
	}

	if text, err = yaml.Marshal(crd); err != nil {
		return err
	}
	return os.WriteFile(file, append([]byte("---\n"), text...), 0o644)
}

// walk visits a schema and all below it. path has the names of the fields that lead to it, each after a dot.
func walk(path string, schema object, visit func(path string, schema object)) {
	visit(path, schema)

	fields, _ := schema["properties"].(object)
	for name, field := range fields {
		walk(path+"."+name, field.(object), visit)
	}
	for _, key := range []string{"items", "additionalProperties"} {
		if element, ok := schema[key].(object); ok {
			walk(path, element, visit)
		}
	}
}

// adjust changes the schema of one field.
func adjust(path string, schema object) {
	requireDecodable(path, schema)

	switch {
	case strings.HasSuffix(path, "Template.spec.volumes") && schema["type"] == "array":
		schema["maxItems"] = maxVolumes
	case strings.HasSuffix(path, ".projected.sources") && schema["type"] == "array":
		schema["maxItems"] = maxProjectedSources
	case strings.HasSuffix(path, "Template.spec.containers") && schema["type"] == "array":
		schema["maxItems"] = maxContainers
	case strings.HasSuffix(path, "Template.spec.containers.volumeMounts.mountPath"):
		schema["maxLength"] = maxMountPathLength
	}

	switch {
	case strings.HasSuffix(path, "Template.spec"):
		makeContainersOptional(schema)
	case rejected.MatchString(path):
		dropFields(schema)
	case strings.Contains(path, "Template.spec."):
		adjustEmbedded(schema)
	case strings.Contains(path, ".networkPolicy.clients."), strings.Contains(path, ".networkPolicy.metrics."):
		delete(schema, "description") // see adjustEmbedded
	case strings.HasPrefix(path, ".spec.restoreInPlace.from."): // spec.backup.target describes the same fields
		delete(schema, "description")
	case strings.HasPrefix(path, ".status.restoreInPlace.request."): // the operator copies it from a valid spec
		maps.DeleteFunc(schema, func(key string, _ any) bool {
			return !slices.Contains([]string{"type", "properties", "items"}, key)
		})
	}
}

// requireDecodable rejects the values that the Go type of a field cannot hold. An informer decodes a list as a whole,
// so one such value would stop the operator for all clusters.
func requireDecodable(path string, schema object) {
	pattern, hasPattern := schema["pattern"].(string)
	intOrString := schema["x-kubernetes-int-or-string"] == true

	switch {
	case intOrString && hasPattern: // a quantity
		schema["pattern"] = exponent.ReplaceAllLiteralString(pattern, `([eE](\+|-)?[0-9]{1,2}))?$`)
	case schema["format"] == "date-time":
		schema["pattern"] = timePattern
	case intOrString, schema["format"] == "int32" && strings.HasPrefix(path, ".spec."):
		// No API server checks the range of a port, and older ones do not check the range of an int32.
		schema["minimum"] = cmp.Or[any](schema["minimum"], math.MinInt32)
		schema["maximum"] = cmp.Or[any](schema["maximum"], math.MaxInt32)
	}

	// The API server takes 110000.00000000001 for an integer, but any validation rule fails on it. The hundreds of
	// integers in templates get no rule, because every API server would have to compile them all. Package v1beta1
	// decodes templates separately instead.
	isOwn := strings.HasPrefix(path, ".spec.") && !strings.Contains(path, "Template.spec.")
	if schema["type"] == "integer" && isOwn && schema["x-kubernetes-validations"] == nil {
		schema["x-kubernetes-validations"] = []any{object{"rule": "self == self"}}
	}
}

// makeContainersOptional allows the template of a Pod without containers. The operator adds its own.
func makeContainersOptional(schema object) {
	required, _ := schema["required"].([]any)
	if slices.Equal(required, []any{"containers"}) {
		delete(schema, "required")
	}
}

// dropFields makes the schema of an object, or of a list of objects, accept any fields. The field itself must stay, so
// that a rule can reject it with a reason.
func dropFields(schema object) {
	adjustEmbedded(schema)
	if schema["type"] == "array" {
		delete(schema, "x-kubernetes-list-map-keys")
		delete(schema, "x-kubernetes-list-type")
		return
	}

	clear(schema)
	schema["type"] = "object"
	schema["x-kubernetes-preserve-unknown-fields"] = true
}

// adjustEmbedded changes a field of one of Kubernetes' own types in a template.
func adjustEmbedded(schema object) {
	// With descriptions, the CRD would exceed the 256 KiB that kubectl apply can store in its annotation.
	delete(schema, "description")

	if schema["x-kubernetes-list-type"] == "atomic" { // the default
		delete(schema, "x-kubernetes-list-type")
	}
	if schema["type"] == "array" && schema["maxItems"] == nil {
		schema["maxItems"] = maxItems
	}
}
