package v1beta1

import (
	"os"
	"regexp"
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/api/validation"
	"sigs.k8s.io/yaml"
)

// TestQuantitiesThatPassTheSchemaAreDecoded checks, for all short strings, that Go can parse every quantity that the
// CRDs' pattern accepts. A single object that cannot be decoded would stop the operator's informer.
func TestQuantitiesThatPassTheSchemaAreDecoded(t *testing.T) {
	patterns := map[string]int{}
	for _, plural := range []string{"raftclusters", "raftbackups", "raftbackupschedules"} {
		text, err := os.ReadFile("../../config/crd/bases/raftsman.dev_" + plural + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		var crd any
		if err := yaml.Unmarshal(text, &crd); err != nil {
			t.Fatal(err)
		}
		countQuantityPatterns(crd, patterns)
	}

	if len(patterns) != 1 {
		t.Fatalf("quantity patterns = %v, want exactly one", patterns)
	}

	for p, n := range patterns {
		if n < 3 {
			t.Errorf("%d quantities, want storage.size, limits and requests at least", n)
		}

		accepts := regexp.MustCompile(p).MatchString
		for _, good := range []string{"1", "100m", "1.5Gi", "1e3", "1E-2", "+5", "0.5", "500M"} {
			if !accepts(good) {
				t.Errorf("the pattern rejects %q, want it accepted", good)
			}
		}

		for _, bad := range []string{"1e1.5", "1e-2000000000", "1e99999999999999999999"} {
			if accepts(bad) {
				t.Errorf("the pattern accepts %q, want it rejected", bad)
			}
		}

		forEachShortString(5, func(s string) {
			if !accepts(s) {
				return
			}
			if _, err := resource.ParseQuantity(s); err != nil {
				t.Errorf("the pattern accepts %q, but ParseQuantity fails: %v", s, err)
			}
		})
	}
}

// countQuantityPatterns walks a part of a schema, and counts how often each validation pattern for quantities occurs.
func countQuantityPatterns(part any, patterns map[string]int) {
	switch p := part.(type) {
	case map[string]any:
		if pattern, ok := p["pattern"].(string); ok && p["x-kubernetes-int-or-string"] == true {
			patterns[pattern]++
		}
		for _, below := range p {
			countQuantityPatterns(below, patterns)
		}
	case []any:
		for _, below := range p {
			countQuantityPatterns(below, patterns)
		}
	}
}

// forEachShortString calls f with every string of up to n characters, built from the characters that occur in
// quantities.
func forEachShortString(n int, f func(string)) {
	if n == 0 {
		return
	}
	for _, c := range "09.+-eEmKi" {
		f(string(c))
		forEachShortString(n-1, func(tail string) { f(string(c) + tail) })
	}
}

// TestClientSideApply checks that each CRD fits into the annotation in which kubectl apply and Argo CD store the last
// applied object. A tenth of the limit must stay free, because the Pod schema grows with every Kubernetes version and
// users add their own annotations.
func TestClientSideApply(t *testing.T) {
	const most = validation.TotalAnnotationSizeLimitB * 9 / 10

	for _, plural := range []string{"raftclusters", "raftbackups", "raftbackupschedules"} {
		text, err := os.ReadFile("../../config/crd/bases/raftsman.dev_" + plural + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		compact, err := yaml.YAMLToJSON(text)
		if err != nil {
			t.Fatal(err)
		}

		if len(compact) > most {
			t.Errorf("the CRD of %s has %d bytes as JSON, want at most %d: leave more out in hack/crds",
				plural, len(compact), most)
		}
	}
}
