// Package lint holds the checks of the source that no linter offers: the rules between the layers, the layout of
// statements, and that the documentation names only what exists. It contains only tests. The settings of the linters
// are in .golangci.yml.
package lint
