// Package lint holds the checks of the source that no linter offers: the rules between the layers, the layout of
// statements, that the documentation names only what exists, and that the workflows run every test target. It contains
// only tests. The settings of the linters are in .golangci.yml.
package lint
