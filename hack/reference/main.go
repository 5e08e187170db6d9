// Reference writes the generated pages of docs/reference: the fields of the custom resources, the values of the charts,
// conditions, metrics with alerts, and flags. `make generate` runs it in the root of the repository. Its arguments are
// three directories: with the programs raftsman and raftsman-operator, with the CRDs, and for the pages.
package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: reference PROGRAMS CRDS DOCS")
		os.Exit(2)
	}

	if err := write(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, "reference:", err)
		os.Exit(1)
	}
}

func write(programs, crds, docs string) error {
	kinds, err := readKinds(crds)
	if err != nil {
		return err
	}
	pages, err := fillTemplates(kinds)
	if err != nil {
		return err
	}

	metrics := newPage("Metrics and alerts")
	conditions := newPage("Conditions and reasons")
	flags := newPage("Flags")
	err = errors.Join(
		metrics.memberMetrics(),
		metrics.operatorMetrics(),
		metrics.alerts(),
		conditions.conditions(),
		flags.programFlags(filepath.Join(programs, "raftsman"), filepath.Join(programs, "raftsman-operator")),
	)
	if err != nil {
		return err
	}

	pages["metrics.md"] = metrics.String()
	pages["conditions.md"] = conditions.String()
	pages["flags.md"] = flags.String()
	for name, text := range pages {
		if err := os.WriteFile(filepath.Join(docs, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// page is a page in Markdown.
type page struct{ strings.Builder }

func newPage(title string) *page {
	p := &page{}
	p.WriteString("# " + title + "\n")
	p.paragraph("<!-- Written by hack/reference: change the source of a table, and run make generate. -->")
	return p
}

// paragraph adds a paragraph or a heading.
func (p *page) paragraph(text string) { p.WriteString("\n" + text + "\n") }

// table begins a table.
func (p *page) table(columns ...string) {
	p.WriteString("\n")
	p.row(columns...)
	p.WriteString("|" + strings.Repeat(" --- |", len(columns)) + "\n")
}

func (p *page) row(cells ...string) {
	escape := strings.NewReplacer("|", `\|`, "<", `\<`)
	for _, cell := range cells {
		p.WriteString("| " + escape.Replace(strings.Join(strings.Fields(cell), " ")) + " ")
	}
	p.WriteString("|\n")
}

// code formats names as code, separated by commas.
func code(names ...string) string {
	if len(names) == 0 {
		return ""
	}
	return "`" + strings.Join(names, "`, `") + "`"
}
