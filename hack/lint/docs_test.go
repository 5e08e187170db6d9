package lint

import (
	"go/ast"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// documents returns the documentation pages by their paths from the repository's root.
func documents(t *testing.T) map[string]string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, "docs", "*", "*.md"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no page in docs/: %v", err)
	}

	for _, name := range []string{
		"docs/README.md",
		"README.md",
		"CONTRIBUTING.md",
		"CHANGELOG.md",
		"SECURITY.md",
		"hack/README.md",
		"hack/RELEASING.md",
	} {
		files = append(files, filepath.Join(root, name))
	}

	pages := map[string]string{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		rel, err := filepath.Rel(root, file)
		if err != nil {
			t.Fatal(err)
		}
		pages[filepath.ToSlash(rel)] = string(text)
	}

	return pages
}

// TestDocumentsNameWhatExists: links lead to existing files and headings, and the files, functions and types that the
// pages name exist.
func TestDocumentsNameWhatExists(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)\s]+)\)`)
	tree := regexp.MustCompile("`((?:api|charts|cmd|config|controllers|docs|hack|node)/[\\w./-]*)`")
	named := regexp.MustCompile("`([\\w/]+\\.go)`\\s+`([\\w.]+)`")
	dotted := regexp.MustCompile("`([A-Za-z]+\\.[A-Za-z]+)`")
	symbols := declared(t)

	for page, text := range documents(t) {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if !strings.Contains(m[1], "://") && !leads(page, m[1]) {
				t.Errorf("%s links to %s, which does not exist", page, m[1])
			}
		}

		for _, m := range tree.FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat(filepath.Join(root, m[1])); err != nil {
				t.Errorf("%s names %s, which does not exist", page, m[1])
			}
		}

		for _, m := range named.FindAllStringSubmatch(text, -1) {
			if !slices.Contains(symbols[m[2]], m[1]) {
				t.Errorf("%s names %s in %s; it is declared in %q", page, m[2], m[1], symbols[m[2]])
			}
		}

		if page != "docs/concepts/architecture.md" {
			continue
		}

		for _, m := range dotted.FindAllStringSubmatch(text, -1) {
			if symbols[m[1]] == nil {
				t.Errorf("%s names %s, which is not declared anywhere", page, m[1])
			}
		}
	}
}

// TestDocumentsAreListed: the front page lists every page. The site's sidebar is built from it.
func TestDocumentsAreListed(t *testing.T) {
	pages := documents(t)
	listed := map[string]bool{"docs/README.md": true}
	for _, m := range regexp.MustCompile(`(?m)^- \[.+?\]\((.+?)\)`).FindAllStringSubmatch(pages["docs/README.md"], -1) {
		listed["docs/"+m[1]] = true
	}

	for page := range pages {
		if within(page, "docs") && !listed[page] {
			t.Errorf("add %s to a list in docs/README.md", page)
		}
	}
}

// TestDocumentsNameExistingTests: a guarantee must not outlive the test that it cites.
func TestDocumentsNameExistingTests(t *testing.T) {
	cited := regexp.MustCompile("`(Test[A-Z]\\w*)`(?: in `([\\w/]+)`)?")
	symbols := declared(t)

	for page, text := range documents(t) {
		for _, m := range cited.FindAllStringSubmatch(text, -1) {
			inFolder := func(file string) bool { return strings.HasPrefix(file, m[2]) }
			if !slices.ContainsFunc(symbols[m[1]], inFolder) {
				t.Errorf("%s names %s, which does not exist", page, m[0])
			}
		}
	}
}

// TestDocumentsShowTheProductionSample: readers copy the manifest from the page, but the tests install the file.
func TestDocumentsShowTheProductionSample(t *testing.T) {
	const page, sample = "docs/guides/production.md", "config/samples/production.yaml"
	text, err := os.ReadFile(filepath.Join(root, sample))
	if err != nil {
		t.Fatal(err)
	}

	if !strings.Contains(documents(t)[page], "```yaml\n"+string(text)+"```\n") {
		t.Errorf("the manifest in %s differs from %s: copy the file into the page", page, sample)
	}
}

// TestSourcesNameExistingPages: error messages, comments and tests that rarely run name only pages that exist.
func TestSourcesNameExistingPages(t *testing.T) {
	named := regexp.MustCompile(`\bdocs/[\w/-]+\.md\b`)
	pages := documents(t)

	for _, file := range sources(t) {
		for _, page := range named.FindAllString(string(file.text), -1) {
			if pages[page] == "" {
				t.Errorf("%s names %s, which does not exist", file.path, page)
			}
		}
	}
}

// leads reports whether the target of a page's relative link exists, including its heading.
func leads(page, link string) bool {
	file, heading, _ := strings.Cut(link, "#")
	file = path.Join(path.Dir(page), file)
	if strings.HasPrefix(link, "#") {
		file = page
	}
	if heading == "" {
		_, err := os.Stat(filepath.Join(root, file))
		return err == nil
	}

	text, err := os.ReadFile(filepath.Join(root, file))
	if err != nil {
		return false
	}

	for line := range strings.Lines(string(text)) {
		if title := strings.TrimLeft(line, "#"); title != line && anchor(title) == heading {
			return true
		}
	}

	return false
}

// anchor returns the anchor that GitHub generates for a heading.
func anchor(title string) string {
	kept := regexp.MustCompile(`[^\p{L}\p{N}\s_-]`).ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), "")
	return strings.ReplaceAll(kept, " ", "-")
}

// declared maps the names declared in the repository to their files, as Name, package.Name and Type.Method.
func declared(t *testing.T) map[string][]string {
	t.Helper()
	symbols := map[string][]string{}
	for _, file := range sources(t) {
		pkg := file.folder()
		add := func(names ...string) {
			for _, name := range names {
				symbols[name] = append(symbols[name], file.path)
			}
		}
		for _, decl := range file.syntax.Decls {
			switch d := decl.(type) {
			case *ast.FuncDecl:
				if d.Recv == nil {
					add(d.Name.Name, path.Base(pkg)+"."+d.Name.Name)
				} else {
					add(receiver(d.Recv.List[0].Type) + "." + d.Name.Name)
				}
			case *ast.GenDecl:
				for _, spec := range d.Specs {
					switch s := spec.(type) {
					case *ast.TypeSpec:
						add(s.Name.Name, path.Base(pkg)+"."+s.Name.Name)
					case *ast.ValueSpec:
						for _, name := range s.Names {
							add(name.Name, path.Base(pkg)+"."+name.Name)
						}
					}
				}
			}
		}
	}

	return symbols
}

func receiver(e ast.Expr) string {
	switch x := e.(type) {
	case *ast.StarExpr:
		return receiver(x.X)
	case *ast.IndexExpr:
		return receiver(x.X)
	case *ast.Ident:
		return x.Name
	}
	return ""
}

// TestSimulatorListsEveryPackage: the simulator's package doc says for every package of a member whether it runs there.
func TestSimulatorListsEveryPackage(t *testing.T) {
	doc, err := os.ReadFile(filepath.Join(root, "node", "sim", "doc.go"))
	if err != nil {
		t.Fatal(err)
	}

	folders := map[string]bool{}
	for _, file := range sources(t) {
		if name, ok := strings.CutPrefix(file.folder(), "node/"); ok && name != "sim" && !file.isTest() {
			folders[name] = true
		}
	}

	for folder := range folders {
		listed := false
		for name := folder; name != "."; name = path.Dir(name) {
			listed = listed || strings.Contains(string(doc), "//\t"+name+" ")
		}
		if !listed {
			t.Errorf("node/sim/doc.go lists neither %s nor its layer: add a row that says how it takes part", folder)
		}
	}
}
