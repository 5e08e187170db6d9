package shell

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Quote returns text as a single POSIX shell word, and adds quotes only if necessary. The result contains no control
// characters, so it is safe to print even if the text comes from a client or a peer.
func Quote(text string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.,:/@"
	if text != "" && strings.Trim(text, plain) == "" {
		return text
	}

	isUnprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	if !utf8.ValidString(text) || strings.ContainsFunc(text, isUnprintable) {
		return escape(text)
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// escape quotes unprintable text as $'...', which bash, zsh and POSIX.1-2024 support. It uses octal escapes because
// they always end after three digits, whereas shells disagree about where a hex escape such as \xffa ends.
func escape(text string) string {
	var escaped strings.Builder
	for _, b := range []byte(text) {
		if b < ' ' || b > '~' || b == '\'' || b == '\\' {
			fmt.Fprintf(&escaped, `\%03o`, b)
		} else {
			escaped.WriteByte(b)
		}
	}
	return "$'" + escaped.String() + "'"
}
