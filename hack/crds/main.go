// Crds rewrites the CRD files that controller-gen has written, with the changes for which it has no markers. `make
// generate` runs it with the paths of these files.
package main

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"
)

// maxItems bounds the lists in templates. The API server rejects validation rules on nested lists without bounds.
const maxItems = 256

// exponent is the end of controller-gen's pattern for a quantity. It allows exponents that Go cannot parse (1e1.5), or
// only after hours (1e-2000000000).
var exponent = regexp.MustCompile(`\(\[eE\].*\)\)\?\$$`)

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
	if pattern, ok := schema["pattern"].(string); ok && schema["x-kubernetes-int-or-string"] == true {
		schema["pattern"] = exponent.ReplaceAllLiteralString(pattern, `([eE](\+|-)?[0-9]{1,2}))?$`)
	}

	switch {
	case strings.HasSuffix(path, "Template.spec"):
		makeContainersOptional(schema)
	case strings.Contains(path, "Template.spec."):
		adjustEmbedded(schema)
	}
}

// makeContainersOptional allows the template of a Pod without containers. The operator adds its own.
func makeContainersOptional(schema object) {
	required, _ := schema["required"].([]any)
	if slices.Equal(required, []any{"containers"}) {
		delete(schema, "required")
	}
}

// adjustEmbedded changes a field of one of Kubernetes' own types in a template.
func adjustEmbedded(schema object) {
	// With descriptions, the CRD would exceed the 256 KiB that kubectl apply can store in its annotation.
	delete(schema, "description")

	if schema["type"] == "array" && schema["maxItems"] == nil {
		schema["maxItems"] = maxItems
	}
	if schema["format"] == "int32" { // older API servers do not check the range, and Go could not decode the object
		schema["minimum"] = math.MinInt32
		schema["maximum"] = math.MaxInt32
	}
}
