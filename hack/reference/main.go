// Reference writes docs/reference.md to its standard output: the tables of metrics, alerts, conditions and flags. `make
// generate` runs it in the root of the repository, with the path of the binary raftsman as its argument.
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

const introduction = `# Reference

<!-- Written by hack/reference: change the source of a table, and run make generate. -->

[Metrics of a member](#metrics-of-a-member) · [Metrics of the operator](#metrics-of-the-operator) · [Alerts](#alerts) ·
[Conditions](#conditions) · [Reasons](#reasons) · [Flags](#flags)
`

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: reference RAFTSMAN")
		os.Exit(2)
	}

	p := &page{}
	p.WriteString(introduction)
	err := errors.Join(p.memberMetrics(), p.operatorMetrics(), p.alerts(), p.conditions(), p.flags(os.Args[1]))
	if err != nil {
		fmt.Fprintln(os.Stderr, "reference:", err)
		os.Exit(1)
	}
	fmt.Print(p.String())
}

// page is a page in Markdown.
type page struct{ strings.Builder }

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
