// Package list parses comma-separated lists. It is separate from package config so that the operator and the kubectl
// plugin can use it without linking a member's code.
package list

import "strings"

// Split splits a comma-separated flag value. It trims spaces and drops empty elements.
func Split(s string) []string {
	var all []string
	for part := range strings.SplitSeq(s, ",") {
		if part = strings.TrimSpace(part); part != "" {
			all = append(all, part)
		}
	}
	return all
}
