// Reference writes the generated pages of docs/reference: the fields of the custom resources, the values of the charts,
// conditions, metrics with alerts, and flags. It also prints the same names as a list, for hack/tools/surface.
// `make generate` runs it in the root of the repository. Its arguments are three directories: with the programs
// raftsman, raftsman-operator and kubectl-raft, with the CRDs, and for the pages.
package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"raftsman.dev/node/metrics"
)

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: reference PROGRAMS CRDS DOCS")
		os.Exit(2)
	}

	if err := run(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, "reference:", err)
		os.Exit(1)
	}
}

func run(programs, crds, docs string) error {
	p, err := readProduct(programs, crds)
	if err != nil {
		return err
	}
	if err := p.writePages(docs); err != nil {
		return err
	}

	_, err = fmt.Print(p.surface())
	return err
}

// product is the source of both the pages and the list.
type product struct {
	kinds           map[string]schema
	words           []word
	memberMetrics   []metrics.Metric
	operatorMetrics []metrics.Metric
	// commands and charts are indexed by the name of the program or chart.
	commands map[string][]command
	charts   map[string][]chartValue
}

func readProduct(programs, crds string) (p product, err error) {
	if p.kinds, err = readKinds(crds); err != nil {
		return p, err
	}
	if p.words, err = readVocabulary(); err != nil {
		return p, err
	}
	if p.memberMetrics, err = readMemberMetrics(); err != nil {
		return p, err
	}
	if p.operatorMetrics, err = readOperatorMetrics(); err != nil {
		return p, err
	}

	p.commands = map[string][]command{}
	for _, name := range []string{"raftsman", "raftsman-operator", "kubectl-raft"} {
		if p.commands[name], err = readCommands(filepath.Join(programs, name), nil); err != nil {
			return p, err
		}
	}

	p.charts = map[string][]chartValue{}
	for _, name := range []string{"raftsman", "raftcluster"} {
		if p.charts[name], err = readChartValues("charts/" + name + "/values.yaml"); err != nil {
			return p, err
		}
	}
	return p, nil
}

func (p product) writePages(docs string) error {
	pages, err := fillTemplates(p.kinds)
	if err != nil {
		return err
	}

	metrics := newPage("Metrics and alerts")
	metrics.memberMetrics(p.memberMetrics)
	metrics.operatorMetrics(p.operatorMetrics)
	if err := metrics.alerts(); err != nil {
		return err
	}
	conditions := newPage("Conditions and reasons")
	conditions.conditions(p.words)
	flags := newPage("Flags")
	flags.programFlags(slices.Concat(p.commands["raftsman"], p.commands["raftsman-operator"]))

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
