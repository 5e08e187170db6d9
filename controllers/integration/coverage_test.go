//go:build integration

package integration

import (
	"context"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"strings"
)

// checkCoverage runs after all tests. It returns an error if a condition, reason, event or operation type of the API
// never occurred, or if the operator never used a permission of its role. It checks nothing if only some tests were
// selected.
func (s *suite) checkCoverage(ctx context.Context) error {
	if f := flag.Lookup("test.run"); f != nil && f.Value.String() != "" {
		return nil
	}
	constants, err := apiConstants()
	if err != nil {
		return err
	}

	// This reason cannot occur if the API server is too old for Pod certificates.
	if s.noSigner != "" {
		delete(constants, "ReasonPodCertificates")
	}

	// The history holds every value that appeared in a status, and every event reason with the prefix "event ".
	var unseen []string
	s.seen.mu.Lock()
	for name, word := range constants {
		if strings.HasPrefix(name, "Event") {
			word = "event " + word
		}
		if !s.seen.words[word] {
			unseen = append(unseen, name)
		}
	}
	s.seen.mu.Unlock()
	unused, err := s.unusedPermissions(ctx)
	if err != nil {
		return err
	}
	if len(unseen)+len(unused) > 0 {
		slices.Sort(unseen)
		return fmt.Errorf(
			"seed=%d: constants of api/v1beta1 that no test covers: %v; permissions that no operator has used: %v",
			s.seed, unseen, unused)
	}
	return nil
}

// apiConstants returns the condition types, reasons, events and operation types that api/v1beta1 declares, by constant
// name.
func apiConstants() (map[string]string, error) {
	words := map[string]string{}
	for _, file := range []string{"vocabulary.go", "types.go"} {
		parsed, err := parser.ParseFile(token.NewFileSet(), "../../api/v1beta1/"+file, nil, 0)
		if err != nil {
			return nil, err
		}
		ast.Inspect(parsed, func(n ast.Node) bool {
			v, ok := n.(*ast.ValueSpec)
			if !ok || len(v.Values) != 1 {
				return true
			}

			name := v.Names[0].Name
			lit, ok := v.Values[0].(*ast.BasicLit)
			if !ok || !slices.ContainsFunc([]string{"Condition", "Reason", "Event", "Operation"}, func(p string) bool {
				return strings.HasPrefix(name, p)
			}) {
				return true
			}
			if word, err := strconv.Unquote(lit.Value); err == nil {
				words[name] = word
			}

			return true
		})
	}

	// Guard against passing trivially after the constants have moved to another file.
	if len(words) < 30 {
		return nil, fmt.Errorf("found only %d constants: this check no longer works", len(words))
	}
	return words, nil
}

// unusedPermissions returns the permissions of the operator's roles that no operator has used.
func (s *suite) unusedPermissions(ctx context.Context) ([]string, error) {
	rules, err := s.rules(ctx)
	if err != nil {
		return nil, err
	}

	s.used.mu.Lock()
	defer s.used.mu.Unlock()

	var unused []string
	for _, rule := range rules {
		if slices.Contains(rule.APIGroups, "certificates.k8s.io") && !s.signerTested.Load() {
			continue // only the tests of the signer use these, and they need Kubernetes 1.37
		}
		for _, resource := range rule.Resources {
			for _, verb := range rule.Verbs {
				used := slices.ContainsFunc(rule.APIGroups, func(group string) bool {
					return s.used.calls[apiRequest{verb, group, resource}] > 0
				})
				if !used && !isUsedIndirectly(verb, resource) {
					unused = append(unused, verb+" "+resource)
				}
			}
		}
	}

	return unused, nil
}

// isUsedIndirectly reports whether a permission is needed although no request uses it, or only after a long time.
func isUsedIndirectly(verb, resource string) bool {
	switch {
	case resource == "raftclusters/finalizers":
		return true // needed to own objects with blockOwnerDeletion, if the API server checks it
	case resource == "signers":
		return true // checked when a certificate or a trust bundle is written
	case resource == "events":
		return verb != "create" // a repeated event is patched, and renewed after minutes
	case verb == "list":
		return true // with streaming lists there are only watch requests
	case verb == "delete" && slices.Contains([]string{"services", "serviceaccounts", "poddisruptionbudgets"}, resource):
		return true // needed to become the owner of an existing object, if the API server checks it
	case verb == "create":
		// Server-side apply of a new object is a patch request, which also needs the create permission.
		return resource != "pods/eviction"
	}
	return false
}
