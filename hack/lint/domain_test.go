package lint

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// domain is not owned by the project. It may name things: the module, the API group, labels and identities. Nothing may
// be fetched from it or linked to it, because its owner could serve anything.
const domain = "raftsman.dev"

// domainAsAddress matches the uses of the domain and its subdomains that make a program or a reader connect to it.
func domainAsAddress() *regexp.Regexp {
	host := `([\w-]+\.)*` + regexp.QuoteMeta(domain)
	return regexp.MustCompile(strings.Join([]string{
		`\b(https?|oci|docker|git|ssh)://` + host,
		`(\w@|www\.|\]\(/*)` + host,
		`\b(go (install|get|run)|docker \w+|curl|wget|FROM) (\S+ )*` + host,
		`(?i:image|img|repository|registry|newName)\w*"?\s*[:?]?[:=]\s*["']?` + host,
		host + `(/[\w.-]+)*(:\d|@)`,                 // a port, a numeric tag, a digest or a version
		host + `(/[\w.-]+)+:[\w$]`,                  // any other tag
		host + `/(raftsman|docs|charts|releases)\b`, // no package and no label has these names
	}, "|"))
}

// TestDomainIsOnlyAName searches all files of the repository, except this one with its examples.
func TestDomainIsOnlyAName(t *testing.T) {
	address := domainAsAddress()
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && within(path, ".git", "bin", "dist", "hack/e2e/out") {
			return fs.SkipDir
		}
		if !entry.Type().IsRegular() || path == "hack/lint/domain_test.go" {
			return nil
		}

		text := readRootFile(t, path)
		if strings.ContainsRune(text, 0) { // a program or a picture
			return nil
		}
		for line := range strings.Lines(text) {
			if strings.Contains(line, domain) && address.MatchString(line) {
				t.Errorf("%s uses %s as an address: use localhost or registry.example, "+
					"or let make release fill it in: %s",
					path, domain, line)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestDomainAsAddress(t *testing.T) {
	address := domainAsAddress()
	for line, want := range map[string]bool{
		"runbookURL: https://raftsman.dev/x.md":     true,
		"helm pull oci://charts.raftsman.dev/a":     true,
		"[site](raftsman.dev)":                      true,
		"security@raftsman.dev":                     true,
		"go install raftsman.dev/cmd/kubectl-raft":  true,
		"  repository: raftsman.dev/operator":       true,
		"IMG ?= raftsman.dev/a":                     true,
		`tag = "raftsman.dev/e2e/client:latest"`:    true,
		`return "raftsman.dev/raftsman:" + version`: true,
		`import "raftsman.dev/node/raft"`:           false,
		"apiVersion: raftsman.dev/v1beta1":          false,
		"raftsman.dev/cluster: demo":                false,
		"spiffe://raftsman.dev/cluster/demo/member": false,
		"kubectl get crd raftclusters.raftsman.dev": false,
		`name: "raftsman.dev:client:default.demo"`:  false,
		"kubectl logs -l raftsman.dev/cluster=demo": false,
	} {
		if got := address.MatchString(line); got != want {
			t.Errorf("%s: is an address: %v, want %v", line, got, want)
		}
	}
}
