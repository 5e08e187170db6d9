package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"

	api "raftsman.dev/api/v1beta1"
)

const vocabularyFile = "api/v1beta1/vocabulary.go"

// word is a constant of the API with its comment.
type word struct{ name, value, meaning string }

// conditions lists the conditions and reasons of a RaftCluster with their comments.
func (p *page) conditions(words []word) {
	p.paragraph("## Conditions")
	p.paragraph("The operator reports the following conditions in the `status.conditions` field of a RaftCluster.")
	p.table("Condition", "True when")
	for _, w := range words {
		if strings.HasPrefix(w.name, "Condition") {
			p.row(code(w.value), w.meaning)
		}
	}

	var links []string
	var others []word
	byValue := func(a, b word) int { return strings.Compare(a.value, b.value) }
	for _, w := range slices.SortedFunc(slices.Values(words), byValue) {
		switch {
		case !strings.HasPrefix(w.name, "Reason"):
		case api.RunbookOf(w.value) != "":
			links = append(links, runbookLink(w.value))
		default:
			others = append(others, w)
		}
	}

	p.paragraph("## Reasons")
	p.paragraph("The following reasons require manual intervention if they persist. Each links to its runbook:\n" +
		strings.Join(links, ",\n") + ".")
	p.paragraph("The following table describes all other reasons.")
	p.table("Reason", "Meaning")
	for _, w := range others {
		p.row(code(w.value), w.meaning)
	}
}

func readVocabulary() (words []word, err error) {
	file, err := parser.ParseFile(token.NewFileSet(), vocabularyFile, nil, parser.ParseComments)
	if err != nil {
		return nil, err
	}

	for _, decl := range file.Decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok || group.Tok != token.CONST {
			continue
		}
		for _, spec := range group.Specs {
			w, err := wordOf(group, spec.(*ast.ValueSpec))
			if err != nil {
				return nil, fmt.Errorf("%s: %s: %w", vocabularyFile, w.name, err)
			}
			words = append(words, w)
		}
	}
	return words, nil
}

// wordOf returns a constant. Its meaning is its comment, without the beginning that repeats its name.
func wordOf(group *ast.GenDecl, spec *ast.ValueSpec) (w word, err error) {
	w.name = spec.Names[0].Name
	comment := spec.Doc.Text() + spec.Comment.Text()
	if !group.Lparen.IsValid() {
		comment = group.Doc.Text()
	}
	w.meaning = regexp.MustCompile(`^`+w.name+` (means that|means|is True while)\s`).ReplaceAllString(comment, "")
	w.meaning = strings.TrimSuffix(strings.TrimSpace(w.meaning), ".")

	if literal, ok := spec.Values[0].(*ast.BasicLit); ok && literal.Kind == token.STRING {
		w.value, err = strconv.Unquote(literal.Value)
	}
	return w, err
}
